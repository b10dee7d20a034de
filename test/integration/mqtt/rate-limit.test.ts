/** Tests what happens to an MQTT client's publishes and connection while its user is over a rate limit. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { AccessChange } from "../../../src/base/access/model.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { Client } from "../../../src/protocols/mqtt/client.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { clientFrame, Opcode } from "../../support/websocket-frames.ts";
import { closeAll, openUpgraded, startServing } from "../../support/websocket-host.ts";
import { binary } from "../../support/websocket-mqtt.ts";
import { change, grant, limit, revoke, user } from "../../unit/access/changes.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { bytes, packet, publishPacket, RawClient, text } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";
import * as v5 from "./support/v5.ts";

type Level = 4 | 5;

/** The number of publishes that a limit of ten per second lets through before it delays any. */
const BURST = 11;
const DISCONNECT = bytes("e0 00");

let clock: ManualClock;
let server: TestServer;
let warnings: unknown[];
let turns: NodeJS.Timeout;

beforeEach(async () => {
  clock = new ManualClock();
  turns = setInterval(() => clock.turn(), 1);
  warnings = [];
  server = await startMqtt({
    clock,
    logger: { ...silentLogger, warn: (facts: unknown) => void warnings.push(facts) },
  });
  await set(
    user("a"),
    grant("a", "read", "#"),
    grant("a", "write", "#"),
    limit("a", { publishesPerSecond: 10 }),
  );
});
afterEach(async () => {
  await server.close();
  await closeAll();
  clearInterval(turns);
});

const set = (...changes: AccessChange[]) => server.broker.perform(change(...changes));
const stored = (): string[] =>
  server.broker.store.messages.map(({ payload }) => Buffer.from(payload).toString());
const readings = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i));
const closed = (id = "dev") => until(() => server.broker.state.sessions.byClientId(id) === undefined);
const dropped = (): number => server.metrics.of("dropped rate_limited");

/** A CONNECT of the limited user, with a will on the topic of its readings. */
function connectPacket(level: Level, id = "dev", keepAlive = 0): Buffer {
  const rest = "00 01 't' 00 04 'will' 00 01 'a' 00 02 'pw'";
  return level === 5
    ? v5.connectPacket(id, { flags: 0xc6, keepAlive, rest: `00 ${rest}` })
    : packet(0x10, text("MQTT"), Buffer.of(4, 0xc6, 0, keepAlive), text(id), bytes(rest));
}

function backlog(level: Level, payloads: readonly string[]): Buffer {
  return Buffer.concat(
    payloads.map((payload) => (level === 5 ? v5.publishPacket : publishPacket)("t", payload)),
  );
}

/** Connects and sends `count` readings at QoS 0. Returns once the server has read them and answered a ping. */
async function upload(level: Level, count: number, id = "dev", keepAlive = 0): Promise<RawClient> {
  const client = await RawClient.open(server.port);
  client.send(Buffer.concat([connectPacket(level, id, keepAlive), backlog(level, readings(count))]));
  await client.expect(level === 5 ? v5.connack(0) : "20 02 00 00");
  await client.expectNothing();
  return client;
}

function takeOverElsewhere(): void {
  const identity = server.broker.state.sessions.byClientId("dev")?.identity;
  const open = {
    kind: "open-session",
    clientId: "dev",
    cleanStart: true,
    expirySeconds: 0,
    will: null,
  } as const;
  server.broker.performElsewhere("2", { ...open, ...(identity && { identity }) });
}

describe.each<Level>([4, 5])(
  "a burst of QoS 0 publishes queued by the rate limit, at protocol level %i",
  (level) => {
    it("followed by DISCONNECT and a reconnect is stored completely, without the will", async () => {
      const client = await upload(level, 200);
      client.send(DISCONNECT);
      clock.advance(2_000);
      await upload(level, 0);
      await expect.poll(stored).toEqual(readings(200));
    });

    it("is stored at DISCONNECT even if it exceeds the limit of in-flight publishes", async () => {
      (await upload(level, 3_000)).send(DISCONNECT);
      await closed();
      expect(stored()).toEqual(readings(3_000));
    });

    it("is stored at the allowed rate while the client stays connected", async () => {
      const client = await upload(level, 600);
      clock.advance(30_000);
      await expect.poll(stored).toEqual(readings(BURST + 300));
      clock.advance(30_000);
      await expect.poll(stored).toEqual(readings(600));
      await client.expectNothing();
    });

    it.each<[string, (client: RawClient) => unknown]>([
      ["a closed socket", (client) => client.drop()],
      ["a reset", (client) => client.dropWhenSent()],
      ["a protocol error", (client) => client.send("c1 00")],
      ["a keep-alive timeout", () => clock.advance(3_001)],
      ["a takeover", () => upload(level, 0)],
      ["a kick", () => server.mqttServer.kick("dev")],
      ["a shutdown", () => server.close()],
    ])("is stored before the will after %s", async (_, end) => {
      await end(await upload(level, 200, "dev", 2));
      await expect.poll(stored).toEqual([...readings(200), "will"]);
    });

    it("is stored when a WebSocket closes after DISCONNECT", async () => {
      const { host } = await startServing({
        serveMqtt: (stream, address) => server.mqttServer.attach(stream, address),
      });
      const socket = await openUpgraded(host);
      socket.send(binary(Buffer.concat([connectPacket(level), backlog(level, readings(200)), DISCONNECT])));
      await socket.send(clientFrame(Opcode.Close)).closed();
      await expect.poll(stored).toEqual(readings(200));
    });
  },
);

