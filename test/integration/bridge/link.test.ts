/** Tests the packets that a bridge exchanges with a mock MQTT broker. */

import { createServer } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { Api } from "../consumers/api.ts";
import { PlayedBroker, serve } from "./brokers.ts";
import { CONNECTED, connectBridge, failureOf, sideAt } from "./support.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

const storedIn = async (topic: string, at = api): Promise<string[]> =>
  ((await at.ask(`GET /topic/messages?topic=${topic}`)).json.messages ?? []).map(
    ({ payload }: { payload: string }) => payload,
  );

it("the bridge connects with a stable client id and a persistent session, and subscribes with No Local", async () => {
  const other = await PlayedBroker.start();
  const to = other.url.replace("//", "//ann:p%40ss@");
  await connectBridge(api, "hello", { to, prefix: "site/", in: ["commands/#"], keepAliveSeconds: 45 });
  const { clientId } = await api.show("hello");
  other.hangUp();
  await until(() => other.got("subscribe").length === 2);
  const connect = {
    clientId,
    clean: false,
    keepalive: 45,
    protocolVersion: 5,
    username: "ann",
    password: Buffer.from("p@ss"),
  };
  expect(other.got("connect")).toMatchObject([connect, connect]);
  expect(other.got("connect")[0]?.properties?.sessionExpiryInterval).toBeGreaterThan(7 * 86_400);
  expect(other.got("subscribe")[0]?.subscriptions).toMatchObject([
    { topic: "site/commands/#", qos: 1, nl: true, rap: true },
  ]);
});

it("the bridge respects Receive Maximum, and advances its cursor only on PUBACK", async () => {
  const other = await PlayedBroker.start({
    connack: () => ({ properties: { receiveMaximum: 3 } }),
    answer: () => "wait",
  });
  await connectBridge(api, "window", { to: other.url, in: ["probe"] });
  await api.publishMany("window/a", 10);
  // The bridge starts with one message in flight, and each PUBACK raises that number by one, up to Receive Maximum.
  for (const [done, open] of [1, 2, 3, 3, 3, 3, 3, 3, 2, 1].entries()) {
    await api.shows("window", { done, lag: 10 - done });
    await until(() => other.payloads.length >= done + open);
    // Send a probe and wait for its PUBACK. If the bridge had sent too many messages, they would arrive before that PUBACK.
    other.publish(done + 1, "probe", "");
    await until(() => other.got("puback").length > done);
    expect(other.payloads).toHaveLength(done + open);
    other.send({ cmd: "puback", messageId: other.got("publish")[done]?.messageId, reasonCode: 0 });
  }
  await api.shows("window", { done: 10, lag: 0 });
  expect(other.payloads.join("")).toBe("0123456789");
});

it("after a lost connection, unacknowledged messages are resent in order", async () => {
  const other: PlayedBroker = await PlayedBroker.start({
    answer: ({ payload }) => (Number(payload) < 3 || other.got("connect").length > 1 ? 0 : "wait"),
  });
  await connectBridge(api, "again", { to: other.url });
  await api.publishMany("again/a", 6);
  await until(() => other.payloads.length === 6);
  other.hangUp();
  await api.shows("again", { done: 6, lag: 0, dead: 0 });
  expect(other.payloads.join("")).toBe("012345345");
});

it("a message that the remote broker refuses becomes a dead letter, and can be sent again from there", async () => {
  let isAllowed = false;
  const other = await PlayedBroker.start({
    answer: ({ topic }) => (topic === "site/refusal/no" && !isAllowed ? 0x87 : 0),
  });
  await connectBridge(api, "refusal", { to: other.url, prefix: "site/", maxAttempts: 2 });
  await api.publish("refusal/no", "secret");
  await api.publish("refusal/yes", "plain");
  await api.shows("refusal", { ...CONNECTED, done: 1, dead: 1, lag: 0 });
  expect(await api.text("/topic/messages?topic=$dead/refusal")).toMatch(
    /"jangada-reason","[^"]*not authori[sz]ed/i,
  );
  isAllowed = true;
  await api.do("POST /consumers/refusal/redrive");
  await api.shows("refusal", { done: 2, dead: 0, lag: 0 });
  // The refused message is sent four times: a first try that does not count, two counted attempts, and once more after the redrive.
  const [no, yes] = ["site/refusal/no", "site/refusal/yes"];
  expect(other.got("publish").map(({ topic }) => topic)).toEqual([no, yes, no, no, no]);
});

it("a redriven dead letter is kept if the bridge stops forwarding its topic before it is sent", async () => {
  const other = await PlayedBroker.start({ answer: ({ topic }) => (topic === "edited/no" ? 0x87 : 0) });
  await connectBridge(api, "edited", { to: other.url, maxAttempts: 1 });
  await api.publish("edited/no", "1");
  await api.publish("edited/yes", "2");
  await api.shows("edited", { done: 1, dead: 1 });
  await api.do("PATCH /consumers/edited", { paused: true });
  await api.do("POST /consumers/edited/redrive");
  await api.do("PATCH /consumers/edited", { filters: ["edited/yes"], paused: false });
  await api.shows("edited", { done: 1, dead: 1, lag: 0 });
  expect((await api.do("GET /consumers/edited/dead")).jobs).toMatchObject([
    { preview: "1", reason: expect.stringContaining("filters no longer match") },
  ]);
});

