/** Tests which connection's `info` a presence shows when connections with different `info` come and go. */
import { beforeEach, expect, it, onTestFinished } from "vitest";
import {
  type ClientOptions,
  Jangada,
  type Presence,
  type SubscribeOptions,
} from "../../../clients/js/src/index.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { GrownCluster } from "../cluster/grown-cluster.ts";
import { Admin } from "./closed-node.ts";
import { read } from "./reading.ts";

const TOPIC = "online/ana";
const WAIT = { timeout: 10_000 };

type Close = () => unknown;

let node: TestNode;
let client: Jangada;
beforeEach(async () => {
  node = await autoClose(startTestNode());
  client = connect(node.url);
});

function connect(url: string, options: ClientOptions = {}): Jangada {
  const connected = new Jangada(url, options);
  onTestFinished(() => connected.close());
  return connected;
}

async function subscribe(info?: string, by: Jangada = client, more: SubscribeOptions = {}): Promise<Close> {
  const leaving = new AbortController();
  void read(await by.subscribe("news", { presence: TOPIC, info, signal: leaving.signal, ...more }));
  return () => leaving.abort();
}

const OPENERS: Readonly<Record<string, (info: string) => Promise<Close>>> = {
  "subscribe()": subscribe,
  "presences()": async (info) => {
    const leaving = new AbortController();
    void read(await client.presences("online/+", { presence: TOPIC, info, signal: leaving.signal }));
    return () => leaving.abort();
  },
  "a plain event stream": async (info) => {
    const stream = await autoClose(StreamClient.open(`${node.url}/stream?presence=${TOPIC}&info=${info}`));
    return () => stream.close();
  },
  MQTT: async (info) => {
    const userProperties = { "jangada-presence": TOPIC, "jangada-info": info };
    const device = await connectMqttJs(node.mqttPort, { properties: { userProperties } });
    return () => device.endAsync();
  },
};

async function entry(reader: Jangada = client): Promise<Presence | undefined> {
  for await (const [first] of reader.presences(TOPIC)) return first;
  return undefined;
}

function expectInfo(info: string, reader: Jangada = client): Promise<void> {
  return expect.poll(async () => (await entry(reader))?.info, WAIT).toBe(info);
}

/** Returns the `info` of all the topic's messages, after the node has had its turn to replace the last one. */
async function settledInfos(): Promise<unknown[]> {
  // The node checks all connections together, so it has checked the topic once it has corrected another.
  const other = { presence: "other" };
  (await subscribe("before", client, other))();
  await subscribe("after", client, other);
  await expect.poll(async () => (await client.retained("other"))?.text(), WAIT).toContain("after");
  return (await read(client.history(TOPIC))).map((message) => JSON.parse(message.text()).info);
}

it.each(Object.entries(OPENERS))(
  "a presence that %s closes and reopens shows the new info, and keeps its since",
  async (_, open) => {
    const close = await open("reading");
    await expectInfo("reading");
    const first = await entry();
    await close();
    const closeSecond = await open("typing");
    await expectInfo("typing");
    expect(await entry()).toEqual({ ...first, info: "typing" });
    await closeSecond();
    await open("reading");
    await expectInfo("reading");
  },
);

it("a presence keeps the first info while a connection has it, and then shows that of the oldest connection", async () => {
  const close = await subscribe("first", client, { grace: 0 });
  await subscribe();
  await subscribe("second");
  await subscribe("third");
  const closeTwin = await subscribe("first", client, { grace: 0 });
  close();
  expect(await settledInfos()).toEqual(["first"]);
  closeTwin();
  await expectInfo("second");
});

it("a reconnect with the same info, or without any, publishes nothing", async () => {
  (await subscribe("first"))();
  (await subscribe("first"))();
  await subscribe();
  expect(await settledInfos()).toEqual(["first"]);
});

it("a patched status survives a reconnect, even if the info was replaced before", async () => {
  (await subscribe("first"))();
  const close = await subscribe("second");
  await expectInfo("second");
  await client.patch(TOPIC, { info: "away" });
  close();
  await subscribe("second");
  expect(await settledInfos()).toEqual(["first", "second", "away"]);
});

it.each([[["read", "write"]], [["write"]]])(
  "the new info of a user with the rights %j is published as that user",
  async (rights) => {
    const admin = await Admin.close(node.url);
    const account = await admin.addUser("ana", "news");
    await admin.grant("ana", "online/%u", rights);
    const ana = connect(node.url, account);
    const reader = connect(node.url, admin.account);
    (await subscribe("reading", ana))();
    await subscribe("typing", ana);
    await expectInfo("typing", reader);
    expect(await entry(reader)).toEqual({
      topic: TOPIC,
      user: "ana",
      since: expect.any(Date),
      info: "typing",
    });
  },
);

it("a presence shows the new info if the new connection goes to another node before the old one closes", async () => {
  const cluster = new GrownCluster();
  const first = connect((await cluster.start(1)).url);
  const second = connect((await cluster.start(2)).url);
  const close = await eventually(() => subscribe("reading", first));
  await expectInfo("reading", second);
  await subscribe("typing", second);
  close();
  await expect.poll(async () => (await entry(first))?.info, { timeout: 20_000 }).toBe("typing");
}, 40_000);
