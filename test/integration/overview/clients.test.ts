/** Tests the client search and the client report on three real nodes. Clients connect to nodes 2 and 3; node 1 is queried. */
import { once } from "node:events";
import { connect } from "node:net";
import type { IClientOptions, MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.ts";
import { connectPacket, packet } from "../../../load/lib/mqtt-packets.ts";
import { freePort } from "../../../load/lib/support.ts";
import { clientList, clientReport } from "../../../src/services/overview/clients/shapes.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { placeOf, startTlsNode } from "../tls/support.ts";

let first: TestNode;
let second: TestNode;
let third: TestNode;
let root: Administrator;
let device: Account;
let watcher: Account;

const soon = (check: () => Promise<unknown>) => eventually(check, 50);

beforeAll(async () => {
  first = await startTestNode({ peerPort: await freePort() });
  second = await startTestNode({ nodeId: "2", joinUrl: first.url, peerPort: await freePort() });
  third = await startTestNode({ nodeId: "3", joinUrl: first.url, peerPort: await freePort() });
  root = await Administrator.first({ host: "127.0.0.1", port: first.httpPort });
  [device, watcher] = [await root.addUser("sensors"), await root.addUser("watcher")];
  await root.grant("sensors", ["read", "write"], "house/#");
  for (const filter of ["$SYS/#", "house/hall/#"]) await root.grant("watcher", ["read"], filter);
  for (const node of [second, third])
    await soon(async () =>
      expect((await ask("/topics/house%2Fhall/retained", watcher, node)).status).toBe(404),
    );
});

afterAll(() => Promise.all([first, second, third].map((node) => node.close())));

const ask = (path: string, as = root.account, { url } = first) =>
  fetch(url + path, { headers: { authorization: basic(as) } });
const search = async (query: string, as?: Account) =>
  clientList.parse(await (await ask(`/cluster/clients?${query}`, as)).json());
const report = async (id: string, as?: Account, more = "") =>
  clientReport.parse(await (await ask(`/client?id=${encodeURIComponent(id)}${more}`, as)).json());

async function join(node: TestNode, clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
  const login = { username: device.name, password: device.password };
  return connectMqttJs(node.mqttPort, { protocolVersion: 4, clientId, ...login, ...options });
}

/** Resolves when the node has closed the connection. */
async function send(port: number, bytes: Buffer): Promise<void> {
  const socket = connect(port, "127.0.0.1").resume();
  socket.write(bytes);
  await once(socket, "close");
}

it("the client search finds clients that other nodes refused, and gives the reason without showing a password", async () => {
  const password = "hunter2-secret";
  for (const _ of [1, 2])
    await expect(join(second, "Porch-Lamp", { password })).rejects.toThrow("Bad username");
  await expect(join(third, "porch-bell", { username: password, password: "x" })).rejects.toThrow(
    "Bad username",
  );
  const found = await search("search=PORCH&sort=id");
  expect(found).toMatchObject({
    clients: [
      {
        id: "Porch-Lamp",
        state: "refused",
        node: "2",
        user: "sensors",
        event: { cause: "wrong_password", count: 2 },
      },
      { id: "porch-bell", state: "refused", node: "3", user: "", event: { cause: "unknown_user" } },
    ],
    unanswered: [],
  });
  const lamp = await report("Porch-Lamp");
  expect(lamp.diagnosis).toEqual({
    reason: "It could not connect because its password is wrong.",
    remedy: expect.stringContaining("jangada user passwd"),
    isProblem: true,
  });
  expect(JSON.stringify([found, lamp, await report("porch-bell")])).not.toContain("hunter2");
  expect(await search("search=porch&limit=1")).toMatchObject({ clients: [{}], more: true });
});

it("a refused client is no longer listed as refused once it has connected to another node", async () => {
  const refused = async () => (await search("search=porch&state=refused")).clients.map(({ id }) => id);
  const lamp = await join(third, "Porch-Lamp");
  expect((await search("search=porch-lamp")).clients).toMatchObject([
    { state: "connected", node: "3", event: null },
  ]);
  expect(await refused()).toEqual(["porch-bell"]);
  await lamp.endAsync();
  await soon(async () =>
    expect((await search("search=porch-lamp")).clients).toMatchObject([{ state: "left" }]),
  );
  expect(await refused()).toEqual(["porch-bell"]);
  const events = (await report("Porch-Lamp")).events.map(({ kind, node }) => `${kind} ${node}`);
  expect(events).toEqual(["disconnected 3", "connected 3", "connect_refused 2"]);
});

it("the report on a connected client shows only the topics that the requesting user may read", async () => {
  const will = { topic: "house/safe/online", payload: Buffer.from("no"), qos: 1, retain: true } as const;
  const client = await join(second, "hub", { protocolVersion: 5, keepalive: 45, will });
  await client.subscribeAsync(["house/hall/+", "house/safe/#"], { qos: 1 });
  await expect(client.subscribeAsync("office/plans")).rejects.toThrow();
  await expect(client.publishAsync("office/door", "x", { qos: 1 })).rejects.toThrow();
  expect(await report("hub")).toMatchObject({
    state: "connected",
    diagnosis: {
      reason: "It is connected to node 2. One of its messages was refused because no grant allows it.",
    },
    connection: { node: "2", protocol: "5.0", keepAliveSeconds: 45, user: "sensors", encrypted: false },
    subscriptions: [{ filter: "house/hall/+", qos: 1 }, { filter: "house/safe/#" }],
    will: { topic: "house/safe/online", payload: "no", retain: true },
    events: [
      { kind: "publish_refused", topic: "office/door" },
      { kind: "subscribe_refused", topic: "office/plans" },
      { kind: "connected" },
    ],
  });
  const limited = [await report("hub", watcher), await search("search=hub&state=refused", watcher)];
  expect(limited).toMatchObject([
    {
      subscriptions: [{ filter: "house/hall/+" }],
      subscriptionCount: 1,
      will: { topic: null, payload: null },
    },
    {
      clients: [{ state: "connected", subscriptions: ["house/hall/+"], event: { kind: "publish_refused" } }],
    },
  ]);
  expect(JSON.stringify(limited)).not.toMatch(/safe|office/);
});

it("the client search finds an offline session, with its lag and the reason for its disconnection", async () => {
  const sleeper = await join(third, "sleeper", { clean: false });
  await sleeper.subscribeAsync("house/news", { qos: 1 });
  sleeper.stream.destroy();
  await soon(async () => expect((await report("sleeper")).state).toBe("away"));
  await (await join(second, "writer")).publishAsync("house/news", "x", { qos: 1 });
  const row = { id: "sleeper", lag: 1, subscriptions: ["house/news"], event: { cause: "connection_lost" } };
  await soon(async () => expect((await search("search=sensors&state=away")).clients).toMatchObject([row]));
  expect(await report("sleeper")).toMatchObject({
    session: { node: null, lag: 1 },
    subscriptions: [{ qos: 1 }],
  });
});

it("without $clients/, the report says that a clean session may have missed a message, if it is readable", async () => {
  await (await join(third, "napper")).endAsync();
  await soon(async () => expect((await ask("/sessions/napper")).status).toBe(404));
  await (await join(second, "writer")).publishAsync("house/safe/set", "x", { qos: 1 });
  await (await join(third, "napper")).subscribeAsync("house/safe/set", { qos: 1 });
  await soon(async () =>
    expect(await report("napper")).toMatchObject({
      diagnosis: { reason: expect.stringContaining("The client may have missed a message.") },
      messages: [{ topic: "house/safe/set", state: "unknown", reason: "clean_session" }],
    }),
  );
  expect(JSON.stringify(await report("napper", watcher))).not.toMatch(/safe|missed/);
});

it("the client search names the cause of each kind of failed connection, such as missing credentials or a bad id", async () => {
  await send(second.mqttPort, connectPacket("odd-anonymous"));
  await send(second.mqttPort, connectPacket("odd-\u0007", true, device));
  await send(second.mqttPort, packet(0x10, Buffer.from("\0\x04MQTT\x02\x02\0\0\0\x07odd-old", "latin1")));
  await join(second, "odd-will", { will: { topic: "office/x", payload: Buffer.from("x") } });
  const silent = connectPacket("odd-silent", true, device);
  // Set the keep-alive to one second. That field is at byte 10 of the CONNECT packet.
  silent.writeUInt16BE(1, 10);
  await send(second.mqttPort, silent);
  const { clients } = await search("search=odd-&sort=id");
  expect(clients.map(({ id, event }) => `${id} ${event?.kind} ${event?.cause}`)).toEqual([
    "odd-anonymous connect_refused login_required",
    "odd-old connect_refused unsupported_protocol_version",
    "odd-silent disconnected keep_alive_timeout",
    "odd-will will_refused not_authorized",
    "odd-\ufffd connect_refused identifier_rejected",
  ]);
});

it("the client search tells apart SSE streams with the same id on two nodes, and finds a refused request by its user", async () => {
  for (const node of [second, third]) {
    const stream = await ask(`/stream?topic=house/${node.node.nodeId}`, device, node);
    onTestFinished(() => stream.body?.cancel());
  }
  expect((await search("search=sse-1")).clients.map(({ node }) => node).sort()).toEqual(["2", "3"]);
  expect((await report("sse-1", undefined, "&edge=sse&node=3")).subscriptions).toEqual([
    { filter: "house/3", qos: null },
  ]);
  expect((await ask("/stream?topic=office", device, third)).status).toBe(403);
  expect((await search("search=sensors@")).clients).toMatchObject([
    { id: "sensors@127.0.0.1", named: false, event: { kind: "request_refused", cause: "not_authorized" } },
  ]);
});

it("a client that sends plain MQTT to a TLS port is found by its address", async () => {
  const secure = await autoClose(startTlsNode());
  await send(placeOf(secure.mqtts).port, connectPacket("plain"));
  expect(await (await fetch(`http://${secure.node.http}/cluster/clients?search=127.0`)).json()).toMatchObject(
    {
      clients: [{ id: "127.0.0.1", named: false, state: "refused", event: { cause: "tls_expected" } }],
    },
  );
});

it("the report on an unknown id suggests what to check, and lists a node that did not respond", async () => {
  await third.stop();
  const [never, found] = await Promise.all([report("never"), search("search=hub")]);
  expect(never).toMatchObject({
    state: "unknown",
    diagnosis: { remedy: expect.stringContaining("--host") },
    unanswered: ["3"],
  });
  expect(found).toMatchObject({ clients: [{ id: "hub" }], unanswered: ["3"] });
});