describe("after a takeover on another node", () => {
  beforeEach(async () => {
    const client = await upload(5, 0);
    for (const reading of readings(200)) client.send(v5.publishPacket("other", reading));
    await client.expectNothing();
    await expect.poll(stored).toEqual(readings(BURST));
  });

  it("the publishes queued by the rate limit are stored", async () => {
    takeOverElsewhere();
    await expect.poll(stored).toEqual(readings(200).toSpliced(BURST, 0, "will"));
  });

  it("the queued publishes are counted and logged if the cluster rejects them as too late", async () => {
    server.broker.refusal = "session_displaced";
    takeOverElsewhere();
    await expect.poll(() => server.metrics.of("dropped session_displaced")).toBe(200 - BURST);
    expect(stored()).toEqual([...readings(BURST), "will"]);
    expect(warnings).toMatchObject([{ clientId: "dev" }]);
  });
});

it.each<[string, AccessChange]>([
  ["the user is blocked", { op: "set-user", name: "a", blocked: true }],
  ["the grant is revoked", revoke("a", "write", "#")],
])("when %s, the publishes queued by the rate limit are counted as dropped", async (_, revocation) => {
  const client = await upload(5, 200);
  await set(revocation);
  await client.leave();
  await expect.poll(() => server.metrics.of("dropped not_authorized")).toBe(200 - BURST);
  expect(stored()).toEqual(readings(BURST));
});

it("a throttled client subscribes and completes a delivery at QoS 2 without waiting", async () => {
  const client = await upload(5, 200);
  await v5.subscribe(client, "command", 2);
  await server.broker.perform(publishOf("command", "m", {}, { qos: 2 }));
  await client.expect(v5.publishPacket("command", "m", { id: 0x0c, qos: 2 }));
  client.send("50 02 00 0c");
  await client.expect("62 02 00 0c");
});

it("a QoS 2 publish that is retransmitted while it waits is stored once", async () => {
  const client = await upload(4, BURST);
  client.send("34 06 00 01 't' 00 01 'x' 3c 06 00 01 't' 00 01 'x'");
  await client.expectNothing();
  clock.advance(100);
  await client.expect("50 02 00 01");
  client.send("62 02 00 01");
  await client.expectNothing();
  clock.advance(100);
  await client.expect("70 02 00 01 50 02 00 01");
  expect(stored()).toEqual([...readings(BURST), "x"]);
});

