/**
 * `npm run campaign delays -- [--messages 100000] [--seconds 40]`: three nodes take messages with delays of up to so many seconds.
 * The leader is killed while they are sent and again while they fall due, and then all nodes are. Each message must be stored once
 * on every node, and none may reach a stream before its delay is over by this program's own clock.
 */
import { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { type HistoryRecord, HttpConnection, readHistory } from "../../lib/http-client.js";
import { Options } from "../../lib/options.js";
import { openSse } from "../../lib/sse-stream.js";
import {
  delay,
  runMain,
  seededRandom,
  setDeadline,
  temporaryDirectory,
  waitUntil,
} from "../../lib/support.js";
import { LoopbackTerrain } from "../../lib/terrain.js";
import { type Sent, sendAll, TOPICS } from "./senders.js";

const DOWN_MS = 3_000;
const RETRY_MS = 100;
const PATIENCE_MS = 120_000;
/** This part is sent right after the restart of all nodes, when the log's time has to catch up with their downtime. */
const AFTER_RESTART = 0.05;

/** Follows a node's stream through its restarts, and notes when each message first came from any node. */
function follow(node: ClusterNode, arrivals: Map<number, number>, lastId: string | null = null): void {
  let id = lastId;
  const again = (): void => void setTimeout(() => follow(node, arrivals, id), RETRY_MS);
  openSse(node.http, "/stream?topic=later/%23&from=earliest", id, {
    onEvent: (event) => {
      if (event.event !== undefined || event.data === "") return;
      id = event.id ?? id;
      const number = Number((JSON.parse(event.data) as HistoryRecord).payload);
      if (!arrivals.has(number)) arrivals.set(number, performance.now());
    },
    onClose: again,
  }).catch(again);
}

/** Returns how many messages were waiting. */
async function killAndRestart(what: string, nodes: readonly ClusterNode[]): Promise<number> {
  const waiting = (await nodes[0]?.metric("jangada_delayed_messages")) ?? 0;
  await Promise.all(nodes.map((node) => node.kill()));
  console.log(`killed ${what} with ${waiting} messages waiting`);
  await delay(DOWN_MS);
  await Promise.all(nodes.map((node) => node.start()));
  return waiting;
}

async function isWhole(node: ClusterNode, sent: readonly Sent[]): Promise<boolean> {
  const copies = new Uint32Array(sent.length);
  let early = 0;
  const connection = new HttpConnection(node.http);
  for (const topic of TOPICS) {
    await readHistory(connection, topic, ({ payload, timestamp }) => {
      const number = Number(payload);
      copies[number] = (copies[number] ?? 0) + 1;
      if (Number(timestamp) < (sent[number]?.dueMs ?? 0)) early += 1;
    });
  }
  connection.close();
  const once = copies.filter((count) => count === 1).length;
  const missing = copies.filter((count) => count === 0).length;
  const waiting = await node.metric("jangada_delayed_messages");
  console.log(
    `node ${node.id}: ${once} once, ${missing} missing, ${sent.length - once - missing} repeated, ${early} stamped before their due time, ${waiting} still waiting`,
  );
  return once === sent.length && early === 0 && waiting === 0;
}

function isNoneEarly(sent: readonly Sent[], arrivals: ReadonlyMap<number, number>): boolean {
  const lateMs = Float64Array.from(
    arrivals,
    ([number, atMs]) => atMs - (sent[number]?.earliestMs ?? 0),
  ).sort();
  const early = lateMs.filter((ms) => ms < 0).length;
  const at = (share: number): string =>
    `${Math.round(lateMs[Math.floor(share * (lateMs.length - 1))] ?? 0)} ms`;
  console.log(
    `streams: ${arrivals.size} arrived, ${early} early; late by ${at(0)} at least, ${at(0.5)} in the median, ${at(1)} at most`,
  );
  return arrivals.size === sent.length && early === 0;
}

async function main(): Promise<number> {
  const given = new Options(["messages", "seconds", "seed"]);
  const count = given.number("messages", 100_000, 100);
  const delayMsMax = 1_000 * given.number("seconds", 40, 20);
  const seed = given.seed();
  setDeadline(900_000 + 2 * delayMsMax, "delays");
  console.log(`${count} messages, half over HTTP and half over MQTT at QoS 2; seed ${seed}`);
  const cluster = await Cluster.start({
    size: 3,
    terrain: new LoopbackTerrain(temporaryDirectory("delays")),
  });
  const random = seededRandom(seed);
  const sent: Sent[] = [];
  const arrivals = new Map<number, number>();
  const send = (more: number, mostMs: number): Promise<void> =>
    sendAll(cluster, sent, more, () => Math.floor(random() * mostMs));
  const arrived = (share: number): Promise<boolean> =>
    waitUntil(() => arrivals.size >= share * count, PATIENCE_MS + delayMsMax);
  const killLeader = async (): Promise<number> => killAndRestart("the leader", [await cluster.leader()]);
  for (const node of cluster.nodes) follow(node, arrivals);

  const last = Math.floor(AFTER_RESTART * count);
  const firstKill = waitUntil(() => sent.length >= count / 3, PATIENCE_MS, 1).then(killLeader);
  const [waiting] = await Promise.all([firstKill, send(count - last, delayMsMax)]);
  const waited = [waiting];
  await arrived(0.3);
  waited.push(await killLeader());
  await arrived(0.6);
  waited.push(await killAndRestart("all nodes", cluster.nodes));
  await send(last, DOWN_MS);
  await arrived(1);

  const unequal = await cluster.waitUntilEqual(PATIENCE_MS);
  if (unequal !== null) console.log(unequal);
  const isTried = waited.every((messages) => messages > 0);
  if (!isTried) console.log("nothing waited at one of the kills: raise --seconds");
  const checks = [unequal === null, isTried, isNoneEarly(sent, arrivals)];
  for (const node of cluster.nodes) checks.push(await isWhole(node, sent));
  await cluster.close();
  console.log(checks.includes(false) ? "FAIL" : "PASS");
  return checks.includes(false) ? 1 : 0;
}

runMain(main);
