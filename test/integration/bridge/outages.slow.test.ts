/** Tests what each side of a bridge receives after an outage, and bridges to brokers that behave in unusual ways. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { proxyTo } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { Api } from "../consumers/api.ts";
import { PlayedBroker, startJangada, startMosquitto } from "./brokers.ts";
import { CONNECTED, connectBridge, sideAt } from "./support.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

const here = (filter: string) => sideAt(`mqtt://127.0.0.1:${node.mqttPort}`, filter);

/** Starts a TCP proxy to a broker, which the test can cut. */
const lineTo = (url: string) => proxyTo(new URL(url).host);
const urlOf = ({ authority }: TcpProxy) => `mqtt://${authority}`;

async function outage(name: string, line: TcpProxy, during: () => Promise<unknown>) {
  line.set("closed");
  await api.shows(name, { state: "down" });
  await during();
  line.set("open");
  await api.do(`PATCH /consumers/${name}`, { paused: false });
  await api.shows(name, CONNECTED);
}

it("after an outage, the bridge delivers a remote retained value that changed, and does not repeat unchanged ones", async (context) => {
  const url = `mqtt://${await startMosquitto(context)}`;
  const [line, far, near] = [await lineTo(url), await sideAt(url, "door/#"), await here("door/#")];
  await connectBridge(api, "door", { to: urlOf(line), filters: [], in: ["door/#"], protocol: "5.0" });
  for (const state of ["door/a closed", "door/b closed"]) await far.say(state, { retain: true });
  await near.hears("door/a closed", "door/b closed");
  await outage("door", line, async () => {
    await far.say("door/a open", { qos: 0, retain: true });
    await far.say("door/c queued", { retain: true });
  });
  await far.say("door/end .");
  await near.hears("door/a closed", "door/b closed", "door/c queued", "door/a open", "door/end .");
});

it("messages from a remote shared subscription arrive under their original topics", async (context) => {
  const to = `mqtt://${await startMosquitto(context)}`;
  const [far, near] = [await sideAt(to, "none"), await here("jobs/#")];
  const mappings = [{ pattern: "jobs/#", direction: "in", prefix: "$share/g/" }];
  await connectBridge(api, "share", { to, filters: [], mappings });
  await far.say("jobs/a 1");
  await near.hears("jobs/a 1");
});

it("remote topics that start with $aws/ cross the bridge when they are mapped to a local prefix", async () => {
  const other = await PlayedBroker.start();
  const mappings = [{ pattern: "#", direction: "both", localPrefix: "aws/", prefix: "$aws/" }];
  await connectBridge(api, "shadow", { to: other.url, filters: [], mappings });
  const near = await here("aws/#");
  await near.say("aws/get ?");
  other.publish(1, "$aws/get/accepted", "!");
  await near.hears("aws/get ?", "aws/get/accepted !");
  await eventually(() => expect(other.got("publish")).toMatchObject([{ topic: "$aws/get" }]));
});

it.for([
  ["clean", { cleanSession: true }],
  ["drop", { mappings: [{ pattern: "drop/#", direction: "both", outage: "drop" }], filters: [], in: [] }],
] as const)(
  "a bridge with the %s setting drops messages from an outage, but still sends the last retained value",
  async ([name, settings], context) => {
    const url = `mqtt://${await startMosquitto(context)}`;
    const [line, far, near] = [
      await lineTo(url),
      await sideAt(url, `${name}/out/#`),
      await here(`${name}/in/#`),
    ];
    await connectBridge(api, name, { to: urlOf(line), in: [`${name}/in/#`], ...settings });
    await outage(name, line, async () => {
      await far.say(`${name}/in/a stale`);
      await near.say(`${name}/out/a stale`);
      for (const value of [1, 2]) await near.say(`${name}/out/state ${value}`, { retain: true });
    });
    await far.say(`${name}/in/a fresh`);
    await near.say(`${name}/out/a fresh`);
    await far.hears(`${name}/out/state 2`, `${name}/out/a fresh`);
    await near.hears(`${name}/in/a fresh`);
    await api.shows(name, { lag: 0, lastError: { message: expect.stringMatching(/dropped.*: 2$/) } });
  },
);

it("a topic mapping with `outage: keep` queues outgoing messages during an outage, even if the bridge uses a clean session", async (context) => {
  const url = `mqtt://${await startMosquitto(context)}`;
  const [line, far] = [await lineTo(url), await sideAt(url, "mixed/#")];
  const mappings = [{ pattern: "mixed/kept", direction: "out", outage: "keep" }];
  await connectBridge(api, "mixed", { to: urlOf(line), cleanSession: true, mappings });
  await outage("mixed", line, async () => {
    for (const topic of ["mixed/other", "mixed/kept"]) await api.publish(topic, "1");
  });
  await far.hears("mixed/kept 1");
});