it("the bridge treats a Quota Exceeded PUBACK as an outage, and resends the message", async () => {
  const codes = [0x97];
  const other = await PlayedBroker.start({ answer: () => codes.shift() ?? 0 });
  await connectBridge(api, "quota", { to: other.url, maxAttempts: 1 });
  await api.publish("quota/a", "1");
  await api.shows("quota", {
    done: 1,
    dead: 0,
    lastError: { message: expect.stringMatching(/no capacity/) },
  });
  expect(other.payloads).toEqual(["1", "1"]);
});

it("a message that makes the remote broker disconnect becomes a dead letter, and the others are delivered", async () => {
  const other = await PlayedBroker.start({
    answer: ({ payload }) => (String(payload) === "2" ? "hang up" : 0),
  });
  await connectBridge(api, "poison", { to: other.url, maxAttempts: 1 });
  await api.publishMany("poison/a", 5);
  await api.shows("poison", { done: 4, dead: 1, lag: 0 });
  expect(await storedIn("$dead/poison")).toEqual(["2"]);
  expect([...new Set(other.payloads)].join("")).toBe("01234");
});

it("a message over the remote Maximum Packet Size becomes a dead letter without being sent", async () => {
  const other = await PlayedBroker.start({ connack: () => ({ properties: { maximumPacketSize: 200 } }) });
  await connectBridge(api, "large", { to: other.url });
  await api.publish("large/a", "x".repeat(300), "small");
  await api.shows("large", { done: 1, dead: 1, lag: 0 });
  expect(other.payloads).toEqual(["small"]);
});

it("the bridge acknowledges and drops an incoming message that is too large, and stores the next one", async () => {
  const own = await autoClose(startTestNode({ payloadBytesMax: 1_024 }));
  const at = new Api(own.url);
  const other = await PlayedBroker.start();
  await connectBridge(at, "picky", { to: other.url, filters: [], in: ["#"] });
  other.publish(1, `a/${"long".repeat(300)}`, "name");
  other.publish(2, "a/b", "x".repeat(2_000));
  other.publish(3, "a/b", "fine");
  await at.shows("picky", { ...CONNECTED, received: 1, refused: 2 });
  await eventually(() => expect(other.got("puback").map(({ messageId }) => messageId)).toEqual([1, 2, 3]));
  expect(await storedIn("a/b", at)).toEqual(["fine"]);
});

it("pausing a bridge disconnects it, and changing its settings makes it reconnect with the new values", async () => {
  const other = await PlayedBroker.start({
    connack: () => ({ sessionPresent: other.got("connect").length > 1 }),
  });
  await connectBridge(api, "change", { to: other.url, in: ["old/#"] });
  await api.do("PATCH /consumers/change", { paused: true });
  await until(() => other.openConnections === 0);
  await api.do("PATCH /consumers/change", { paused: false });
  await api.shows("change", CONNECTED);
  await api.do("PATCH /consumers/change", { username: "bo", prefix: "site/", in: ["new/#"] });
  await until(() => other.got("subscribe").at(-1)?.subscriptions[0]?.topic === "site/new/#");
  expect(other.got("connect").at(-1)?.username).toBe("bo");
  // Without the UNSUBSCRIBE, the persistent session would queue the old topics forever.
  await eventually(() =>
    expect(other.got("unsubscribe").flatMap((it) => it.unsubscriptions)).toEqual(["old/#"]),
  );
  const near = await sideAt(`mqtt://127.0.0.1:${node.mqttPort}`, "new/#");
  other.publish(1, "site/new/a", "in");
  await api.publish("change/a", "out");
  await near.hears("new/a in");
  await eventually(() => expect(other.got("publish")).toMatchObject([{ topic: "site/change/a" }]));
  await api.do("DELETE /consumers/change");
  await until(() => other.openConnections === 0);
});

it("when the first address resets the connection, the bridge uses its fallback", async () => {
  const broken = await serve(createServer((socket) => socket.resetAndDestroy()));
  const other = await PlayedBroker.start();
  await connectBridge(api, "fallback", { to: `mqtt://${broken}`, fallbacks: [other.url] });
  await api.publish("fallback/a", "1");
  await api.shows("fallback", { done: 1 });
  expect(other.payloads).toEqual(["1"]);
});

it("when the remote broker disconnects on every message, the bridge keeps retrying and creates no dead letters", async () => {
  let isFull = true;
  const other = await PlayedBroker.start({ answer: () => (isFull ? "hang up" : 0) });
  await connectBridge(api, "full", { to: other.url, maxAttempts: 1 });
  await api.publishMany("full/a", 3);
  await eventually(() => expect(other.payloads.length).toBeGreaterThanOrEqual(3));
  isFull = false;
  await api.ask("PATCH /consumers/full", { paused: false });
  await api.shows("full", { done: 3, dead: 0, lag: 0 });
  expect(other.payloads.slice(-3)).toEqual(["0", "1", "2"]);
});

it("a CONNACK with a duplicate property fails the connection without crashing the node", async () => {
  const connack = Buffer.from("200900000613001e13001e", "hex");
  const to = `mqtt://${await serve(createServer((socket) => socket.once("data", () => socket.write(connack))))}`;
  expect(await failureOf(api, "malformed", { to, protocol: "5.0" })).toMatch(/cannot connect/);
});
