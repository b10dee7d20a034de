/**
 * `npm run bench requests -- [--count 2000] [--rounds 3]`: the latency of a request beside that of a publish. One caller sends both in
 * turn over one connection, and an MQTT 5 client in this process echoes the requests. In a cluster it is at another node.
 */
import type { Socket } from "node:net";
import { connectAsync } from "mqtt";
import { Cluster } from "../lib/cluster.js";
import type { ClusterNode } from "../lib/cluster-node.js";
import { HttpConnection } from "../lib/http-client.js";
import { describeMachine } from "../lib/machine.js";
import { Options } from "../lib/options.js";
import { median, percentile } from "../lib/statistics.js";
import { runMain, setDeadline, temporaryDirectory } from "../lib/support.js";
import { renderText } from "../lib/table.js";
import { LoopbackTerrain } from "../lib/terrain.js";

const PAYLOAD = "x".repeat(100);

type Places = readonly [name: string, caller: ClusterNode, responder: ClusterNode];

async function placesIn(cluster: Cluster): Promise<readonly Places[]> {
  const leader = await cluster.leader();
  const [one, another] = cluster.nodes.filter((node) => node !== leader);
  if (one === undefined || another === undefined) return [["one node", leader, leader]];
  return [
    ["leader to follower", leader, one],
    ["follower to leader", one, leader],
    ["follower to follower", one, another],
  ];
}

async function timed(connection: HttpConnection, path: string): Promise<number> {
  const startMs = performance.now();
  const { status, body } = await connection.ask("POST", path, PAYLOAD);
  if (status !== 201 && body !== PAYLOAD) throw new Error(`${path}: ${status} ${body}`);
  return performance.now() - startMs;
}

async function measure(
  [name, caller, { mqtt }]: Places,
  qos: 0 | 1,
  count: number,
  rounds: number,
): Promise<string[]> {
  const responder = await connectAsync(`mqtt://${mqtt.host}:${mqtt.port}`, { protocolVersion: 5 });
  (responder.stream as Socket).setNoDelay(true);
  responder.on("message", (_topic, payload, { properties }) =>
    responder.publish(properties?.responseTopic ?? "", payload, { qos }),
  );
  await responder.subscribeAsync("asked", { qos });
  const connection = new HttpConnection(caller.http);
  const publishes: number[] = [];
  const requests: number[] = [];
  // One more round comes first, to warm the processes up.
  for (let nth = 0; nth < (rounds + 1) * count; nth += 1) {
    publishes.push(await timed(connection, "/topic/messages?topic=told"));
    requests.push(await timed(connection, "/topic/requests?topic=asked"));
  }
  connection.close();
  await responder.endAsync();
  for (const times of [publishes, requests]) times.splice(0, count);
  const figures = [publishes, requests].flatMap((times) => [median(times), percentile(times, 0.99)]);
  return [name, `${qos}`, ...[...figures, median(requests) / median(publishes)].map((it) => it.toFixed(2))];
}

async function main(): Promise<number> {
  const given = new Options(["count", "rounds"]);
  const [count, rounds] = [given.number("count", 2_000), given.number("rounds", 3)];
  setDeadline(1_800_000, "requests");
  const rows: string[][] = [];
  for (const size of [1, 3]) {
    const cluster = await Cluster.start({
      size,
      terrain: new LoopbackTerrain(temporaryDirectory("requests")),
    });
    for (const places of await placesIn(cluster))
      for (const qos of [0, 1] as const) rows.push(await measure(places, qos, count, rounds));
    await cluster.close();
  }
  const columns = [
    "caller to responder",
    "QoS",
    "publish ms",
    "p99",
    "request ms",
    "p99",
    "ratio of medians",
  ];
  console.log(renderText({ title: "A request beside a publish", columns, rows, notes: [describeMachine()] }));
  return 0;
}

runMain(main);