it.for([
  ["some", ["some/a"], []],
  ["all", ["all/a", "all/b"], ["all/a 1", "all/b 1"]],
] as const)(
  "when the remote broker loses %s of the retained messages that it sent, the bridge sends them back only after a total loss",
  async ([name, missing, restored], context) => {
    const url = `mqtt://${await startMosquitto(context)}`;
    const [line, far, near] = [await lineTo(url), await sideAt(url, `${name}/#`), await here(`${name}/#`)];
    await connectBridge(api, name, { to: urlOf(line), in: [`${name}/#`], cleanSession: true });
    const values = [`${name}/a 1`, `${name}/b 1`];
    for (const value of values) await far.say(value, { retain: true });
    await near.hears(...values);
    // Retained messages are resent oldest first, so this one comes last.
    const own = `${name}/own 1`;
    await near.say(own, { retain: true });
    await far.hears(...values, own);
    await api.shows(name, { lag: 0 });
    await outage(name, line, async () => {
      for (const topic of [...missing, `${name}/own`]) await far.say(`${topic} `, { retain: true });
    });
    await eventually(() => expect(far.heard.slice(4 + missing.length)).toEqual([...restored, own]));
  },
);

it("with outgoingRetain off, a message reaches a broker that disconnects on the retain flag", async () => {
  const other = await PlayedBroker.start({ answer: ({ retain }) => (retain ? "hang up" : 0) });
  await connectBridge(api, "plain", { to: other.url, protocol: "3.1.1", outgoingRetain: false });
  await (await here("none")).say("plain/a 1", { retain: true });
  await api.shows("plain", { done: 1, dead: 0 });
  expect([other.payloads, other.got("connect").length]).toEqual([["1"], 1]);
});

it.for([
  ["health/site", { notificationTopic: "health/site" }],
  ["$SYS/broker/connection/site-7/state", {}],
] as const)(
  "the bridge's status topic %s shows 1 while it is connected and 0 otherwise, on both brokers",
  async ([topic, settings], context) => {
    const url = `mqtt://${await startMosquitto(context)}`;
    const [line, far, near] = [await lineTo(url), await sideAt(url, topic), await here(topic)];
    const name = `notify${topic.length}`;
    const both = (state: number) =>
      eventually(() =>
        expect([far.heard.at(-1), near.heard.at(-1)]).toEqual(Array(2).fill(`${topic} ${state}`)),
      );
    await connectBridge(api, name, {
      to: urlOf(line),
      clientId: "site-7",
      notifications: "both",
      ...settings,
    });
    await both(1);
    await outage(name, line, () => both(0));
    await both(1);
    await api.do(`DELETE /consumers/${name}`);
    await both(0);
    expect([...far.packets, ...near.packets].every(({ retain }) => retain)).toBe(true);
  },
);

it("without round robin, the bridge returns to the first address when it recovers", async () => {
  const [first, spare] = [await PlayedBroker.start(), await PlayedBroker.start()];
  const line = await lineTo(first.url);
  line.set("closed");
  await connectBridge(api, "home", { to: urlOf(line), fallbacks: [spare.url], roundRobin: false });
  line.set("open");
  await eventually(() => expect(spare.openConnections).toBe(0));
  await api.publish("home/a", "1");
  await api.shows("home", { done: 1 });
  expect([first.payloads, spare.payloads]).toEqual([["1"], []]);
});

it("the bridge slows down for a broker that discards more than 100 messages a second, and loses none", async () => {
  const taken: number[] = [];
  let second = { beganMs: 0, count: 0 };
  const other = await PlayedBroker.start({
    answer: ({ payload }) => {
      if (performance.now() - second.beganMs >= 1_000) second = { beganMs: performance.now(), count: 0 };
      if (++second.count > 100) return "wait";
      taken.push(Number(payload));
      return 0;
    },
  });
  await connectBridge(api, "throttled", { to: other.url, ackWaitSeconds: 600 });
  await api.publishMany("throttled/a", 250);
  await api.shows("throttled", {
    done: 250,
    dead: 0,
    lastError: { message: expect.stringMatching(/--max-rate/) },
  });
  expect(taken.slice(-100)).toEqual(Array.from({ length: 100 }, (_, n) => 150 + n));
  expect(new Set(taken).size).toBe(250);
});

