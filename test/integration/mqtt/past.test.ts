/** Tests the replay of stored messages that a SUBSCRIBE requests with the user properties `jangada-last` and `jangada-since`. */
import {
  generate,
  type IConnectPacket,
  type IPublishPacket,
  type ISubackPacket,
  type ISubscription,
  type Packet,
  parser,
  type UserProperties,
} from "mqtt-packet";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { JangadaError } from "../../../src/base/errors.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { until } from "../../support/until.ts";
import { change, grant, revoke, user } from "../../unit/access/changes.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";
import { bytes, RawClient } from "./support/raw-client.ts";
import { startMqtt, type TestServer } from "./support/server.ts";

let server: TestServer;
beforeEach(async () => {
  server = await startMqtt();
});
afterEach(() => server.close());

const ALL = { "jangada-since": "0" };
const last = (count: number): UserProperties => ({ "jangada-last": String(count) });
const KEPT = { sessionExpiryInterval: 60 };
const LOGIN = { username: "a", password: Buffer.from("pw") };

/** Publishes one message to each topic, with its position as the payload. */
async function publish(topics: string, more: Partial<OutgoingMessage> = {}): Promise<void> {
  const { broker } = server;
  for (const topic of topics.split(" "))
    await broker.perform(publishOf(topic, String(broker.head + 1), {}, { qos: 1, ...more }));
}

const trim = (topic: string, through: number): void =>
  server.broker.store.trim(server.broker.topics.get(topic)!.id, through);
const positions = (packets: readonly IPublishPacket[]): number[] =>
  packets.map(({ payload }) => Number(payload));
type Filters = string | ISubscription[];

function subscription(
  filters: Filters,
  userProperties?: UserProperties,
  subscriptionIdentifier?: number,
): Packet {
  const subscriptions =
    typeof filters === "string" ? filters.split(" ").map((topic) => ({ topic, qos: 1 as const })) : filters;
  const properties = {
    ...(userProperties && { userProperties }),
    ...(subscriptionIdentifier && { subscriptionIdentifier }),
  };
  return { cmd: "subscribe", messageId: 1, subscriptions, properties };
}

class Reader {
  readonly raw: RawClient;
  connack: Packet | undefined;
  /** Messages that arrived while waiting for an acknowledgement. */
  readonly #early: IPublishPacket[] = [];

  constructor(raw: RawClient) {
    this.raw = raw;
  }

  static async connect(properties: IConnectPacket["properties"] = {}, more = {}): Promise<Reader> {
    const reader = new Reader(await RawClient.open(server.port));
    reader.send({ cmd: "connect", protocolVersion: 5, clientId: "c", clean: false, properties, ...more });
    reader.connack = await reader.next();
    return reader;
  }

