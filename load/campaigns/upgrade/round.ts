/** Runs one upgrade under load. It restarts three nodes one after another with another build, on the same directories and ports. */

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { BuildTestbed } from "../../lib/build-testbed.ts";
import { Cluster } from "../../lib/cluster.ts";
import { ClusterNode } from "../../lib/cluster-node.ts";
import { waitUntil } from "../../lib/support.ts";
import { Campaign, type Violation } from "../harness/campaign.ts";
import { countInLogs, WORKER_FLAGS, waitUntilReady } from "../harness/edges.ts";
import { stopCleanly } from "../harness/node-ends.ts";
import { alarms } from "./alarms.ts";
import { consumersAndDelays } from "./consumers.ts";
import { Crowd, connectWithWill } from "./crowd.ts";
import type { Feature } from "./feature.ts";
import { OPEN_JOBS } from "./open-jobs.ts";
import { patchAtAll } from "./patches.ts";
import { presence } from "./presence.ts";
import { publishers } from "./publishers.ts";
import { retentionRules } from "./rules.ts";
import { schemas } from "./schemas.ts";
import { transactions } from "./transactions.ts";

const FEATURES = [consumersAndDelays, presence, retentionRules, transactions, alarms, publishers, schemas];
const WORKS = "works";
/** The timeout for adopting the new cluster version. The leader asks the members for their versions every second. */
const ADOPTED_TIMEOUT_MS = 120_000;
const DECIDED_TIMEOUT_MS = 180_000;

/** Waits until the cluster has adopted a cluster version. Resolves with the highest version of any node, or with null after a timeout. */
async function adoptedBehaviour(nodes: readonly ClusterNode[]): Promise<number | null> {
  const adopted = (): number[] =>
    nodes
      .flatMap(({ place }) => [...readFileSync(place.logFile, "utf8").matchAll(/"behaviour":(\d+)/g)])
      .map(([, behaviour]) => Number(behaviour));
  const isAdopted = await waitUntil(() => adopted().length > 0, ADOPTED_TIMEOUT_MS, 500);
  return isAdopted ? Math.max(...adopted()) : null;
}

/** Resolves with the highest cluster version that a build supports. */
async function clusterVersionOf(program: string): Promise<string> {
  const { stderr } = await promisify(execFile)(process.execPath, [program, "--version"]);
  const [, version] = /^behaviour (\d+)$/m.exec(stderr) ?? [];
  if (version === undefined) throw new Error(`${program} --version prints no cluster version`);
  return version;
}

/** Starts a node of the older build, and resolves with a description. The node must work, or refuse to start and give a reason. */
async function outcomeOf(node: ClusterNode): Promise<string> {
  try {
    await node.start(DECIDED_TIMEOUT_MS);
    return WORKS;
  } catch (error) {
    const said = error instanceof Error ? error.message : String(error);
    // The last log line has the level "fatal", and gives the reason.
    const [, code, reason] = /"level":60.*"code":"(\w+)".*"msg":"(.*)"/.exec(said) ?? [];
    if (code !== undefined && said.includes("ended with 1 ")) return `refuses: ${code}: ${reason}`;
    throw new Error(`the older build neither works nor says why not: ${said}`);
  }
}

export const ORDERS = [
  "leader-first",
  "leader-last",
  "killed",
  "edges-first",
  "edges-last",
  "rollback",
] as const;
export type Order = (typeof ORDERS)[number];

/** Returns whether this upgrade order runs on a cluster with edges and worker processes. */
const hasEdges = (order: Order): boolean => order.startsWith("edges-") || order === "rollback";

export interface RoundOptions {
  readonly order: Order;
  /** Data directories and logs are made here. */
  readonly directory: string;
  /** The built program that the nodes begin with, and the one that takes its place. */
  readonly from: string;
  readonly to: string;
  readonly random: () => number;
  readonly log: (line: string) => void;
}

export interface RoundReport {
  readonly violations: readonly Violation[];
  readonly acknowledged: number;
  /** The number of connections that ended because their node was stopped. The next field counts the failed attempts at stopped nodes. */
  readonly ended: number;
  readonly refused: number;
  /** The longest time without any acknowledgement. */
  readonly pauseMs: number;
}

/** How long the cluster runs the new build before a rollback. Without `--max-cluster-version`, it would adopt the new version in this time. */
const TRIAL_MS = 15_000;

const NODES = 3;
const EDGES = 2;
const NODE_WITH_WORKERS = 1;
const NEWCOMER = NODES + EDGES + 1;
/** The number of messages that each client has to handle between two steps. */
const BETWEEN = 30;

/** Sets the build of a node's next start. One member has workers if the cluster has edges. */
function give(testbed: BuildTestbed, order: Order, id: number, program: string, ...flags: string[]): void {
  const workers = hasEdges(order) && id === NODE_WITH_WORKERS ? WORKER_FLAGS : [];
  testbed.give(id, program, [...workers, ...flags]);
}

