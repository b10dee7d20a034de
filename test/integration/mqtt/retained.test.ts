/** Tests retained messages (MQTT 3.1.1, 3.3.1.3), byte for byte. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { bytes, publishPacket, RawClient, subscribePacket } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

const RETAIN = 1;

let server: TestServer;
let client: RawClient;
let publisher: RawClient;
beforeEach(async () => {
  server = await startMqtt();
  client = await RawClient.connected(server.port, "subscriber");
  publisher = await RawClient.connected(server.port, "publisher");
});
afterEach(() => server.close());

async function retain(topic: string, payload: string): Promise<void> {
  await publisher.publish(topic, payload, 1, RETAIN);
}

it("retained messages follow SUBACK, oldest first, with RETAIN set (MQTT-3.3.1-6, 3.3.1-8)", async () => {
  await retain("b", "1");
  await retain("a", "2");
  client.send(subscribePacket(1, 1, "#"));
  await client.expect("90 03 00 01 01  33 06 00 01 'b' 00 01 '1'  33 06 00 01 'a' 00 02 '2'");
});

it("a retained message is sent at the lower of its own QoS and the subscription's", async () => {
  await retain("a", "1");
  client.send(subscribePacket(1, 0, "a"));
  await client.expect("90 03 00 01 00  31 04 00 01 'a' '1'");
  publisher.send(publishPacket("b", "0", 0, RETAIN));
  await publisher.expectNothing();
  client.send(subscribePacket(2, 1, "b"));
  await client.expect("90 03 00 02 01");
  expect((await client.takePacket()).toString("hex")).toBe("31040001" + "6230");
});

it("a retained message is sent again on a repeated SUBSCRIBE (MQTT-3.8.4-3)", async () => {
  await retain("a", "1");
  for (const id of [1, 2]) {
    client.send(subscribePacket(id, 0, "a"));
    await client.expect(`90 03 00 0${id} 00  31 04 00 01 'a' '1'`);
  }
});

it("a SUBSCRIBE gets only the retained messages of its own filters", async () => {
  await retain("a", "1");
  await retain("b", "2");
  client.send(subscribePacket(1, 0, "a"));
  await client.expect("90 03 00 01 00  31 04 00 01 'a' '1'");
  client.send(subscribePacket(2, 0, "b"));
  await client.expect("90 03 00 02 00  31 04 00 01 'b' '2'");
});

it("a retained message is replaced by the next one, and deleted by an empty one, which is also delivered (MQTT-3.3.1-10)", async () => {
  await retain("a", "1");
  await retain("a", "2");
  client.send(subscribePacket(1, 0, "a"));
  await client.expect("90 03 00 01 00  31 04 00 01 'a' '2'");
  await retain("a", "");
  await client.expect("30 03 00 01 'a'");
  client.send(subscribePacket(2, 0, "a"));
  await client.expect("90 03 00 02 00");
  await client.expectNothing();
});

it("a message without RETAIN does not change the retained one (MQTT-3.3.1-12)", async () => {
  await retain("a", "kept");
  await publisher.publish("a", "passing", 2);
  client.send(subscribePacket(1, 0, "a"));
  await client.expect("90 03 00 01 00  31 07 00 01 'a' 'kept'");
});

describe("the lookup of retained messages", () => {
  it("runs only once for SUBSCRIBEs that arrive together", async () => {
    await retain("a", "1");
    const looked = vi.spyOn(server.broker.messages, "retained");
    const rounds = 5_000;
    client.send(
      Buffer.concat([...Array.from({ length: rounds }, () => subscribePacket(1, 0, "#")), bytes("c0 00")]),
    );
    const count = { suback: 0, retained: 0 };
    for (let first = 0; first !== 0xd0;) {
      first = (await client.takePacket())[0] ?? 0;
      if (first === 0x90) count.suback += 1;
      if (first === 0x31) count.retained += 1;
    }
    // The last retained message may arrive after PINGRESP.
    expect(count.suback).toBe(rounds);
    expect(count.retained).toBeLessThan(10);
    // The server looks up retained messages once per chunk of input and once per message sent, not once per SUBSCRIBE.
    expect(looked.mock.calls.length).toBeLessThan(20);
  });

  it("is queued when it is slow, and its results still come after SUBACK and before live messages", async () => {
    await retain("a", "kept");
    const clock = new ManualClock();
    const slow = await startMqtt({ clock, broker: server.broker });
    const clients = await Promise.all(["x", "y"].map((id) => RawClient.connected(slow.port, id)));
    const look = server.broker.messages.retained.bind(server.broker.messages);
    vi.spyOn(server.broker.messages, "retained").mockImplementation((filters) => {
      clock.spend(50);
      return look(filters);
    });
    for (const one of clients) one.send(Buffer.concat([subscribePacket(1, 0, "+"), bytes("c0 00")]));
    await Promise.all(clients.map((one) => one.expect("90 03 00 01 00 d0 00")));
    await publisher.publish("a", "live");
    await until(() => {
      clock.turn();
      return clients.every((one) => one.receivedBytes > 9);
    });
    for (const one of clients) {
      await one.expect("31 07 00 01 'a' 'kept' 30 07 00 01 'a' 'live'");
    }
    await slow.close();
  });
});

describe("with more retained messages than fit into the in-flight window", () => {
  const topics = Array.from(
    { length: 2 * limits.inflightMax + 100 },
    (_, i) => `r/${String(i).padStart(5, "0")}`,
  );
  beforeEach(async () => {
    publisher.send(Buffer.concat(topics.map((topic) => publishPacket(topic, "x", 0, RETAIN))));
    publisher.send(Buffer.concat(topics.map((topic) => publishPacket(topic, "x", 1, RETAIN))));
    await publisher.take(4 * topics.length);
    client.send(subscribePacket(9, 1, "r/#"));
    await client.expect("90 03 00 09 01");
  });

  async function takeAndAcknowledge(count: number): Promise<string[]> {
    const taken: string[] = [];
    for (let i = 0; i < count; i += 1) {
      const received = await client.takePacket();
      const topicEnd = 4 + received.readUInt16BE(2);
      taken.push(`${(received[0] ?? 0) & 1} ${received.subarray(4, topicEnd).toString()}`);
      client.send(Buffer.from([0x40, 2, received[topicEnd] ?? 0, received[topicEnd + 1] ?? 0]));
    }
    return taken;
  }

  it("the rest wait for acknowledgements, and live messages come after them", async () => {
    await publisher.publish("r/live", "y");
    await until(() => client.receivedBytes === 14 * limits.inflightMax);
    await client.take(0);
    const taken = await takeAndAcknowledge(topics.length + 1);
    expect(taken).toEqual([...topics.map((topic) => `1 ${topic}`), "0 r/live"]);
    await client.expectNothing();
  });

  it("one that is deleted or replaced meanwhile is skipped, and the change arrives live", async () => {
    const last = topics.at(-1) ?? "";
    const beforeLast = topics.at(-2) ?? "";
    await retain(last, "");
    await retain(beforeLast, "new");
    const taken = await takeAndAcknowledge(topics.length);
    expect(taken.slice(0, -2)).toEqual(topics.slice(0, -2).map((topic) => `1 ${topic}`));
    expect(taken.slice(-2)).toEqual([`0 ${last}`, `0 ${beforeLast}`]);
    await client.expectNothing();
  });

  it("the rest are not sent after UNSUBSCRIBE", async () => {
    client.send("a2 07 00 0a 00 03 'r/#'");
    await until(() => client.receivedBytes === 14 * limits.inflightMax + 4);
    await client.take(14 * limits.inflightMax);
    await client.expect("b0 02 00 0a");
    client.send(Buffer.concat(topics.slice(0, 100).map((_, i) => Buffer.from([0x40, 2, 0, i + 1]))));
    await client.expectNothing();
  });
});
