/**
 * Tests clients that identify themselves as bridges, as mosquitto does, by setting the highest bit of the MQTT 3.1.1
 * protocol level. Such a client does not get its own messages back. It gets other messages with their original retain
 * flag, so that its broker can retain them too.
 */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { publishPacket, RawClient, subscribePacket } from "./support/raw-client.ts";

const RETAIN = 1;
const KEPT_BRIDGE = "10 10 00 04 'MQTT' 84 00 00 3c 00 04 'site'";
const CLEAN_BRIDGE = "10 10 00 04 'MQTT' 84 02 00 3c 00 04 'site'";

let node: TestNode;
let other: RawClient;
beforeEach(async () => {
  node = await startTestNode();
  other = await RawClient.connected(node.mqttPort, "other");
});
afterEach(() => node.close());

async function bridge(connect: string, sessionPresent = 0): Promise<RawClient> {
  const client = await RawClient.open(node.mqttPort);
  client.send(connect);
  await client.expect(Buffer.from([0x20, 2, sessionPresent, 0]));
  return client;
}

async function subscribeToAll(client: RawClient): Promise<void> {
  client.send(subscribePacket(1, 1, "#"));
  await client.expect("90 03 00 01 01");
}

describe.each([
  ["with a clean session", CLEAN_BRIDGE],
  ["with a persistent session", KEPT_BRIDGE],
])("a bridge %s", (_, connect) => {
  it("does not get its own messages back, and gets those of others with the retain flag preserved", async () => {
    const site = await bridge(connect);
    await subscribeToAll(site);
    await site.publish("up", "mine", 9, RETAIN);
    await other.publish("down", "kept", 9, RETAIN);
    await other.publish("down", "passing", 9);
    const [kept, passing] = [await site.takePacket(), await site.takePacket()];
    expect([kept[0], passing[0]]).toEqual([0x33, 0x32]);
    expect([kept, passing].map((packet) => packet.subarray(10).toString())).toEqual(["kept", "passing"]);
    await site.expectNothing();
  });

  it("gets the retained messages of others with SUBSCRIBE, and none of its own", async () => {
    const site = await bridge(connect);
    await site.publish("up", "mine", 9, RETAIN);
    await other.publish("down", "kept", 9, RETAIN);
    await subscribeToAll(site);
    const kept = await site.takePacket();
    expect(kept[0]).toBe(0x33);
    expect(kept.subarray(10).toString()).toBe("kept");
    await site.expectNothing();
  });

  it("may join a shared subscription, to which No Local does not apply (MQTT-3.8.3-4)", async () => {
    const site = await bridge(connect);
    site.send(subscribePacket(1, 0, "$share/sites/#"));
    await site.expect("90 03 00 01 00");
    await other.publish("down", "x", 9, RETAIN);
    await site.expect(publishPacket("down", "x", 0, RETAIN));
  });

  it("may publish its state under $SYS, and does not get it back through #", async () => {
    const site = await bridge(connect);
    await subscribeToAll(site);
    await site.publish("$SYS/broker/connection/site/state", "1", 9, RETAIN);
    await site.expectNothing();
  });
});

it("a bridge's persistent session is still treated as a bridge after a restart, without another SUBSCRIBE", async () => {
  const site = await bridge(KEPT_BRIDGE);
  await subscribeToAll(site);
  site.send("e0 00");
  await site.expectClosed();
  await node.stop();
  node = await startTestNode({ dataDir: node.dataDir });
  const later = await RawClient.connected(node.mqttPort, "other");
  await later.publish("down", "while it was away", 9, RETAIN);
  const back = await bridge(KEPT_BRIDGE, 1);
  expect((await back.takePacket())[0]).toBe(0x33);
  await back.publish("up", "mine", 9, RETAIN);
  await back.expectNothing();
});

it("a client that does not connect as a bridge gets its own messages, with the retain flag cleared (MQTT-3.3.1-9)", async () => {
  await subscribeToAll(other);
  other.send(publishPacket("a", "x", 0, RETAIN));
  await other.expect(publishPacket("a", "x"));
});