describe("an MQTT 5 publish at QoS 1 from a rate-limited user", () => {
  it("is stored after the 600 QoS 0 messages that its connection has sent before", async () => {
    const client = await upload(5, 600);
    client.send(v5.publishPacket("alarm", "fire", { id: 1 }));
    await client.expectNothing();
    clock.advance(60_000);
    await client.expect("40 02 00 01");
    expect(stored()).toEqual([...readings(600), "fire"]);
  });

  it("waits for its connection's large message, but gets rate_limited for another connection's", async () => {
    await set(limit("a", { bytesPerSecond: 100 }));
    const [camera, siren] = [await upload(5, 0), await upload(5, 0, "siren")];
    camera.send(Buffer.concat([backlog(5, ["a".repeat(2_000)]), v5.publishPacket("t", "own", { id: 1 })]));
    await camera.expectNothing();
    siren.send(v5.publishPacket("alarm", "fire", { id: 1 }));
    await siren.expect("40 03 00 01 97");
    expect(warnings).toMatchObject([{ clientId: "siren", code: "rate_limited", topic: "alarm" }]);
    clock.advance(20_000);
    await camera.expect("40 02 00 01");
  });

  it("is accepted after 110 short connections of its user have each published once", async () => {
    for (let round = 0; round < 110; round += 1) {
      const client = await upload(5, 1);
      client.send(DISCONNECT);
      await client.expectClosed();
    }
    const client = await upload(5, 0, "siren");
    client.send(v5.publishPacket("alarm", "fire", { id: 1 }));
    await client.expectNothing();
    clock.advance(100);
    await client.expect("40 02 00 01");
    expect(stored()).toHaveLength(110 + 1);
  });

  it("is not rejected as rate_limited for time that it spent waiting on an overloaded node", async () => {
    const client = await upload(5, 40);
    client.send(v5.publishPacket("alarm", "fire", { id: 1 }));
    await client.expectNothing();
    server.broker.turns.stop();
    clock.advance(6_000);
    await expect.poll(stored).toEqual(readings(BURST + 1));
    server.broker.turns.resume();
    await client.expectNothing();
    clock.advance(3_000);
    await client.expect("40 02 00 01");
    expect(stored()).toEqual([...readings(40), "fire"]);
  });

  it("changes its topic alias, but not for the publishes queued before it", async () => {
    const client = await upload(5, 100);
    const properties = "23 00 01";
    for (const [topic, id] of [
      ["old", 0],
      ["", 0],
      ["new", 1],
      ["", 0],
    ] as const)
      client.send(v5.publishPacket(topic, "m", { id, properties }));
    await client.expectNothing();
    clock.advance(20_000);
    await client.expect("40 02 00 01");
    const topics = () => server.broker.store.messages.slice(100).map(({ topic }) => topic.name);
    await expect.poll(topics).toEqual(["old", "old", "new", "new"]);
  });

  it("is delayed but not rejected during a long upload, as long as earlier publishes keep being acknowledged", async () => {
    const client = await upload(5, BURST);
    for (let id = 1; id <= 200; id += 1)
      client.send(Buffer.concat([v5.publishPacket("t", "m", { id }), v5.publishPacket("t", "m")]));
    await client.expectNothing();
    clock.advance(40_000);
    for (let id = 1; id <= 200; id += 1) await client.expect(Buffer.of(0x40, 2, 0, id));
  });
});

it("80 clients of one user share the user's rate limit at QoS 0, and none is disconnected", async () => {
  await Promise.all(readings(80).map((id) => upload(5, 3, id)));
  clock.advance(10_000);
  await expect.poll(stored).toHaveLength(BURST + 100);
  clock.advance(14_000);
  await expect.poll(stored).toHaveLength(240);
  expect(server.mqttServer.clientCount).toBe(80);
});

it("messages that are each far larger than the bytes-per-second limit are delayed, not rejected", async () => {
  await set(limit("a", { bytesPerSecond: 100 }));
  const client = await upload(5, 0);
  const pictures = ["a".repeat(2_000), "b".repeat(2_000)];
  client.send(backlog(5, pictures));
  await client.expectNothing();
  clock.advance(20_000);
  await expect.poll(stored).toEqual(pictures);
});

it("when a connection with a full rate limit queue is closed, each unread publish is counted as dropped", async () => {
  const client = await upload(4, 0);
  client.send(backlog(4, readings(20_000)));
  await until(isQueueFull);
  server.mqttServer.kick("dev");
  await expect.poll(() => stored().length + server.metrics.droppedTotal()).toBe(20_000 + 1);
  expect(dropped()).toBeGreaterThan(0);
  expect(warnings).toContainEqual(expect.objectContaining({ clientId: "dev", code: "rate_limited" }));
});

describe("20,000 readings at QoS 0 from a client with a keep-alive", () => {
  it("at ten per second are stored or reported, while pings and DISCONNECT still work", async () => {
    const client = await upload(4, 20_000, "dev", 60);
    client.send(publishPacket("t", "alarm", 1));
    await client.expectNothing();
    client.send(DISCONNECT);
    await closed();
    expect(stored().length).toBeGreaterThan(7_000);
    expect(stored()).toEqual([...readings(20_000 - dropped()), "alarm"]);
    await server.mqttServer.stop();
    expect(warnings).toContainEqual(expect.objectContaining({ clientId: "dev", code: "rate_limited" }));
  });

  it("at a thousand per second are slowed by backpressure, and none is dropped", async () => {
    await set(limit("a", { publishesPerSecond: 1_000 }));
    (await upload(4, 0, "dev", 60)).send(backlog(4, readings(20_000)));
    await until(() => {
      if (isQueueFull() || stored().length > 10_000) clock.advance(200);
      return stored().length === 20_000;
    });
    expect(dropped()).toBe(0);
  });
});

