/** Tests that a node with workers looks like a single node to an operator. */
import mqtt, { type IClientOptions, type MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import { memberTable } from "../../../src/cli/cluster.ts";
import { shapes } from "../../../src/services/overview/base/report.ts";
import { clientList, clientReport } from "../../../src/services/overview/clients/shapes.ts";
import { eventually } from "../../support/eventually.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { edgeOf, started } from "../edges/stage.ts";
import { read, seriesAt, sysAt } from "../edges/watching.ts";
import { type NodeWithWorkers, startWithWorkers } from "./real-node.ts";

const IDS = ["a", "b", "c", "d", "e", "f"];
const PUBLISHES = [1, 0, 0, 4, 16, 0];
const JSON_TYPE = { "content-type": "application/json" };
const RECEIVED = 'jangada_messages_received_total{edge="mqtt"}';
const CONNECTED = 'jangada_connections{edge="mqtt"}';

let node: NodeWithWorkers;
const devices: MqttClient[] = [];
const streams: StreamClient[] = [];

async function device(options: IClientOptions): Promise<MqttClient> {
  const client = await mqtt.connectAsync(node.mqttUrl, {
    protocolVersion: 5,
    reconnectPeriod: 0,
    ...options,
  });
  devices.push(client.on("error", () => undefined));
  return client;
}

/** Connects devices and streams to both workers. The node gives each connection to the worker that has the fewest. */
beforeAll(async () => {
  node = await startWithWorkers(2, ["--sys-interval", "1s"]);
  await fetch(`${node.url}/topics`, { method: "POST", headers: JSON_TYPE, body: '{"name":"t"}' });
  for (const clientId of IDS) await (await device({ clientId })).subscribeAsync(`commands/${clientId}`);
  for (const _ of [1, 2, 3, 4]) streams.push(await StreamClient.open(`${node.url}/topic/stream?topic=t`));
  const publish = (client: MqttClient, at: number) =>
    Array.from({ length: PUBLISHES[at] ?? 0 }, () => client.publishAsync("t", "x", { qos: 1, retain: true }));
  await Promise.all(devices.flatMap(publish));
});

afterAll(async () => {
  for (const client of devices) client.end(true);
  for (const stream of streams) stream.close();
  await node.close();
});

async function idsOf(query: string): Promise<string[]> {
  const ids: string[] = [];
  for (let cursor: unknown = ""; cursor !== null;) {
    const page = await read(node, `/clients?limit=3&${query}${cursor === "" ? "" : `&cursor=${cursor}`}`);
    ids.push(...(page["clients"] as { id: string }[]).map(({ id }) => id));
    cursor = page["next"];
  }
  return ids;
}

it("the overview, client search and sessions show the clients of all workers under the node's id", async () => {
  const overview = shapes.overview.parse(await read(node, "/overview"));
  expect(overview).toMatchObject({
    nodeId: "1",
    now: { clients: 10 },
    nodes: [{ now: { clients: 10 } }],
    edges: [],
  });
  expect(overview.now.messagesIn).toBeGreaterThan(0);
  expect(overview.publishers.map(({ id, node: at }) => `${id} at ${at}`)).toEqual([
    "e at 1",
    "d at 1",
    "a at 1",
  ]);
  const found = clientList.parse(await read(node, "/cluster/clients"));
  expect([found.clients.length, found.unanswered]).toEqual([10, []]);
  const [sessions, report, cluster] = await Promise.all(
    ["/sessions", "/clients/a", "/cluster"].map((path) => read(node, path)),
  );
  expect(report).toMatchObject({ connection: { node: "1" }, session: { node: "1" } });
  expect(cluster).toMatchObject({ members: [{ workers: 2 }], edges: [] });
  expect(memberTable(cluster ?? {}, true)).toMatch(/ workers\n1 .* 2\n$/);
  expect(JSON.stringify([overview, found, sessions, report, cluster])).not.toContain("worker-");
});

it("/clients pages through all workers, sorted by id or by a rate", async () => {
  expect((await idsOf("sort=messagesIn")).slice(0, 3)).toEqual(["e", "d", "a"]);
  const ids = await idsOf("");
  expect([ids.slice(0, 6), new Set(ids).size]).toEqual([IDS, 10]);
  // A stream's id has a prefix for its worker, so two distinct prefixes show that both workers were used.
  expect(new Set(ids.slice(6).map((id) => id.replace(/\d+$/, ""))).size).toBe(2);
});

it("/metrics sums over the workers, and has the same metrics as a node without workers", async () => {
  const series = await seriesAt(node);
  expect(series).toMatchObject({
    [RECEIVED]: 21,
    [CONNECTED]: 6,
    'jangada_connections{edge="sse"}': 4,
    'jangada_sessions{state="connected"}': 6,
    jangada_subscriptions: 10,
    jangada_retained_messages: 1,
    jangada_raft_voters: 1,
  });
  // The metric counts commands. Each connect is one, and publishes that a client sends together may share one.
  expect(series["jangada_publish_seconds_count"]).toBeGreaterThanOrEqual(9);
  expect(series['jangada_publish_seconds_bucket{le="+Inf"}']).toBe(series["jangada_publish_seconds_count"]);
  const types = async ({ url }: { url: string }) =>
    (await (await fetch(`${url}/metrics`)).text()).match(/^# TYPE .*/gm);
  expect(await types(node)).toEqual(await types(await started()));
});

it("$SYS shows the totals of the whole node at every worker", async () => {
  const boards = await Promise.all(devices.map(sysAt));
  const whole = { "clients/connected": "6", "messages/received": "21", "messages/stored": "21" };
  await eventually(() => expect(boards).toMatchObject(devices.map(() => whole)));
  await device({ clientId: "g" });
  await eventually(() => expect(boards).toMatchObject(IDS.map(() => ({ "clients/maximum": "7" }))));
});

it("one client's refused connections at several workers are counted together, under the node's id", async () => {
  await fetch(`${node.url}/presence/clients`, {
    method: "PUT",
    headers: JSON_TYPE,
    body: '{"enabled":true}',
  });
  for (const round of [1, 2, 3]) {
    await expect(device({ clientId: "odd", properties: { authenticationMethod: "odd" } })).rejects.toThrow();
    await device({ clientId: `between-${round}` });
  }
  const refusal = { kind: "connect_refused", count: 3 };
  expect(clientReport.parse(await read(node, "/clients/odd")).events).toMatchObject([
    { ...refusal, node: "1" },
  ]);
  expect(await read(node, "/cluster/clients?state=refused")).toMatchObject({
    clients: [{ id: "odd", event: refusal }],
  });
  const announced = await (await fetch(`${node.url}/topic/retained?topic=$clients/between-1`)).text();
  expect(announced).toMatch(/node\\?":\\?"1/);
});

it("an edge of the node forwards its requests through a worker", async () => {
  const edge = await edgeOf([node]);
  expect(await read(edge, "/cluster")).toMatchObject({
    members: [{ workers: 2 }],
    edges: [{ name: edge.node.nodeId }],
  });
});

it("a stream or an MQTT client can be disconnected at any worker", async () => {
  const kick = async (id: string) => (await fetch(`${node.url}/clients/${id}`, { method: "DELETE" })).status;
  const streamIds = async () => (await idsOf("")).filter((id) => id.startsWith("sse-"));
  for (let left = await streamIds(); left.length > 0; left = left.slice(1)) {
    expect(await kick(String(left[0]))).toBe(204);
    await eventually(async () => expect(await streamIds()).toEqual(left.slice(1)));
  }
  expect([await kick("a"), await kick("b"), await kick("z")]).toEqual([204, 204, 404]);
  await eventually(() =>
    expect(devices.slice(0, 3).map(({ connected }) => connected)).toEqual([false, false, true]),
  );
});

it("when a worker dies, counters do not decrease and its clients are no longer counted", async () => {
  const before = await seriesAt(node);
  const [victim = 0] = node.workerPids();
  process.kill(victim, "SIGKILL");
  const connected = (): number => devices.filter((client) => client.connected).length;
  await eventually(() => expect(connected()).toBeLessThan(Number(before[CONNECTED])));
  await eventually(async () => {
    expect(await read(node, "/cluster")).toMatchObject({ members: [{ workers: 2 }] });
    expect((await seriesAt(node))[CONNECTED]).toBe(connected());
  });
  const newcomer = await device({ clientId: "h" });
  await newcomer.publishAsync("t", "x", { qos: 1 });

  const after = await seriesAt(node);
  const counters = Object.keys(before).filter((name) =>
    /^(jangada|process)_\w+_(total|bucket|count|sum)\b/.test(name),
  );
  expect(counters.filter((name) => !(Number(after[name]) >= Number(before[name])))).toEqual([]);
  expect(after[RECEIVED]).toBe(22);
  const sys = await sysAt(newcomer);
  await eventually(() => expect(sys).toMatchObject({ "messages/received": "22" }));
});

it("a time series that a worker forwards to the member includes the latest publish", async () => {
  await fetch(`${node.url}/topics/meter/messages`, { method: "POST", body: "7" });
  const line = { points: [{ count: 1, last: 7 }] };
  expect(await read(node, "/topics/meter/series")).toMatchObject(line);
  expect(await read(node, "/series?topic=meter")).toMatchObject({ series: [line] });
});
