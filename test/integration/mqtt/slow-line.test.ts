/** Clients whose line takes little at a time: answers come soon, and messages that they do not want any more stay away. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { TcpProxy } from "../../../load/lib/tcp-proxy.js";
import { until } from "../../support/until.js";
import { packet, publishPacket, RawClient, subscribePacket, text } from "./support/raw-client.js";
import { startMqtt, type TestServer } from "./support/server.js";

const KIB = 1024;
/** An answer never waits behind more. It is a quarter of that, unless the machine is so busy that the client counts as silent. */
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

/** CONNECT of 3.1.1. */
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

/** Topics of the next PUBLISH packets up to one of `last`, each acknowledged as it comes; other packets are passed over. */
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

it("a client that comes back to many messages has its answers behind a few of them", async () => {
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
  // The server has sent all that it will when nothing comes between two answers.
  for (let before = 0, now = 4; before < 100 || now > before + PINGRESP.length; ) {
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
  ["that is kept", false],
  ["that is not kept", true],
])("a session %s, at QoS 1", (_, isClean) => {
  it("is served by its new filter, and by the one that it took out no more", async () => {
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

it("at QoS 0 as well, beyond what the system has taken", async () => {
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