it("the bridge does not exceed maxRate", async () => {
  const other = await PlayedBroker.start();
  await connectBridge(api, "paced", { to: other.url, maxRate: 50 });
  const beganMs = performance.now();
  await api.publishMany("paced/a", 51);
  await until(() => other.payloads.length === 51);
  expect(performance.now() - beganMs).toBeGreaterThan(980);
});

it("the bridge reports when the remote broker has lost its session", async () => {
  const other = await PlayedBroker.start();
  await connectBridge(api, "gone", { to: other.url, in: ["gone/#"] });
  expect((await api.show("gone")).lastError).toBeNull();
  other.hangUp();
  await api.shows("gone", {
    ...CONNECTED,
    lastError: { message: expect.stringMatching(/no longer had.*session/) },
  });
});

it("a message is stored once even if the remote broker ignores No Local", async () => {
  const other: PlayedBroker = await PlayedBroker.start({
    answer: ({ topic, payload, messageId = 0, retain }) => {
      other.publish(messageId, topic, payload, { retain });
      return 0;
    },
  });
  await connectBridge(api, "echo", { to: other.url, in: ["echo/#"] });
  const near = await here("echo/#");
  await near.say("echo/a 1");
  await near.say("echo/a 2", { retain: true });
  await api.shows("echo", { done: 2 });
  other.publish(99, "echo/a", "theirs");
  await near.hears("echo/a 1", "echo/a 2", "echo/a theirs");
});

it("an empty user property of an incoming message is kept, even if another property has the same name", async () => {
  const other = await PlayedBroker.start();
  await connectBridge(api, "pairs", { to: other.url, in: ["pairs/#"] });
  other.publish(1, "pairs/a", "", { properties: { userProperties: { e: ["", "2"] } } });
  await api.shows("pairs", { received: 1 });
  expect(await api.text("/topic/messages?topic=pairs/a")).toContain('[["e",""],["e","2"]]');
});

it("retained messages are resent only when the remote broker has lost the session", async () => {
  const other: PlayedBroker = await PlayedBroker.start({
    connack: () => ({ sessionPresent: other.got("connect").length === 2 }),
  });
  await connectBridge(api, "lost", { to: other.url });
  const near = await here("none");
  await near.say("lost/state on", { retain: true });
  await api.shows("lost", { done: 1 });
  other.hangUp();
  await until(() => other.got("connect").length === 2);
  await near.say("lost/event ping");
  await api.shows("lost", { done: 2 });
  other.hangUp();
  await eventually(() => expect(other.payloads).toEqual(["on", "ping", "on"]));
  expect(other.got("publish").at(-1)?.retain).toBe(true);
});

it.for([
  ["Jangada", "5.0"],
  ["mosquitto", "5.0"],
  ["mosquitto", "3.1.1"],
] as const)(
  "a message that %s queued during an outage is not mistaken for the reply to a new request (MQTT %s)",
  async ([other, protocol], context) => {
    const to = other === "Jangada" ? await startJangada() : `mqtt://${await startMosquitto(context)}`;
    const name = `plug-${other}-${protocol}`;
    const line = await lineTo(to);
    const plug = await sideAt(to, `${name}/set`);
    const near = await here(`${name}/#`);
    await connectBridge(api, name, {
      to: urlOf(line),
      protocol,
      filters: [`${name}/set`],
      in: [`${name}/state/#`],
    });
    let asked: Promise<Response> | undefined;
    await outage(name, line, async () => {
      // Queue 50 messages, which is more than a broker sends at once over MQTT 3.1.1.
      for (let left = 50; left > 0; left -= 1) await plug.say(`${name}/state/queued OFF`);
      await plug.say(`${name}/state/retained OFF`, { qos: 0, retain: true });
      const url = `${node.url}/topic/requests?topic=${name}/set&reply=${name}/state/+&timeout=240`;
      asked = fetch(url, { method: "POST", body: "ON" });
      await near.hears(`${name}/set ON`);
    });
    await plug.hears(`${name}/set ON`);
    await until(() => near.heard.length === 52);
    expect(near.packets.at(-1)?.properties?.userProperties).toMatchObject({ "jangada-backlog": "true" });
    // A message that closely follows the backlog may still be marked `jangada-backlog`, so publish until one arrives without that mark.
    await eventually(async () => {
      await plug.say(`${name}/state/now ON`);
      expect(near.packets.at(-1)?.properties?.userProperties).toBeUndefined();
    });
    expect(await (await asked)?.text()).toBe("ON");
  },
);