function isQueueFull(): boolean {
  return server.mqttServer.clients().some((client) => client instanceof Client && client.isPaused());
}

it("ten devices of one rate-limited user upload and reconnect without losing a message or triggering a will", async () => {
  for (const id of readings(10)) {
    const client = await upload(5, 200, id);
    client.send("c0 00 e0 00");
    await client.expect("d0 00");
    await closed(id);
    await upload(5, 0, id);
  }
  expect(stored()).toEqual(readings(10).flatMap(() => readings(200)));
});

async function uploadAndLeave(count: number, id: string): Promise<void> {
  (await upload(5, count, id)).send(DISCONNECT);
  await closed(id);
}

it("after eight devices of a user have each uploaded 1,440 readings, another connects and subscribes", async () => {
  for (const id of readings(8)) await uploadAndLeave(1_440, id);
  await v5.subscribe(await upload(5, 0, "new"), "command", 1);
  expect([stored().length, dropped()]).toEqual([8 * 1_440, 0]);
});

describe("a client that reconnects to evade the limit", () => {
  const OVERDRAFT = limits.userOverdraftMs / 100 + limits.userOverdraftPublishes;
  beforeEach(async () => {
    for (const id of readings(7)) await uploadAndLeave(7_000, id);
  });

  it("loses what exceeds the overdraft, while another device of its user loses nothing", async () => {
    expect([stored().length, dropped()]).toEqual([OVERDRAFT - 7_000 + BURST, 7 * 7_000 - stored().length]);
    expect(warnings).toContainEqual(expect.objectContaining({ clientId: "6", messages: 7_000 }));
    await uploadAndLeave(1_440, "neighbour");
    expect(stored().slice(-1_440)).toEqual(readings(1_440));
  });

  it("gets half of the rate while it stays connected, so that the overdraft is repaid", async () => {
    const before = stored().length;
    await upload(5, 1_000);
    clock.advance(100_000);
    await expect.poll(() => Math.round((stored().length - before) / 100)).toBe(5);
  });
});

it("a client that reconnects with many short queues leaves space for another device's long one", async () => {
  for (let round = 0; round < 45; round += 1) await uploadAndLeave(1_000, "evader");
  const lost = dropped();
  await uploadAndLeave(7_000, "neighbour");
  expect([lost > 20_000, dropped()]).toEqual([true, lost]);
});

describe("40 publishes at QoS 1 of a persistent session whose socket is closed", () => {
  /** Sends the publishes from number `from` on, with or without the DUP flag. */
  async function send(from: number, first: number): Promise<RawClient> {
    const client = await RawClient.open(server.port);
    client.send(packet(0x10, text("MQTT"), Buffer.of(4, 0xc0, 0, 0), text("dev"), text("a"), text("pw")));
    await client.takePacket();
    for (let id = from; id < 40; id += 1)
      client.send(packet(first, text("t"), Buffer.of(0, id + 1), Buffer.from(String(id))));
    return client;
  }

  beforeEach(async () => {
    const client = await send(0, 0x32);
    for (const _ of readings(BURST)) await client.takePacket();
    client.drop();
    await expect.poll(stored).toEqual(readings(40));
    clock.advance(10_000);
  });

  it.each([
    ["are not stored again when they are resent with DUP", 0x3a, []],
    ["are stored again without DUP, because they may be new", 0x32, readings(40).slice(BURST)],
  ])("%s", async (_, first, again) => {
    const client = await send(BURST, first);
    for (let id = BURST; id < 40; id += 1) {
      clock.advance(100);
      await client.expect(Buffer.of(0x40, 2, 0, id + 1));
    }
    expect(stored()).toEqual([...readings(40), ...again]);
  });

  it("are all stored even if they have the same packet identifier and payload", async () => {
    const client = await send(40, 0x32);
    for (const _ of readings(40)) client.send(publishPacket("t", "pulse", 1));
    client.send(DISCONNECT);
    await expect.poll(stored).toHaveLength(40 + 40);
  });

  it("are not stored again if they were first stored at the end of a connection that resent them", async () => {
    const resend = async (): Promise<void> => {
      const client = await send(40, 0x32);
      for (let id = 101; id <= 140; id += 1)
        client.send(packet(0x3a, text("t"), Buffer.of(0, id), Buffer.from("late")));
      client.send(DISCONNECT);
      await until(() => server.broker.state.sessions.byClientId("dev")?.owner === null);
    };
    await resend();
    expect(stored()).toHaveLength(40 + 40);
    await resend();
    // Only the first few were stored within the rate, and so without a key that this connection repeats.
    expect(stored()).toHaveLength(40 + 40 + BURST);
  });
});
