/** Compares the state's counted memory with the heap size after garbage collection. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { type Command, immediateWrite } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { TIME_PROPERTY, withUserProperty } from "../../../src/state-machine/message-properties.ts";
import { GrowingIndex } from "../../../src/store/messages/format/segment-index.ts";
import { TopicTable } from "../../../src/store/messages/memory/topic-table.ts";
import { heapBytes } from "../../support/garbage.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { put } from "../consumers/script.ts";
import { holdOf } from "../presence/script.ts";
import { cronOf, delayOf } from "./delay-script.ts";
import { Driver, START_MS } from "./driver.ts";
import { name, open, publish, subscribe, willOf } from "./fleet-commands.ts";

/** The number of items to store. At this size V8's hash tables are a third empty. */
const COUNT = 11_000;

const close = (n: number): Command => ({
  kind: "close-session",
  session: n + 1,
  epoch: 1,
  withWill: true,
  expirySeconds: null,
  sentThrough: 0,
});

const NONE = new Machine();
const ALL_WRONG = { filter: "#", where: [], when: "!= 1", until: "", forMs: 0 };
const LATE = withUserProperty(new Uint8Array(0), TIME_PROPERTY, "2000-01-01");

const LOADS: Record<string, (n: number) => Command[]> = {
  topics: (n) => [publish(name(n))],
  "long names": (n) => [publish(name(n).padEnd(300, "語"))],
  "retained messages": (n) => [publish(name(n), { retain: true })],
  "retained messages in pairs": (n) => [publish(`fleet/${n >> 1}/a/b/${n & 1}`, { retain: true })],
  "large retained messages that expire": (n) => [
    publish(name(n), {
      retain: true,
      payload: new Uint8Array(600),
      properties: Uint8Array.of(1, 1),
      expiresAtMs: 2 * START_MS,
    }),
  ],
  "idempotency keys": (n) => [publish("one", {}, `key-${n}`)],
  "a key for each topic": (n) => [publish(name(n), {}, `key-${n}`)],
  "keys of transactions": (n) => [
    {
      kind: "transaction",
      conditions: [],
      writes: ["one", "two"].map((topic) => immediateWrite(publishOf(topic, "1"), null, 0)),
      done: [],
      idempotency: { key: `\nkey-${n}`, digest: `key-${n}`.padEnd(64, "0") },
      clientId: "",
    },
  ],
  "delayed messages": (n) => [delayOf(name(n % 10), `key-of-the-message-${n}`)],
  schedules: (n) => [cronOf(name(n % 10), `key-${n}`, `${n % 60} ${n % 23} * * *`, 1_800_000_000_000)],
  "large delayed messages": (n) => [delayOf(name(n % 10), `key-${n}`, {}, { payload: new Uint8Array(600) })],
  sessions: (n) => [open(n)],
  "sessions that have published": (n) => [open(n), publishOf("one", "1", { sessionNumber: n + 1 })],
  "retained messages of clients that have left": (n) => [
    open(n),
    publishOf(name(n), "1", { sessionNumber: n + 1 }, { retain: true }),
    { ...close(n), expirySeconds: 0 } as Command,
  ],
  "sessions of ten subscriptions": (n) => [
    open(n),
    subscribe(
      n,
      Array.from({ length: 10 }, (_, at) => `${name(n)}/${at}`),
    ),
  ],
  "unfinished passes": (n) => [publish("one", { retain: true }), open(n), subscribe(n, ["#"])],
  "wills that were published": (n) => [open(n, willOf(n)), close(n)],
  shares: (n) => (n % 10 === 0 ? [open(n), subscribe(n, [name(n)], "workers")] : [open(n)]),
  "members of a share": (n) => (n % 10 === 0 ? [open(n), subscribe(n, ["jobs"], "workers")] : [open(n)]),
  consumers: (n) => (n % 4 === 0 ? [put(NONE, `consumer-${n}`, { filters: [`${name(n)}/#`] })] : []),
  "jobs of consumers": (n) =>
    n === 0
      ? ["a", "b", "c", "d"].map((it) => put(NONE, it, { order: it < "c" ? "none" : "topic" }))
      : [publish(`jobs/${n % 100}`)],
  "raised alarms with late readings": (n) => [
    ...(n === 0 ? ["a", "b"] : []).map(
      (rule): Command => ({ kind: "set-alarm", name: rule, settings: ALL_WRONG }),
    ),
    publishOf(name(n), `a wrong value ${n}`.padEnd(64, "!")),
    publish(name(n), { payload: Buffer.from("1"), properties: LATE }),
  ],
  presences: (n) => [holdOf(name(n), n + 1)],
  "holders of one presence": (n) => [holdOf("one", n + 1)],
  "messages of a share": (n) =>
    n === 0 ? [open(0), subscribe(0, ["jobs"], "workers")] : Array(9).fill(publish("jobs")),
};

