/**
 * `npm run campaign memory -- [--only CASES] [--heap 259] [--bytes 32] [--old BUILT_CHECKOUT]` publishes retained
 * messages until the nodes refuse them. Each node has the heap of a 512 MiB container. `--old` adds a case that opens
 * the data of an earlier release that ran out of memory.
 */

import { Cluster } from "../../lib/cluster.ts";
import { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce } from "../../lib/http-client.ts";
import { peakResidentMib } from "../../lib/machine.ts";
import { Options } from "../../lib/options.ts";
import { runMain, setDeadline, waitUntil } from "../../lib/support.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { Campaign, runCases } from "../harness/campaign.ts";
import { drainBackup } from "../harness/probes.ts";
import { connectTo, Fleet, PREFIX, QUOTA_EXCEEDED, reasonOf } from "./fleet.ts";

interface Sizes {
  readonly heapMib: number;
  readonly payloadBytes: number;
}

/** These flags compact the log early, so that snapshots are taken while memory is full, and a member that was down needs a snapshot. */
const SHORT_LOG = ["--snapshot-log-bytes", "34MiB", "--log-segment-bytes", "17MiB"];
/** The MiB to publish in order to force a snapshot. This is three times the size at which the log is compacted. */
const BULK_MIB = 100;
const KEPT = { clientId: "kept", clean: false, properties: { sessionExpiryInterval: 3_600 } };
const PATIENCE_MS = 60_000;
/** A member is stopped when this fraction of its memory is used, so that it still has a large state when it later installs a snapshot. */
const LEAVES_AT = 0.9;

function withHeap(place: Place, mib: number): Place {
  return { ...place, launcher: ["env", `NODE_OPTIONS=--max-old-space-size=${mib}`] };
}

/** Gives the nodes small heaps. In a cluster, the first node has twice as much, and must still refuse publishes when the others are full. */
class SmallHeaps extends LoopbackTestbed {
  readonly #heapOf: (id: number) => number;

  constructor(directory: string, nodes: number, heapMib: number) {
    super(directory);
    this.#heapOf = (id) => (id === 1 && nodes > 1 ? 2 * heapMib : heapMib);
  }

  override async place(id: number): Promise<Place> {
    return withHeap(await super.place(id), this.#heapOf(id));
  }
}

const stateBytes = (node: ClusterNode): Promise<number> =>
  node.metric('jangada_memory_used_bytes{holder="state"}');
const mib = (bytes: number): number => Math.round(bytes / 2 ** 20);
const postTo = (node: ClusterNode, topic: string, body = "x") =>
  askOnce(node.http, "POST", `/topic/messages?topic=${topic}`, body);

class Round extends Campaign {
  readonly fleet: Fleet;

  constructor({ payloadBytes }: Sizes) {
    super(console.log);
    this.fleet = new Fleet(payloadBytes);
  }

  expect(what: string, found: unknown, wanted: unknown): void {
    if (found !== wanted)
      this.report("wrong_answer", `${what}: ${String(found)} instead of ${String(wanted)}`);
  }

  async fill(cluster: Cluster, small: ClusterNode): Promise<void> {
    const { fleet } = this;
    const first = cluster.node(1);
    await (await connectTo(first, KEPT)).endAsync();
    const limitBytes = await small.metric("jangada_memory_limit_bytes");
    if (small !== first) {
      await fleet.grow(first, () => fleet.acknowledged.size >= 1_000);
      const devices = (LEAVES_AT * limitBytes * fleet.acknowledged.size) / (await stateBytes(first));
      await fleet.grow(first, () => fleet.acknowledged.size >= devices);
      await small.kill();
    }
    await fleet.grow(first);
    const used = `${mib(await stateBytes(first))} of ${mib(limitBytes)} MiB`;
    this.log(
      `  ${fleet.acknowledged.size} retained messages acknowledged, then ${fleet.refused.size} refused; ${used}`,
    );
    await fleet.renew(first, 2);
    const bulk = "x".repeat(2 ** 20);
    for (let sent = 0; sent < BULK_MIB; sent += 1)
      this.expect("a large publish", (await postTo(first, `${PREFIX}0/state`, bulk)).status < 300, true);
    const hasSnapshot = async (): Promise<boolean> => (await first.metric("jangada_snapshots_total")) > 1;
    this.expect("snapshots were taken", await waitUntil(hasSnapshot, PATIENCE_MS, 200), true);
    this.log("  while full: all replaced, snapshots taken");
  }

  async bringBack(cluster: Cluster, member: ClusterNode): Promise<void> {
    await member.start();
    this.expect("members that differ", await cluster.waitUntilEqual(PATIENCE_MS), null);
    const installed = await member.metric("jangada_snapshots_installed_total");
    this.expect("a snapshot was installed", installed > 0, true);
    this.log(`  node ${member.id} returned by snapshot in ${Math.round(member.readyMs)} ms`);
  }