class Round extends Campaign {
  readonly crowd: Crowd;
  readonly features: Feature[] = [];
  readonly #options: RoundOptions;
  readonly #testbed: BuildTestbed;
  readonly #cluster: Cluster;

  constructor(options: RoundOptions, testbed: BuildTestbed, cluster: Cluster) {
    super(options.log);
    this.#options = options;
    this.#testbed = testbed;
    this.#cluster = cluster;
    this.crowd = new Crowd(cluster, this);
  }

  async upgrade(): Promise<void> {
    const { order, random, from, to } = this.#options;
    const { features } = this;
    const oldVersion = await clusterVersionOf(from);
    const raisesVersion = oldVersion !== (await clusterVersionOf(to));
    for (const begin of OPEN_JOBS) features.push(await begin(this.#cluster));
    await this.crowd.begin();
    await this.crowd.waitForProgress(BETWEEN);
    for (const begin of FEATURES) features.push(await begin(this.#cluster));
    if (order === "rollback")
      await this.#upgradeAndRollBack(raisesVersion ? ["--max-cluster-version", oldVersion] : []);
    if (order !== "edges-last") for (const edge of this.#cluster.edges) await this.#replace(edge, false);
    const killedAt = order === "killed" ? Math.floor(random() * NODES) : -1;
    const left = new Set(this.#cluster.nodes);
    for (let step = 0; left.size > 0; step++) {
      const node = await this.#next(left);
      left.delete(node);
      await this.#replace(node, step === killedAt);
      if (left.size > 0) {
        for (const feature of features) await feature.midway?.(node);
        await this.crowd.waitForProgress(BETWEEN);
        await patchAtAll(this.#cluster);
        if (this.#isAdopted()) throw new Error("the upgrade did not wait for the older members");
        for (const { id, running } of left)
          if (!running) throw new Error(`node ${id} of the older build has ended`);
      }
      const isFirstOfMany = step === 0 && order === "leader-last";
      if (isFirstOfMany && (await this.#goBack(node)) !== WORKS) {
        this.report(
          "wrong_answer",
          `node ${node.id} cannot go back, though others have not been replaced yet`,
        );
      }
    }
    if (order === "edges-last") {
      for (const feature of features) await feature.midway?.(await this.#cluster.leader());
      await this.#replaceLastEdges(raisesVersion);
    }
    const behaviour = raisesVersion ? await adoptedBehaviour(this.#cluster.nodes) : oldVersion;
    if (behaviour === null)
      this.report("wrong_answer", "the group adopted no behaviour, though all its members know one");
    else this.log(`  all nodes are replaced, and the group works by behaviour ${behaviour}`);
    for (const feature of features) await feature.use?.();
    await patchAtAll(this.#cluster);
    for (const node of this.#cluster.nodes) await this.#restart(node, false);
    // At a newer cluster version, the older build may refuse to start, but it must do no damage.
    const outcomes = [await this.#goBack(await this.#cluster.follower()), await this.#admitOlder()];
    if (!raisesVersion && outcomes.some((outcome) => outcome !== WORKS))
      this.report("wrong_answer", "the older build does not start, though the cluster version is the same");
    await this.crowd.stopLoad();
    await this.crowd.check();
    for (const feature of features) this.log(`  ${await feature.check()}`);
  }

  /** Runs the new build on all members and edges at the old cluster version, and then the old build again. */
  async #upgradeAndRollBack(flags: readonly string[]): Promise<void> {
    const { from, to } = this.#options;
    const { nodes, edges } = this.#cluster;
    for (const node of [...nodes, ...edges]) {
      this.#give(node.id, to, ...flags);
      await this.#restart(node, false);
    }
    await patchAtAll(this.#cluster);
    if (flags.length > 0 && (await waitUntil(() => this.#isAdopted(), TRIAL_MS, 500)))
      throw new Error("the cluster ignored --max-cluster-version");
    for (const node of [...edges, ...nodes]) {
      this.#give(node.id, from);
      // After a kill, the old build has to replay the log that the new one wrote.
      await this.#restart(node, node === nodes[0]);
    }
    this.log("  all nodes ran the new build, and are back on the old one");
  }

  #give(id: number, program: string, ...flags: string[]): void {
    give(this.#testbed, this.#options.order, id, program, ...flags);
  }

  #isAdopted(): boolean {
    return countInLogs(this.#cluster.nodes, "the upgrade is complete") > 0;
  }

  /**
   * Replaces the remaining edges. Each older edge must block a new cluster version, even while its member restarts.
   * The last edge is killed, so it cannot announce that it leaves.
   */
  async #replaceLastEdges(raisesVersion: boolean): Promise<void> {
    const { nodes, edges } = this.#cluster;
    const isDecided = (): boolean =>
      this.#isAdopted() || countInLogs(nodes, "the upgrade waits for edges") > 0;
    if (raisesVersion && !(await waitUntil(isDecided, ADOPTED_TIMEOUT_MS, 500)))
      throw new Error("the leader does not say that the upgrade waits for edges");
    for (const edge of edges) {
      await this.#restart(this.#cluster.node(edge.memberId), false);
      if (this.#isAdopted() || !edge.running) throw new Error(`the upgrade did not wait for edge ${edge.id}`);
      await this.#replace(edge, edge === edges.at(-1));
    }
  }

  #replace(node: ClusterNode, isKilled: boolean): Promise<void> {
    this.#give(node.id, this.#options.to);
    return this.#restart(node, isKilled);
  }

  /** Picks the next node to upgrade. The leader comes either first or as late as possible. If nodes are killed, the choice is random. */
  async #next(left: ReadonlySet<ClusterNode>): Promise<ClusterNode> {
    const { order, random } = this.#options;
    const leader = await this.#cluster.leader();
    if (order === "leader-first" && left.has(leader)) return leader;
    const others = [...left].filter((node) => order !== "leader-last" || node !== leader);
    return others[Math.floor(random() * others.length)] ?? leader;
  }

  async #restart(node: ClusterNode, isKilled: boolean): Promise<void> {
    await this.#end(node, isKilled);
    await this.#begin(node);
    const how = isKilled ? "killed" : "stopped";
    this.log(
      `  ${node.isEdge ? "edge" : "node"} ${node.id} ${how} and ready again in ${Math.round(node.readyMs)} ms`,
    );
    await this.crowd.checkRetained(node);
    await this.crowd.waitForProgress(BETWEEN);
  }

  /** Stops a node, and breaks the connections of two clients that have a will: one client at that node, and one at another node. */
  async #end(node: ClusterNode, isKilled: boolean): Promise<void> {
    const { doors, book } = this.crowd;
    const other = this.#cluster.nodes.find((one) => one !== node) ?? node;
    const wills = `${book.attempted}-at-${node.id}`;
    const clients = [
      await connectWithWill(node, `mortal-5-${wills}`, 5, book),
      await connectWithWill(other, `mortal-4-${wills}`, 4, book),
    ];
    doors.close(node.id);
    for (const breakOff of clients) breakOff();
    await (isKilled ? node.kill() : stopCleanly(node, this.report));
  }

  async #begin(node: ClusterNode): Promise<void> {
    await node.start();
    await waitUntilReady([node]);
    this.crowd.doors.open(node.id);
  }

  /** Runs the older build on a node's directory for a while, and returns a description of whether it works. */
  async #goBack(node: ClusterNode): Promise<string> {
    const { from, to, log } = this.#options;
    await this.#end(node, false);
    this.#give(node.id, from);
    const outcome = await outcomeOf(node);
    log(`  the older build on the directory of node ${node.id} ${outcome}`);
    if (node.running) await this.crowd.waitForProgress(BETWEEN);
    await node.kill();
    this.#give(node.id, to);
    await this.#begin(node);
    return outcome;
  }

  /** Lets a node of the older build try to join the upgraded cluster, and removes it again. Returns whether it works, as `#goBack` does. */
  async #admitOlder(): Promise<string> {
    const { from, log } = this.#options;
    const { http } = await this.#cluster.leader();
    this.#give(NEWCOMER, from);
    const place = await this.#testbed.place(NEWCOMER);
    const newcomer = new ClusterNode(NEWCOMER, place, ["--join", `http://${http.host}:${http.port}`]);
    const outcome = await outcomeOf(newcomer);
    log(`  the older build as a newcomer ${outcome}`);
    await newcomer.kill();
    const path = `/cluster/members/${NEWCOMER}`;
    const isGone = (status: number): boolean => status < 300 || status === 404;
    await this.#cluster.command(`remove node ${NEWCOMER}`, "DELETE", path, isGone);
    await this.crowd.waitForProgress(BETWEEN);
    return outcome;
  }
}

/** Runs one upgrade. A round that cannot be completed is a violation too. */
export async function runRound(options: RoundOptions): Promise<RoundReport> {
  const testbed = new BuildTestbed(options.directory, options.from);
  give(testbed, options.order, NODE_WITH_WORKERS, options.from);
  const cluster = await Cluster.start({ size: NODES, testbed, edges: hasEdges(options.order) ? EDGES : 0 });
  const campaign = new Round(options, testbed, cluster);
  const { crowd, features } = campaign;
  await campaign.step(() => campaign.upgrade());
  for (const feature of features) await feature.close?.();
  await crowd.close();
  await cluster.close();
  const { book, doors, pauseMs } = crowd;
  return {
    violations: campaign.violations,
    acknowledged: book.acknowledgedCount,
    ended: doors.ended,
    refused: doors.refused,
    pauseMs,
  };
}