function started(): Driver {
  const driver = new Driver({ sharedWindowMax: 100_000 });
  driver.recordsPublishers = true;
  driver.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  return driver;
}

/** Encodes and decodes the commands, so that they own their strings like commands read from the log. */
function decoded(commands: readonly Command[]): readonly Command[] {
  const encoder = new EnvelopeEncoder();
  encoder.begin("1", 1);
  for (const command of commands) encoder.add(command);
  return decodeEnvelope(encoder.finish(1, START_MS)).commands;
}

/** Builds a loaded state machine, and the message store's tables for its topics. */
function filled(load: (n: number) => Command[]): { machine: Machine; stores: unknown } {
  const driver = started();
  for (let from = 0; from < COUNT; from += 500)
    driver.apply(...decoded(Array.from({ length: 500 }, (_, at) => load(from + at)).flat()));
  const { machine } = driver;
  while (machine.nextDueMs() === 1) driver.apply({ kind: "tick" });
  machine.takeChanges();
  const table = new TopicTable((id) => machine.topics.byId(id)?.ref, 0);
  const index = new GrowingIndex();
  const block = {
    offset: 0,
    length: 1,
    messages: 1,
    bytes: 1,
    firstPosition: 1,
    lastPosition: 1,
    newestTimestampMs: START_MS,
  };
  for (const { id } of machine.topics.all()) {
    table.countBlock(table.found(id)!, block, START_MS);
    index.addBlock({ ...block, topicId: id });
  }
  return { machine, stores: [table, index] };
}

/** Keeps every state alive until the end. If one were garbage collected late, that would distort another measurement. */
const held: unknown[] = [];

describe.each(Object.entries(LOADS))("the counted memory of %s", (title, load) => {
  it("is close to the measured heap size", () => {
    const before = heapBytes();
    const state = filled(load);
    held.push(state);
    const measured = heapBytes() - before;
    const counted = state.machine.size.memoryBytes - state.machine.size.outsideBytes;
    expect(measured / counted).toBeGreaterThan(0.7);
    expect(measured / counted).toBeLessThan(1.15);
  });

  it("is the same after a restart, and zero after deletion", () => {
    const driver = started();
    for (let n = 0; n < 50; n += 1) driver.apply(...load(n));
    const { memoryBytes, outsideBytes } = driver.machine.size;
    driver.checkpoint();
    expect(Machine.load(driver.records()).size).toMatchObject({ memoryBytes, outsideBytes });
    for (const { clientId } of driver.machine.sessions.page(0, 50))
      driver.apply({ kind: "displace-session", clientId, forget: true });
    for (const group of [...driver.machine.shares.byNumber.keys()])
      driver.apply({ kind: "delete-group", group });
    for (const { topic, key } of driver.machine.delayed()) driver.apply({ kind: "cancel-delay", topic, key });
    for (const { number: consumer } of [...driver.machine.consumers.all()])
      driver.apply({ kind: "delete-consumer", consumer });
    for (const { name: rule } of [...driver.machine.alarms.all()])
      driver.apply({ kind: "remove-alarm", name: rule });
    for (let hold = 1; hold <= 50; hold += 1) driver.apply({ kind: "release-presence", hold });
    // Let the rest expire: replaced connections are remembered for up to a minute, transactions' idempotency keys for
    // a day, and ended sessions for longer.
    const otherMs = title === "keys of transactions" ? 25 * 3_600_000 : 60_000;
    const hasEndedSessions = driver.machine.discardedSessions.next(0) !== undefined;
    driver.timeMs += hasEndedSessions ? limits.discardedSessionAgeMs : otherMs;
    driver.apply({ kind: "tick" });
    for (const { name: topic } of [...driver.machine.topics.all()])
      driver.apply({ kind: "delete-topic", topic });
    expect(driver.machine.size).toMatchObject({ memoryBytes: 0, outsideBytes: 0 });
  });
});
