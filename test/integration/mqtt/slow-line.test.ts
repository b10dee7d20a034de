/** Tests clients on slow links: responses do not queue behind a long backlog, and unsubscribed messages are not sent. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { packet, publishPacket, RawClient, subscribePacket, text } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

const KIB = 1024;
/** The most data that may be queued ahead of a response. This is four times the usual amount, to allow for a busy machine. */
const UNDER_WAY_MAX = 64 * KIB;
const MESSAGES = 1_500;
const PINGRESP = Buffer.from("d000", "hex");

let server: TestServer;
let publisher: RawClient;
let proxy: TcpProxy;
beforeEach(async () => {
  server = await startMqtt();
  publisher = await RawClient.connected(server.port, "publisher");
  proxy = await TcpProxy.to(`127.0.0.1:${server.port}`);
});
afterEach(async () => {
  proxy.close();
  await server.close();
});

/** Builds an MQTT 3.1.1 CONNECT. */
function connectPacket(id: string, isClean: boolean): Buffer {
  return packet(0x10, text("MQTT"), Buffer.from([4, isClean ? 2 : 0, 0, 0]), text(id));
}

function unsubscribePacket(id: number, filter: string): Buffer {
  return packet(0xa2, Buffer.from([id >> 8, id & 255]), text(filter));
}

async function publish(topic: string, count: number, bytes: number): Promise<void> {
  const payload = Buffer.alloc(bytes, "x");
  publisher.send(Buffer.concat(Array.from({ length: count }, () => publishPacket(topic, payload, 1))));
  await publisher.take(4 * count);
}

/** Reads and acknowledges PUBLISH packets until one has the topic `last`, and returns their topics. Other packets are skipped. */
async function readTo(client: RawClient, last: string): Promise<string[]> {
  const topics: string[] = [];
  while (topics.at(-1) !== last) {
    const received = await client.takePacket();
    if ((received[0] ?? 0) >> 4 !== 3) continue;
    const at = (received[1] ?? 0) < 128 ? 2 : (received[2] ?? 0) < 128 ? 3 : 4;
    const end = at + 2 + received.readUInt16BE(at);
    topics.push(received.toString("utf8", at + 2, end));
    if (((received[0] ?? 0) & 6) !== 0)
      client.send(Buffer.concat([Buffer.from([0x40, 2]), received.subarray(end, end + 2)]));
  }
  return topics;
}

it("a client that resumes with a large backlog gets its PINGRESP after only a few messages", async () => {
  const first = await RawClient.open(server.port);
  first.send(connectPacket("c", false));
  await first.expect("20 02 00 00");
  first.send(subscribePacket(1, 1, "#"));
  await first.expect("90 03 00 01 01");
  first.drop();
  await until(() => server.mqttServer.clients().length === 1);
  await publish("a", MESSAGES, 272);
  const client = await RawClient.open(proxy.address.port);
  proxy.pause("client");
  client.send(connectPacket("c", false));
  // Ping until two PINGRESPs arrive with nothing between them, which shows that the server has nothing more to send.
  for (let before = 0, now = 4; before < 100 || now > before + PINGRESP.length;) {
    before = now;
    client.send("c0 00");
    await until(() => proxy.queued.length > before && proxy.queued.subarray(-2).equals(PINGRESP));
    now = proxy.queued.length;
  }
  expect(proxy.queued.length).toBeLessThan(UNDER_WAY_MAX);
  proxy.resume();
  await publish("last", 1, 1);
  expect(await readTo(client, "last")).toEqual([...Array(MESSAGES).fill("a"), "last"]);
});

describe.each([
  ["persistent", false],
  ["clean", true],
])("a %s session at QoS 1 on a slow link", (_, isClean) => {
  it("gets messages for its new filter, and not the backlog of the filter that it unsubscribed", async () => {
    const client = await RawClient.open(proxy.address.port);
    client.send(connectPacket("c", isClean));
    await client.expect("20 02 00 00");
    client.send(subscribePacket(1, 1, "#"));
    await client.expect("90 03 00 01 01");
    proxy.pause("client");
    await publish("a", MESSAGES, 272);
    client.send(Buffer.concat([subscribePacket(2, 1, "new"), unsubscribePacket(3, "#")]));
    const view = () =>
      server.mqttServer
        .clients()
        .find(({ id }) => id === "c")
        ?.view();
    await until(() => view()?.subscriptions.join() === "new");
    await publish("new", 1, 1);
    proxy.resume();
    expect((await readTo(client, "new")).length).toBeLessThan(UNDER_WAY_MAX / 272);
  });
});

it("at QoS 0, the backlog of an unsubscribed filter is not sent, except what is already in socket buffers", async () => {
  const client = await RawClient.connected(server.port, "c");
  client.send(subscribePacket(1, 0, "#"));
  await client.expect("90 03 00 01 00");
  client.stall();
  await publish("a", MESSAGES, 16 * KIB);
  const view = () =>
    server.mqttServer
      .clients()
      .find(({ id }) => id === "c")
      ?.view();
  await until(() => view()?.behind === true);
  client.send(Buffer.concat([subscribePacket(2, 0, "new"), unsubscribePacket(3, "#")]));
  await until(() => view()?.subscriptions.join() === "new");
  await publish("new", 1, 1);
  client.read();
  expect((await readTo(client, "new")).length).toBeLessThan(MESSAGES / 2);
});
