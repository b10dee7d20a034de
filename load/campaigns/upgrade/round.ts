/**
 * Runs one upgrade. It restarts the soak test's processes one after another with another build, on the same directories
 * and ports. The features' workloads check their guarantees, and the crowd checks that no client is refused.
 */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { FeatureName } from "../../features.ts";
import type { Cluster } from "../../lib/cluster.ts";
import { ClusterNode } from "../../lib/cluster-node.ts";
import { delay, seededRandom, waitUntil } from "../../lib/support.ts";
import { Campaign } from "../harness/campaign.ts";
import { countInLogs, waitUntilReady } from "../harness/edges.ts";
import { stopCleanly } from "../harness/node-ends.ts";
import { FeatureLoad } from "../soak/feature-load.ts";
import { type Site, startSite } from "../soak/site.ts";
import { Crowd, connectWithWill } from "./crowd.ts";
import { patchAtAll } from "./patches.ts";

const WORKS = "works";
/** How the older build explains that it cannot run at the cluster's version. */
const TOO_OLD = /^refuses: (store|command)_version:/;
/** The timeout for adopting the new cluster version. The leader asks the members for their versions every second. */
const ADOPTED_TIMEOUT_MS = 120_000;
const DECIDED_TIMEOUT_MS = 180_000;