  send(...packets: Packet[]): void {
    this.raw.send(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
  }

  async next(): Promise<Packet> {
    const packet = await this.raw.takePacket();
    return new Promise((resolve) => parser({ protocolVersion: 5 }).on("packet", resolve).parse(packet));
  }

  async answer(): Promise<Packet> {
    for (;;) {
      const packet = await this.next();
      if (packet.cmd !== "publish") return packet;
      this.#early.push(packet);
    }
  }

  async subscribe(...asked: Parameters<typeof subscription>): Promise<ISubackPacket> {
    this.send(subscription(...asked));
    return (await this.answer()) as ISubackPacket;
  }

  async unsubscribe(filter: string): Promise<void> {
    this.send({ cmd: "unsubscribe", messageId: 2, unsubscriptions: [filter] });
    await this.answer();
  }

  /** Waits for the next message, and leaves it unacknowledged. */
  async peek(): Promise<IPublishPacket> {
    this.#early[0] ??= (await this.next()) as IPublishPacket;
    return this.#early[0];
  }

  async take(): Promise<IPublishPacket> {
    const packet = await this.peek();
    this.#early.shift();
    if (packet.qos > 0) this.send({ cmd: "puback", messageId: packet.messageId! });
    return packet;
  }

  /** Publishes a live message to this topic, and returns all messages that arrive before it. */
  async rest(topic: string): Promise<IPublishPacket[]> {
    await publish(topic);
    const packets: IPublishPacket[] = [];
    for (
      let packet = await this.take();
      Number(packet.payload) !== server.broker.head;
      packet = await this.take()
    )
      packets.push(packet);
    return packets;
  }

  async leave(): Promise<void> {
    this.send({ cmd: "disconnect" });
    await until(() => !server.broker.state.sessions.byClientId("c")?.owner);
  }
}

describe.each([
  ["clean", {}],
  ["persistent", KEPT],
])("history replay on SUBSCRIBE, in a %s session", (_, session) => {
  const connect = (more: IConnectPacket["properties"] = {}, login = {}) =>
    Reader.connect({ ...session, ...more }, login);

  it("sends the last messages across all filters, with their timestamps, and then live ones", async () => {
    await publish("a b/1 c a");
    await publish("b/1", { properties: bytes("26 00 01 'k' 00 01 'v'") });
    const reader = await connect();
    reader.send(subscription("a b/# b/1", last(3)));
    expect(await reader.next()).toMatchObject({
      granted: [1, 1, 1],
      properties: { userProperties: { "jangada-applied": "last" } },
    });
    await publish("a");
    const got = await reader.rest("a");
    expect(positions(got)).toEqual([2, 4, 5, 6]);
    expect(Object.entries(got[2]!.properties!.userProperties!)).toEqual([
      ["k", "v"],
      ["jangada-timestamp", String(server.broker.timeMs)],
      ["jangada-id", server.broker.eventId(5)],
    ]);
    expect(got[3]!.properties).toBeUndefined();
  });

  it.each([
    [{ "jangada-since": "90s" }, [2, 3]],
    [{ "jangada-since": "1700000060000" }, [2, 3]],
    [{ "jangada-since": "2023-11-14T23:14:20.001+01:00" }, [3]],
    [{ "jangada-since": "2100-01-01T00:00:00Z" }, []],
    [{ "jangada-since": "90s", ...last(1) }, [3]],
    [{ "jangada-since": "90s", ...last(9) }, [2, 3]],
    [last(0), []],
    [{ other: "1" }, []],
  ])("%j selects %j", async (asked, expected) => {
    for (const waitMs of [60_000, 60_000, 0]) await publish("a").then(() => server.broker.advance(waitMs));
    const reader = await connect();
    await reader.subscribe("a", asked);
    expect(positions(await reader.rest("a"))).toEqual(expected);
  });

  it.each([0, 1] as const)("sends a history of several pages at QoS %i", async (qos) => {
    const all = Array.from({ length: 2_500 }, (_, index) => index + 1);
    await Promise.all(all.map((position) => publish("a", { qos, payload: Buffer.from(String(position)) })));
    const reader = await connect();
    await reader.subscribe("a", ALL);
    expect(positions(await reader.rest("a"))).toEqual(all);
  });

  it("delivers live messages if the node has no history", async () => {
    const reader = await connect();
    await reader.subscribe("a", last(5));
    expect(await reader.rest("a")).toEqual([]);
  });

  it("sends retained and stored messages once and in order, whatever retention has removed", async () => {
    for (let seed = 1; seed <= 15; seed += 1) {
      const { unit } = seededRandom(seed);
      const below = (count: number): number => Math.floor(unit() * count);
      const { broker } = server;
      const first = broker.head;
      for (let i = 0; i < 30; i += 1)
        await publish(`${seed}/${i % 6}`, { retain: below(3) === 0, qos: below(2) as 0 });
      for (let i = 0; i < 3; i += 1) trim(`${seed}/${i}`, first + below(31));
      const all = broker.store.messages.slice(first);
      const [count, rh] = [1 + below(25), below(3)];
      const stored = all
        .filter(({ topic, position }) => position > (broker.store.trimmed.get(topic.id) ?? 0))
        .slice(-count);
      const retained =
        rh === 2 ? [] : [...new Map(all.filter((it) => it.retain).map((it) => [it.topic.id, it])).values()];
      const reader = await connect({ receiveMaximum: 1 + below(5) }, { clientId: `c${seed}` });
      await reader.subscribe([{ topic: `${seed}/+`, qos: 1, rh }], last(count));
      const got = await reader.rest(`${seed}/0`);
      expect(
        got.map(({ payload, retain }) => [Number(payload), retain]),
        `seed ${seed}`,
      ).toEqual(
        all
          .filter((it) => stored.includes(it) || retained.includes(it))
          .map((it) => [it.position, retained.includes(it)]),
      );
    }
    expect(server.metrics.droppedTotal()).toBe(0);
  });

  it("misses nothing that is published during the history search, and runs one search at a time", async () => {
    await publish("a a b");
    const { store } = server.broker;
    const real = store.startOfHistory.bind(store);
    const search = vi.spyOn(store, "startOfHistory").mockImplementationOnce(async (query) => {
      await publish("a a");
      expect(search).toHaveBeenCalledTimes(1);
      return real(query);
    });
    const reader = await connect();
    reader.send(subscription("a", last(1)), subscription("b", last(1)));
    await reader.answer().then(() => reader.answer());
    expect(positions(await reader.rest("a"))).toEqual([2, 4, 5, 3]);
  });

  it("is not repeated when the client subscribes to the same filter again, unless it unsubscribes first", async () => {
    await publish("a b", { retain: true });
    const reader = await connect();
    await reader.subscribe("a", ALL);
    expect(positions(await reader.rest("a"))).toEqual([1]);
    const search = vi.spyOn(server.broker.store, "startOfHistory");
    expect(await reader.subscribe("a", ALL)).toMatchObject({
      granted: [1],
      properties: {
        reasonString: expect.stringContaining("unsubscribe first"),
        userProperties: { "jangada-applied": "none" },
      },
    });
    expect(search).not.toHaveBeenCalled();
    await reader.subscribe("a b", ALL);
    expect(positions(await reader.rest("a"))).toEqual([2]);
    reader.send({ cmd: "unsubscribe", messageId: 2, unsubscriptions: ["a"] }, subscription("a", ALL));
    await reader.answer().then(() => reader.answer());
    expect(positions(await reader.rest("a"))).toEqual([1, 3, 4]);
  });

  it("first delivers what an overlapping subscription has pending, then the history with the new subscription identifier", async () => {
    await publish("a");
    const reader = await connect({ receiveMaximum: 1 });
    await reader.subscribe("#");
    await publish("a b a");
    await reader.subscribe("a", ALL, 7);
    await publish("a");
    const got = await reader.rest("b");
    expect(
      got
        .map(({ payload, properties }) => `${payload}:${properties?.subscriptionIdentifier ?? ""}`)
        .join(" "),
    ).toBe("2: 3: 4: 1:7 2:7 4:7 5:7");
  });

  it("stops for a filter on UNSUBSCRIBE, even if the client subscribes again", async () => {
    await publish("a b a b a c");
    const reader = await connect({ receiveMaximum: 1 });
    await reader.subscribe("a b", ALL);
    await reader.subscribe("c", ALL);
    await reader.peek();
    await reader.raw.expectNothing();
    await reader.unsubscribe("a");
    await reader.unsubscribe("c");
    await reader.subscribe("a", last(1));
    expect(positions(await reader.rest("b"))).toEqual([1, 2, 4, 5]);
    await until(() => server.broker.state.sessions.byClientId("c")!.passes.length === 0);
  });

  it("works for each of many SUBSCRIBEs, mixed with ordinary ones", async () => {
    const topics = Array.from({ length: 200 }, (_, index) => `t/${index}`);
    for (const [index, topic] of topics.entries()) await publish(topic, { retain: index % 2 === 1 });
    const reader = await connect({ receiveMaximum: 1 });
    for (const [index, topic] of topics.entries())
      await reader.subscribe(topic, index % 2 === 1 ? undefined : ALL);
    expect(positions(await reader.rest("t/0")).sort((a, b) => a - b)).toEqual(
      topics.map((_, index) => index + 1),
    );
  });

  it("continues with live messages when the topic is deleted midway", async () => {
    await publish("a a a");
    const reader = await connect({ receiveMaximum: 1 });
    await reader.subscribe("a", ALL);
    await reader.peek();
    await server.broker.perform({ kind: "delete-topic", topic: "a" });
    expect(positions(await reader.rest("a"))).toEqual([1]);
  });

  it("continues when retention removes messages that are not yet sent, and counts them as dropped", async () => {
    await publish("a a a a a", { payload: Buffer.from("1".padEnd(300_000)) });
    await publish("a");
    const reader = await connect({ receiveMaximum: 1 });
    await reader.subscribe("a", ALL);
    await reader.peek();
    trim("a", 5);
    const got = positions(await reader.rest("a"));
    expect(got.at(-1)).toBe(6);
    expect(got.length).toBeLessThan(6);
    expect(server.metrics.of("dropped trimmed")).toBe(6 - got.length);
  });

  it("skips the client's own messages under No Local, and those that expire before they are sent", async () => {
    const reader = await connect({ receiveMaximum: 1 });
    reader.send({ cmd: "publish", topic: "a", payload: "1", qos: 1, messageId: 9, dup: false, retain: true });
    await reader.answer();
    await publish("a");
    for (const lifeMs of [5_000, 60_000]) await publish("a", { expiresAtMs: server.broker.timeMs + lifeMs });
    await reader.subscribe([{ topic: "a", qos: 1, nl: true }], ALL);
    await reader.peek();
    await server.broker.advance(10_000);
    const got = await reader.rest("a");
    expect(positions(got)).toEqual([2, 4]);
    expect(got[1]!.properties!.messageExpiryInterval).toBe(50);
  });

  it("omits a message's timestamp if it would exceed the maximum packet size", async () => {
    for (const [index, length] of [1, 100, 200].entries())
      await publish("a", { payload: Buffer.from(String(index + 1).padEnd(length)) });
    const reader = await connect({ maximumPacketSize: 120 });
    await reader.subscribe("a", ALL);
    const got = await reader.rest("a");
    expect(got.map(({ payload, properties }) => [Number(payload), properties !== undefined])).toEqual([
      [1, true],
      [2, false],
    ]);
    expect(server.metrics.of("dropped packet_too_large")).toBe(1);
    expect((await reader.subscribe("$share/g/a", ALL)).properties).toEqual({
      userProperties: { "jangada-applied": "none" },
    });
  });

  it("is refused for a shared subscription, but works for the other filters of the same SUBSCRIBE", async () => {
    await publish("a");
    const reader = await connect();
    expect(await reader.subscribe("$share/g/a $SYS/# a", ALL)).toMatchObject({
      granted: [0x83, 1, 1],
      properties: {
        reasonString: expect.stringContaining("shared subscription cannot"),
        userProperties: { "jangada-applied": "since" },
      },
    });
    expect(positions(await reader.rest("a"))).toEqual([1]);
  });

  it("takes turns with the deliveries of a busy shared subscription", async () => {
    await publish(Array(20).fill("a").join(" "));
    const reader = await connect({ receiveMaximum: 1 });
    await reader.subscribe("$share/g/s");
    await publish(Array(20).fill("s").join(" "));
    await reader.subscribe("a", ALL);
    let topics = "";
    for (let i = 0; i < 40; i += 1) topics += (await reader.take()).topic;
    expect(topics).toMatch(/a.*s.*a.*s/);
  });

  it("counts and sends only the messages that the user may read", async () => {
    await publish("x x secret x secret");
    await server.broker.perform(change(user("a"), grant("a", "read", "x")));
    const reader = await connect({}, LOGIN);
    expect((await reader.subscribe("secret", last(2))).granted).toEqual([0x87]);
    expect((await reader.subscribe("# secret", last(2))).granted).toEqual([1, 0x87]);
    expect(positions(await reader.rest("x"))).toEqual([2, 4]);
  });
});

describe("a persistent session that is disconnected during a history replay", () => {
  async function begun(login = {}): Promise<Reader> {
    const reader = await Reader.connect({ ...KEPT, receiveMaximum: 1 }, login);
    await reader.subscribe("#", ALL);
    await reader.take();
    await reader.peek();
    return reader;
  }

  it("resumes where it stopped, also at QoS 0, even if its client subscribes again", async () => {
    await publish("r", { retain: true });
    await publish("a a");
    await publish("a", { qos: 0 });
    await (await begun()).leave();
    await publish("a");
    const reader = await Reader.connect(KEPT);
    await reader.subscribe("#", ALL);
    const got = await reader.rest("a");
    expect(positions(got)).toEqual([2, 3, 4, 5]);
    expect(got.map(({ dup }) => dup)).toEqual([true, false, false, false]);
  });

  it("by a revocation gets the rest of the history on reconnect, without the revoked topic", async () => {
    await publish("x y x y x");
    await server.broker.perform(change(user("a"), grant("a", "read", "x"), grant("a", "read", "y")));
    const first = await begun(LOGIN);
    await server.broker.perform(change(revoke("a", "read", "y")));
    expect(await first.next()).toMatchObject({ cmd: "disconnect", reasonCode: 0x87 });
    const reader = await Reader.connect(KEPT, LOGIN);
    expect(positions(await reader.rest("x"))).toEqual([3, 5]);
  });

  it("can reuse the packet id of an unacknowledged message that retention has removed", async () => {
    await server.close();
    server = await startMqtt({ packetIds: 1 });
    await publish("a a a");
    await (await begun()).leave();
    trim("a", 2);
    expect(positions(await (await Reader.connect(KEPT)).rest("a"))).toEqual([3]);
  });

  it("by a takeover gets messages of its shared subscriptions before the replay ends", async () => {
    await publish(Array(50).fill("a").join(" "));
    await begun();
    await publish("a");
    const reader = await Reader.connect({ ...KEPT, receiveMaximum: 1 });
    await reader.subscribe("$share/g/s");
    await publish("s");
    const got = positions(await reader.rest("a"));
    expect(got.slice(0, got.indexOf(50))).toContain(52);
  });

  it("is told in jangada-lost how many messages retention removed meanwhile", async () => {
    await publish("a a a a");
    await (await begun()).leave();
    trim("a", 3);
    const reader = await Reader.connect(KEPT);
    expect(reader.connack).toMatchObject({ properties: { userProperties: { "jangada-lost": "2" } } });
    expect(positions(await reader.rest("a"))).toEqual([4]);
  });
});

describe("a request for history in SUBSCRIBE is refused", () => {
  it.each([
    ...["", "-1", "1.5", "1e3", "ten", "100001"].map((text): [UserProperties, string] => [
      { "jangada-last": text },
      "jangada-last is a whole number from 0 to 100000",
    ]),
    [{ "jangada-last": ["1", "2"] }, "jangada-last is given twice"],
    [{ "jangada-since": "10" }, "jangada-since needs a unit"],
    [{ "jangada-since": "1700000000" }, "looks like seconds"],
    [{ "jangada-since": "yesterday" }, "jangada-since is a duration"],
    [{ "jangada-since": "2030-02-30T00:00:00Z" }, "jangada-since is a duration"],
  ])("for the invalid %j, with the cause in SUBACK, and nothing is subscribed", async (asked, cause) => {
    const reader = await Reader.connect();
    expect(await reader.subscribe("a b", asked)).toMatchObject({
      granted: [0x83, 0x83],
      properties: { reasonString: expect.stringContaining(cause) },
    });
    await reader.subscribe("c");
    await publish("a");
    expect(await reader.rest("c")).toEqual([]);
  });

  it("if its user properties are oversized, although an ordinary SUBSCRIBE with them is accepted", async () => {
    const reader = await Reader.connect();
    const other = Array(3).fill("x".repeat(30_000));
    expect((await reader.subscribe("a", { other, ...ALL })).properties?.reasonString).toContain(
      "65536 bytes",
    );
    expect((await reader.subscribe("a", { other })).granted).toEqual([1]);
  });

  it("without a reason string if the client wants no problem information (MQTT-3.1.2-29)", async () => {
    const reader = await Reader.connect({ requestProblemInformation: false });
    reader.send(subscription("a", last(-1)));
    await reader.raw.expect("90 04 00 01 00 83");
  });

  it("when reading the history fails: by SUBACK, or by DISCONNECT if the failure is temporary", async () => {
    vi.spyOn(server.broker.store, "startOfHistory")
      .mockRejectedValueOnce(new Error("EIO"))
      .mockRejectedValueOnce(new JangadaError("not_ready", "paused"));
    const reader = await Reader.connect();
    expect((await reader.subscribe("a", ALL)).granted).toEqual([0x80]);
    expect(await reader.subscribe("a", ALL)).toMatchObject({ cmd: "disconnect", reasonCode: 0x89 });
  });
});
