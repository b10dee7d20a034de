/** Tests inbound PUBLISH and its PUBACK (MQTT 3.1.1, 3.3 and 3.4). */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { until } from "../../support/until.ts";
import { publishPacket, RawClient } from "./support/raw-client.ts";
import { countLetters, startMqtt, type TestServer } from "./support/server.ts";

/** A broker that lets the test choose the result of each publish, and when it arrives. */
class UndecidedBroker extends FakeBroker {
  readonly waiting: ((result: CommandResult) => void)[] = [];

  override submit(command: Command, done: (result: CommandResult) => void): void {
    if (command.kind === "publish") this.waiting.push(done);
    else super.submit(command, done);
  }
}

const PINGREQ = Buffer.from([0xc0, 0]);
const PUBLISHED: CommandResult = {
  kind: "published",
  topic: "a",
  firstPosition: 1,
  lastPosition: 1,
  firstOffset: 0,
  lastOffset: 0,
  count: 1,
  timestampMs: 1,
  replayed: false,
};

let server: TestServer;
let client: RawClient;
beforeEach(async () => {
  server = await startMqtt();
  client = await RawClient.connected(server.port, "publisher");
});
afterEach(() => {
  server.broker.refusal = null;
  return server.close();
});

function published(): { topic: string; payload: string; qos: number; retain: boolean }[] {
  return server.broker.store.messages.map(({ topic, payload, qos, retain }) => ({
    topic: topic.name,
    payload: Buffer.from(payload).toString(),
    qos,
    retain,
  }));
}

describe("a QoS 1 publish", () => {
  it("is acknowledged once it is committed, not before", async () => {
    const commit = server.broker.holdCommits();
    client.send("32 09 00 03 'a/b' 00 0a 'hi'");
    await until(() => server.broker.publishes.length === 1);
    await client.expectNothing();
    commit();
    await client.expect("40 02 00 0a");
    expect(published()).toEqual([{ topic: "a/b", payload: "hi", qos: 1, retain: false }]);
  });

  it("is acknowledged in the order of the PUBLISHes (MQTT-4.6.0-2)", async () => {
    const ids = [5, 3, 65_535, 1, 256];
    client.send(Buffer.concat(ids.map((id) => publishPacket(`t${id}`, "x", id))));
    for (const id of ids) await client.expect(Buffer.from([0x40, 2, id >> 8, id & 255]));
    expect(published().map(({ topic }) => topic)).toEqual(ids.map((id) => `t${id}`));
  });

  it("with DUP set is acknowledged like any other", async () => {
    client.send("3a 06 00 01 'a' 00 01 'x'");
    await client.expect("40 02 00 01");
  });

  it("and a QoS 0 one are both counted in the message and byte metrics", async () => {
    client.send(Buffer.concat([publishPacket("a", "12345", 1), publishPacket("a", "678")]));
    await client.expect("40 02 00 01");
    await until(() => server.metrics.of("messagesIn") === 2);
    expect(server.metrics.of("bytesIn")).toBe(8);
  });

  it.each(["disk_full", "retention_full", "no_leader", "outcome_unknown", "not_ready"] as const)(
    "that fails with %s ends the connection without PUBACK, so that the client sends it again",
    async (code) => {
      server.broker.refusal = code;
      client.send(publishPacket("a", "x", 1));
      await client.expectClosed();
      expect(server.metrics.of(`refused ${code}`)).toBe(1);
    },
  );

  it("that follows one refused with retention_full gets a PUBACK only if it is for a different topic", async () => {
    const broker = new UndecidedBroker();
    const undecided = await startMqtt({ broker });
    const other = await RawClient.connected(undecided.port, "publisher");
    other.send(Buffer.concat(["a", "a", "b"].map((topic, at) => publishPacket(topic, "x", at + 1))));
    await until(() => broker.waiting.length === 3);
    for (const [at, settle] of broker.waiting.entries())
      settle(at === 0 ? { kind: "failed", code: "retention_full" } : PUBLISHED);
    await other.expect("40 02 00 03");
    await other.expectClosed();
    await undecided.close();
  });

  it("that follows one with an unknown outcome gets no PUBACK, so that the client resends both", async () => {
    const broker = new UndecidedBroker();
    const undecided = await startMqtt({ broker });
    const other = await RawClient.connected(undecided.port, "publisher");
    other.send(Buffer.concat([publishPacket("a", "x", 1), publishPacket("a", "y", 2)]));
    await until(() => broker.waiting.length === 2);
    const [first, second] = broker.waiting;
    first?.({ kind: "failed", code: "outcome_unknown" });
    second?.(PUBLISHED);
    await other.expectClosed();
    expect(undecided.metrics.of("refused outcome_unknown")).toBe(1);
    await undecided.close();
  });

  it("that was committed is acknowledged although the next one fails and closes the connection", async () => {
    const broker = new UndecidedBroker();
    const undecided = await startMqtt({ broker });
    const other = await RawClient.connected(undecided.port, "publisher");
    other.send(Buffer.concat([publishPacket("a", "x", 1), publishPacket("a", "y", 2)]));
    await until(() => broker.waiting.length === 2);
    const [first, second] = broker.waiting;
    first?.(PUBLISHED);
    second?.({ kind: "failed", code: "no_leader" });
    await other.expect("40 02 00 01");
    await other.expectClosed();
    await undecided.close();
  });

  it("that awaits its commit is acknowledged before an overloaded node closes the connection", async () => {
    const commit = server.broker.holdCommits();
    client.send(publishPacket("a", "x", 1));
    await until(() => server.broker.publishes.length === 1);
    server.broker.refusal = "overloaded";
    client.send(Buffer.concat([publishPacket("a", "y", 2), PINGREQ]));
    await client.expect("d0 00");
    // The queue has capacity again, but a later message must not overtake the rejected one.
    server.broker.refusal = null;
    client.send(Buffer.concat([publishPacket("a", "z", 3), PINGREQ]));
    await client.expect("d0 00");
    commit();
    await client.expect("40 02 00 01");
    await client.expectClosed();
    expect(published().map(({ payload }) => payload)).toEqual(["x"]);
  });

  it("that awaits its commit does not keep the client on a node without a leader", async () => {
    const commit = server.broker.holdCommits();
    client.send(publishPacket("a", "x", 1));
    await until(() => server.broker.publishes.length === 1);
    server.broker.refusal = "no_leader";
    client.send(publishPacket("a", "y", 2));
    await client.expectClosed();
    commit();
  });
});