/** Resolves with the highest cluster version that a build supports. */
async function clusterVersionOf(program: string): Promise<number> {
  const { stderr } = await promisify(execFile)(process.execPath, [program, "--version"]);
  const [, version] = /^behaviour (\d+)$/m.exec(stderr) ?? [];
  if (version === undefined) throw new Error(`${program} --version prints no cluster version`);
  return Number(version);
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

interface Variant {
  /** When the leader is replaced. Before the leader goes last, the first member returns to the older build once. */
  readonly leader: "first" | "last" | "any time";
  /** Whether the edges are replaced before or after the members. */
  readonly edges: "first" | "last";
  /** Whether one of the members is killed instead of stopped. */
  readonly kills?: true;
  /** Whether all processes first try the new build, and are rolled back. */
  readonly rollsBack?: true;
  /** Whether the members restart after the upgrade, and the older build then tries to return. */
  readonly restartsAfterwards?: true;
}

export const VARIANTS = {
  "leader-first": { leader: "first", edges: "last", kills: true, restartsAfterwards: true },
  rollback: { leader: "last", edges: "first", rollsBack: true },
  "any-order": { leader: "any time", edges: "first", restartsAfterwards: true },
} as const satisfies Record<string, Variant>;

interface RoundOptions {
  readonly variant: Variant;
  readonly features: readonly FeatureName[];
  /** Data directories and logs are made here. */
  readonly directory: string;
  /** The built program that the nodes begin with, and the one that takes its place. */
  readonly from: string;
  readonly to: string;
  readonly seed: number;
}

/** How long the cluster runs the new build before a rollback. Without `--max-cluster-version`, it would adopt the new version in this time. */
const TRIAL_MS = 15_000;

/** One worker process is enough, because the workers of a member always have its build. Each takes seconds to start. */
const ONE_WORKER = ["--workers", "1"];

/** An id that no member or edge has. */
const NEWCOMER = 9;
/** The number of messages that each client has to handle between two steps. */
const BETWEEN = 12;

class Round extends Campaign {
  readonly crowd: Crowd;
  readonly load: FeatureLoad;
  readonly #options: RoundOptions;
  readonly #cluster: Cluster;
  /** The random generator for the order. Nothing else uses it, so the same seed makes the same choices. */
  readonly #random: () => number;

  constructor(options: RoundOptions, site: Site) {
    super((line) => console.log(`${Math.round(process.uptime())} s: ${line}`));
    this.#options = options;
    this.#cluster = site.cluster;
    this.#random = seededRandom(options.seed);
    this.crowd = new Crowd(site.cluster, this);
    this.load = new FeatureLoad(site, this, seededRandom(options.seed + 1), { isLight: true });
  }

  async upgrade(): Promise<void> {
    const { variant, features, from, to } = this.#options;
    const { nodes, edges } = this.#cluster;
    const [oldVersion, newVersion] = [await clusterVersionOf(from), await clusterVersionOf(to)];
    const raisesVersion = newVersion > oldVersion;
    await this.load.prepare(features);
    const stage = await this.load.stageFor("upgrade");
    this.load.start();
    await this.load.expectWork();
    // The crowd begins only now, because the first steps of all workloads at once can overload a busy machine.
    await this.crowd.begin(stage);
    await this.crowd.waitForProgress(BETWEEN);
    this.log("every feature works on the older build");
    if (variant.rollsBack) await this.#upgradeAndRollBack(oldVersion);
    if (variant.edges === "first") for (const edge of edges) await this.#replace(edge, false);
    const killedAt = variant.kills ? Math.floor(this.#random() * nodes.length) : -1;
    const left = new Set(nodes);
    for (let step = 0; left.size > 0; step++) {
      const node = await this.#next(left);
      left.delete(node);
      await this.#replace(node, step === killedAt);
      if (left.size > 0) {
        await this.#useFeatures();
        for (const { id, running } of left)
          if (!running) throw new Error(`node ${id} of the older build has ended`);
        await this.#expectVersion(oldVersion, "while older members are left");
      }
      if (step === 0 && variant.leader === "last" && (await this.#goBack(node)) !== WORKS)
        this.report(
          "wrong_answer",
          `node ${node.id} cannot go back, though others have not been replaced yet`,
        );
    }
    if (variant.edges === "last") {
      await this.#expectWork();
      await this.#replaceLastEdges(oldVersion, raisesVersion);
    }
    await waitUntil(() => this.#isEverywhere(newVersion), ADOPTED_TIMEOUT_MS, 500);
    await this.#expectVersion(newVersion, "after all processes are replaced");
    await this.#useFeatures();
    if (variant.restartsAfterwards) await this.#restartUpgraded(raisesVersion);
    await Promise.all([this.crowd.stopLoad(), this.load.finish()]);
    await this.crowd.check();
  }

  /** Restarts each member once more, and tries the older build on an upgraded directory and as a new member. */
  async #restartUpgraded(raisesVersion: boolean): Promise<void> {
    for (const node of this.#cluster.nodes) await this.#restart(node, false);
    // At a newer cluster version, the older build must refuse to start, and do no damage.
    const outcomes = [await this.#goBack(await this.#cluster.follower()), await this.#admitOlder()];
    for (const outcome of outcomes)
      if (raisesVersion ? !TOO_OLD.test(outcome) : outcome !== WORKS)
        this.report("wrong_answer", `after the upgrade, the older build ${outcome}`);
    await this.#expectWork();
  }

  #expectWork(): Promise<void> {
    return this.crowd.slowlyDuring(() => this.load.expectWork());
  }

  /** Checks that every feature works on the present mix of builds. */
  async #useFeatures(): Promise<void> {
    await this.#quietly(() => patchAtAll(this.#cluster));
    await this.#expectWork();
    this.log("every feature works");
  }

  /** Runs the new build on all members and edges at the old cluster version, and then the old build again. */
  async #upgradeAndRollBack(oldVersion: number): Promise<void> {
    const { from, to } = this.#options;
    const { nodes, edges } = this.#cluster;
    for (const node of [...nodes, ...edges]) {
      node.useBuild(to, ["--max-cluster-version", String(oldVersion)]);
      await this.#restart(node, false);
    }
    await this.#useFeatures();
    await delay(TRIAL_MS);
    await this.#expectVersion(oldVersion, "with --max-cluster-version");
    for (const node of [...edges, ...nodes]) {
      node.useBuild(from);
      // After a kill, the old build has to replay the log that the new one wrote.
      await this.#restart(node, node === nodes[0]);
    }
    await this.#expectWork();
    this.log("all nodes ran the new build, and are back on the old one");
  }

  /** Resolves with the cluster version that each member and edge has applied. */
  #versions(): Promise<number[]> {
    const { nodes, edges } = this.#cluster;
    return Promise.all([...nodes, ...edges].map((node) => node.metric("jangada_behaviour")));
  }

  async #isEverywhere(version: number): Promise<boolean> {
    return (await this.#versions()).every((applied) => applied === version);
  }

  /** A cluster's version never falls, so this also shows that it has not been higher before. */
  async #expectVersion(version: number, when: string): Promise<void> {
    const versions = await this.#versions();
    if (versions.some((applied) => applied !== version))
      throw new Error(`the cluster version must be ${version} ${when}, but is ${versions.join(", ")}`);
    this.log(`the cluster version is ${version} ${when}`);
  }

  /**
   * Replaces the remaining edges. Each older edge must block a new cluster version, even while its member restarts.
   * The last edge is killed, so it cannot announce that it leaves.
   */
  async #replaceLastEdges(oldVersion: number, raisesVersion: boolean): Promise<void> {
    const { nodes, edges } = this.#cluster;
    const isDecided = async (): Promise<boolean> =>
      countInLogs(nodes, "the upgrade waits for edges") > 0 || !(await this.#isEverywhere(oldVersion));
    if (raisesVersion && !(await waitUntil(isDecided, ADOPTED_TIMEOUT_MS, 500)))
      throw new Error("the leader does not say that the upgrade waits for edges");
    for (const edge of edges) {
      await this.#restart(this.#cluster.node(edge.memberId), false);
      if (!edge.running) throw new Error(`edge ${edge.id} of the older build has ended`);
      await this.#expectVersion(oldVersion, "while an older edge is left");
      await this.#replace(edge, edge === edges.at(-1));
    }
  }

  #replace(node: ClusterNode, isKilled: boolean): Promise<void> {
    node.useBuild(this.#options.to);
    return this.#restart(node, isKilled);
  }

  /** Picks the next member to upgrade: the leader if it is to go first, and otherwise a random one. */
  async #next(left: ReadonlySet<ClusterNode>): Promise<ClusterNode> {
    const when = this.#options.variant.leader;
    const leader = await this.#cluster.leader();
    if (when === "first" && left.has(leader)) return leader;
    const others = [...left].filter((node) => when !== "last" || node !== leader);
    return others[Math.floor(this.#random() * others.length)] ?? leader;
  }

  async #restart(node: ClusterNode, isKilled: boolean): Promise<void> {
    await this.#end(node, isKilled);
    await this.#begin(node);
    const how = isKilled ? "killed" : "stopped";
    this.log(
      `${node.isEdge ? "edge" : "node"} ${node.id} ${how} and ready again in ${Math.round(node.readyMs)} ms`,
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

  /** Slows all clients down during a step that needs much CPU time, such as a node's start, so that it ends sooner. */
  #quietly<Result>(step: () => Promise<Result>): Promise<Result> {
    return this.crowd.slowlyDuring(() => this.load.slowlyDuring(step));
  }

  async #begin(node: ClusterNode): Promise<void> {
    await this.#quietly(() => node.start());
    await waitUntilReady([node]);
    this.crowd.doors.open(node.id);
  }

  /** Runs the older build on a node's directory for a while, and returns a description of whether it works. */
  async #goBack(node: ClusterNode): Promise<string> {
    const { from, to } = this.#options;
    await this.#end(node, false);
    node.useBuild(from);
    const outcome = await this.#quietly(() => outcomeOf(node));
    this.log(`the older build on the directory of node ${node.id} ${outcome}`);
    if (node.running) await this.crowd.waitForProgress(BETWEEN);
    await node.kill();
    node.useBuild(to);
    await this.#begin(node);
    return outcome;
  }

  /** Lets a node of the older build try to join the upgraded cluster, and removes it again. Returns whether it works, as `#goBack` does. */
  async #admitOlder(): Promise<string> {
    const { http } = await this.#cluster.leader();
    // The site gives every new node the older build.
    const place = await this.#cluster.testbed.place(NEWCOMER);
    const newcomer = new ClusterNode(NEWCOMER, place, ["--join", `http://${http.host}:${http.port}`]);
    const outcome = await this.#quietly(() => outcomeOf(newcomer));
    this.log(`the older build as a newcomer ${outcome}`);
    await newcomer.kill();
    const path = `/cluster/members/${NEWCOMER}`;
    const isGone = (status: number): boolean => status < 300 || status === 404;
    await this.#cluster.command(`remove node ${NEWCOMER}`, "DELETE", path, isGone);
    await this.crowd.waitForProgress(BETWEEN);
    return outcome;
  }
}

/** Runs one upgrade. A round that cannot be completed is a violation too. */
export async function runRound(options: RoundOptions): Promise<Campaign> {
  // With two edges, the upgrade has to keep waiting after the first of them is replaced.
  const edges = options.variant.edges === "last" ? 2 : 1;
  const site = await startSite(options.directory, {
    program: options.from,
    edges,
    isDirect: true,
    workerFlags: ONE_WORKER,
  });
  const round = new Round(options, site);
  await round.step(() => round.upgrade());
  const { book, doors, pauseMs } = round.crowd;
  round.log(
    `the crowd had ${book.acknowledgedCount} acknowledgements, ${doors.ended} moved connections, ${doors.refused} second attempts and a longest pause of ${Math.round(pauseMs)} ms`,
  );
  await round.crowd.close();
  await round.load.cleanUp();
  await site.cluster.close();
  await site.testbed.close();
  return round;
}