  async tryWhileFull(node: ClusterNode): Promise<void> {
    const at = `node ${node.id}`;
    const isTold = async (): Promise<boolean> =>
      (await askOnce(node.http, "GET", "/overview")).body.includes('"memory_full"');
    this.expect(`${at}, the problem in the overview`, await waitUntil(isTold, PATIENCE_MS, 200), true);
    const refusal = await postTo(node, "new");
    this.expect(
      `${at}, a new topic`,
      `${refusal.status} ${JSON.parse(refusal.body).code}`,
      "507 memory_full",
    );
    this.expect(`${at}, an old topic`, (await postTo(node, `${PREFIX}0/state`)).status < 300, true);
    const newSession = connectTo(node, { ...KEPT, clientId: "new" }).then((client) => client.endAsync());
    this.expect(`${at}, a new kept session`, await reasonOf(newSession), QUOTA_EXCEEDED);
    await (await connectTo(node, KEPT)).endAsync();
  }

  async checkAll(nodes: readonly ClusterNode[], when: string): Promise<void> {
    for (const node of nodes) this.reportAll(`node ${node.id} ${when}`, await this.fleet.check(node));
    const peaks = nodes.map(({ child }) => Math.round(peakResidentMib(child.pid))).join(", ");
    this.log(
      `  ${when}: ${this.fleet.acknowledged.size} messages compared on each node; peak resident MiB, with mapped files: ${peaks}`,
    );
  }

  async startTooSmall({ id, place }: ClusterNode, heapMib: number): Promise<void> {
    const child = await new ClusterNode(id, withHeap(place, heapMib), []).spawn();
    this.expect("the exit code with too little memory", await child.exited, 1);
    const line = child.tail.split("\n").find((each) => each.includes('"memory_too_small"'));
    if (line === undefined) this.report("wrong_answer", `with too little memory: ${child.tail}`);
    else this.log(`  with a heap of ${heapMib} MiB: ${JSON.parse(line).msg}`);
  }

  async free(nodes: readonly ClusterNode[], through: ClusterNode): Promise<void> {
    const { body } = await askOnce(through.http, "DELETE", `/topics?prefix=${PREFIX}1`);
    const deletedAtMs = performance.now();
    for (const node of nodes) {
      const isTaken = async (): Promise<boolean> => (await postTo(node, `new-${node.id}`)).status < 300;
      this.expect(`node ${node.id} takes a new topic`, await waitUntil(isTaken, 5_000), true);
    }
    const ms = Math.round(performance.now() - deletedAtMs);
    const left = mib(await stateBytes(through));
    this.log(
      `  deleted ${JSON.parse(body).topics} topics, ${left} MiB left; every node took a new topic within ${ms} ms`,
    );
  }
}

async function runFull(size: number, sizes: Sizes, directory: string): Promise<Campaign> {
  const round = new Round(sizes);
  const cluster = await Cluster.start({
    size,
    testbed: new SmallHeaps(directory, size, sizes.heapMib),
    flags: SHORT_LOG,
  });
  const { nodes } = cluster;
  const last = cluster.node(size);
  await round.step(() => round.fill(cluster, last));
  if (size > 1) await round.step(() => round.bringBack(cluster, last));
  for (const node of nodes) await round.step(() => round.tryWhileFull(node));
  await round.step(() => drainBackup(last.http));
  await round.step(() => round.checkAll(nodes, "while full"));
  await round.step(async () => {
    await round.fleet.renew(last, 3);
    await cluster.close();
    await round.startTooSmall(last, Math.floor(sizes.heapMib / 2));
    await Promise.all(nodes.map((node) => node.start()));
    round.log(`  kill -9; ready again in ${nodes.map(({ readyMs }) => Math.round(readyMs)).join(", ")} ms`);
  });
  await round.step(() => round.checkAll(nodes, "after the restart"));
  for (const node of nodes) await round.step(() => round.tryWhileFull(node));
  await round.step(() => round.free(nodes, last));
  await cluster.close();
  return round;
}

/** Fills an earlier release until it runs out of memory, and checks that this build opens its data with the same heap size. */
async function runAborted(program: string, sizes: Sizes, directory: string): Promise<Campaign> {
  const round = new Round(sizes);
  const place = await new SmallHeaps(directory, 1, sizes.heapMib).place(1);
  const [old, node] = [new ClusterNode(1, { ...place, program }, []), new ClusterNode(1, place, [])];
  await round.step(async () => {
    await old.start();
    await round.fleet.grow(old).catch(() => undefined);
    const hasAborted = await waitUntil(() => !old.running, PATIENCE_MS);
    round.expect("the earlier release aborted", hasAborted, true);
    round.log(`  the earlier release aborted after ${round.fleet.acknowledged.size} retained messages`);
  });
  await round.step(() => node.start());
  await round.step(() => round.checkAll([node], "opened by this release"));
  await round.step(() => round.free([node], node));
  await Promise.all([old.kill(), node.kill()]);
  return round;
}

const CASES = ["one", "three", "aborted"] as const;
const CASE_MS_MAX = 600_000;

async function main(): Promise<number> {
  const given = new Options(["only", "heap", "bytes", "old"]);
  const old = given.oldProgram();
  const sizes = { heapMib: given.number("heap", 259), payloadBytes: given.number("bytes", 32, 16) };
  setDeadline(CASES.length * CASE_MS_MAX, "memory");
  return runCases("memory", given.words("only", CASES), async (name, directory) => {
    if (name !== "aborted") return runFull(name === "one" ? 1 : 3, sizes, directory);
    if (old !== undefined) return runAborted(old, sizes, directory);
    console.log("  not run: it needs --old");
    return { violations: [] };
  });
}

runMain(main);