describe("a QoS 0 publish", () => {
  it("is stored without an acknowledgement", async () => {
    client.send("30 07 00 03 'a/b' 'hi'");
    await client.expectNothing();
    await until(() => published().length === 1);
    expect(published()).toEqual([{ topic: "a/b", payload: "hi", qos: 0, retain: false }]);
  });

  it("that the node refuses is dropped and counted, and the connection stays open", async () => {
    server.broker.refusal = "overloaded";
    client.send(publishPacket("a", "x"));
    await client.expectNothing();
    expect(server.metrics.of("dropped overloaded")).toBe(1);
  });
});

describe("payload sizes", () => {
  it("a payload that spans many chunks is stored byte for byte", async () => {
    const payload = Buffer.from(Array.from({ length: 700_000 }, (_, i) => (i * 31) % 256));
    client.send(publishPacket("big", payload, 1));
    await client.expect("40 02 00 01");
    expect(Buffer.from(server.broker.store.messages[0]!.payload).equals(payload)).toBe(true);
  });

  it("the largest allowed payload is accepted", async () => {
    client.send(publishPacket("a".repeat(limits.topicBytesMax), Buffer.alloc(1024 * 1024), 1));
    await client.expect("40 02 00 01");
  });

  it("an empty payload is accepted", async () => {
    client.send("32 05 00 01 'a' 00 01");
    await client.expect("40 02 00 01");
    expect(published()).toEqual([{ topic: "a", payload: "", qos: 1, retain: false }]);
  });
});

it("with auto-creation off, a publish to an unknown topic becomes a dead letter", async () => {
  const strict = await startMqtt({ autoCreate: false });
  const other = await RawClient.connected(strict.port, "publisher");
  other.send(publishPacket("missing", "x"));
  other.send(publishPacket("missing", "x", 1));
  await other.expect("40 02 00 01");
  expect(countLetters(strict)).toBe(2);
  expect(strict.broker.topics.get("missing")).toBeUndefined();
  await strict.close();
});
