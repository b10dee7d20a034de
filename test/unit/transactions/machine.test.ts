import * as fc from "fast-check";
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import {
  type Command,
  immediateWrite,
  type TransactionCommand,
  type TransactionCondition,
  type Write,
} from "../../../src/state-machine/command.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import { delayedCounts } from "../../support/counts.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { appended, Driver, START_MS, story } from "../state-machine/driver.ts";

const set = (topic: string, text: string, seconds: number | null = null, patchedBytesMax = 0): Write =>
  immediateWrite(publishOf(topic, text, {}, { retain: true }), seconds, patchedBytesMax);
const patch = (topic: string, text: string): Write => set(topic, text, null, 2 ** 21);
const later = (topic: string, key: string): Write => ({
  ...publishOf(topic, "later"),
  ...({ kind: "delay", key, delayMs: 3_600_000, atMs: 0, expirySeconds: null, clientId: "" } as const),
});
const at = (topic: string, position: number, tag = "aaaa"): TransactionCondition => ({
  topic,
  versions: [{ position, tag }],
  isNegated: false,
});
const absent = (topic: string): TransactionCondition => ({ topic, versions: null, isNegated: true });
const when = (conditions: TransactionCondition[], ...writes: Write[]): TransactionCommand => ({
  kind: "transaction",
  conditions,
  writes,
  done: [],
  idempotency: null,
  clientId: "",
});
const keyed = (command: TransactionCommand, digest = "d"): TransactionCommand => ({
  ...command,
  idempotency: { key: "\nk", digest },
});

function setUp(options: MachineOptions = {}, behaviour = 7) {
  const driver = new Driver(options);
  driver.apply(
    { kind: "genesis", streamTag: "aaaa" },
    { kind: "adopt-behaviour", clusterVersion: behaviour },
  );
  const outcomes = (...commands: Command[]): string =>
    driver
      .apply(...commands)
      .results.map((it) => (it.kind === "failed" ? it.code : it.kind))
      .join(" ");
  return { driver, outcomes };
}

it("a transaction treats an expired retained value as absent, and a merge patch keeps the value's expiry", () => {
  const { driver, outcomes } = setUp();
  driver.apply(when([], set("lock", "{}", 5)));
  driver.timeMs += 4_999;
  expect(outcomes(when([absent("lock")]), when([at("lock", 1)], patch("lock", '{"a":1}')))).toBe(
    "precondition_failed published",
  );
  driver.timeMs += 1;
  expect(outcomes(when([at("lock", 2)]), when([absent("lock")]))).toBe("precondition_failed published");
  expect(appended(driver.apply(when([], patch("lock", '{"b":1}'))))).toMatchObject([
    { payload: Buffer.from('{"b":1}'), expiresAtMs: 0 },
  ]);
});

it("a retained message's version, used for compare-and-swap, is never reused after a deletion or a restore", () => {
  const { driver, outcomes } = setUp();
  driver.apply(
    when([], set("a", "1"), set("b", "1")),
    { kind: "delete-topic", topic: "a" },
    when([], set("a", "1")),
  );
  expect(outcomes(when([at("a", 1)]))).toBe("precondition_failed");
  expect(outcomes(when([], set("a", "lost")), when([at("a", 4)]))).toBe("published published");
  const restored = setUp();
  restored.driver.apply(when([], set("a", "1"), set("b", "1"), set("a", "1")));
  restored.driver.apply({ kind: "genesis", streamTag: "bbbb", renews: "aaaa" }, when([], set("a", "new")));
  expect(restored.outcomes(when([at("a", 4)]), when([at("a", 4, "bbbb"), at("b", 2)]))).toBe(
    "precondition_failed published",
  );
});

const SEVERAL = keyed(when([absent("a")], set("a", "1", 9), later("b", "k"), set("a", "2")));

it("a repeated idempotency key returns the first result without checking conditions, also after a restart", () => {
  const { driver, outcomes } = setUp();
  expect(outcomes(keyed(when([at("a", 1)]), "refused"))).toBe("precondition_failed");
  const first = driver.result(SEVERAL);
  expect(first).toMatchObject({ count: 2, places: [0, START_MS + 3_600_000, 1] });
  driver.checkpoint();
  driver.restart();
  expect(driver.result(SEVERAL)).toEqual({ ...first, replayed: true });
  expect(outcomes(keyed(SEVERAL, "other"))).toBe("idempotency_conflict");
});

it("a transaction that hits any limit applies none of its writes", async () => {
  const topic = fc.constantFrom(..."aabbccdde#");
  const write = fc.oneof(
    {
      weight: 4,
      arbitrary: fc
        .tuple(topic, fc.nat(6), fc.constantFrom(null, 1))
        .map(([it, n, s]) => set(it, "x".repeat(n), s)),
    },
    fc.tuple(topic, fc.constantFrom("k", "l")).map(([it, key]) => later(it, key)),
  );
  const seen = new Set<string>();
  await fc.assert(
    fc.property(fc.array(fc.array(write, { maxLength: 4 }), { minLength: 10 }), (transactions) => {
      const ceilings = { topicsMax: 4, retainedMessagesMax: 3, retainedBytesMax: 10, delayedMessagesMax: 3 };
      const [whole, single] = [setUp(ceilings), setUp()];
      const view = ({ machine, timeMs }: Driver) => [
        [machine.head, machine.topics.size, delayedCounts(machine)],
        machine.retained.matching(["#"], timeMs).map(({ position }) => position),
      ];
      for (const writes of transactions) {
        for (const { driver } of [whole, single]) driver.timeMs += 300;
        const outcome = whole.outcomes(when([], ...writes));
        seen.add(outcome);
        if (outcome === "published") single.driver.apply(...writes.map((it) => when([], it)));
        expect(view(whole.driver)).toEqual(view(single.driver));
      }
    }),
  );
  expect([...seen].sort()).toEqual([
    "delayed_full",
    "invalid_topic",
    "published",
    "retained_full",
    "too_many_topics",
  ]);
});

it("replacing a delayed message in a transaction uses no additional quota", () => {
  const { outcomes } = setUp({ delayedMessagesMax: 2 });
  expect(outcomes(later("a", "k"), when([], later("a", "k"), later("a", "l")))).toBe("delayed published");
});

it("a merge patch does not extend a retained value's expiry while log time lags behind the clock", () => {
  const { driver } = setUp();
  const commands = [when([], set("lock", "{}", 30)), when([], patch("lock", "{}"))];
  const [taken, patched] = appended(
    driver.applyEnvelope({ ...envelopeOf(...commands), sequence: 1, lagMs: 9_000 }),
  );
  expect(taken!.expiresAtMs).toBeGreaterThan(START_MS + 30_000);
  expect(patched!.expiresAtMs).toBe(taken!.expiresAtMs);
});

it("a retention rule whose disk quota is full rejects the whole transaction", () => {
  const { driver, outcomes } = setUp();
  driver.apply(
    { kind: "set-retention", rule: { filter: "audit", bytes: 10, whenFull: "refuse" } },
    publishOf("audit", "1"),
  );
  expect([outcomes(when([], set("a", "1"), set("audit", "2"))), driver.machine.head]).toEqual([
    "retention_full",
    1,
  ]);
});

it("merge patches beyond the byte limit for one batch of commands are rejected as overloaded", () => {
  const { driver, outcomes } = setUp();
  driver.apply(when([], set("a", `{"a":"${"x".repeat(2 ** 20)}"}`)));
  const one = when([], patch("a", "{}"));
  expect(outcomes(...Array(9).fill(one))).toBe(`${"published ".repeat(8)}overloaded`);
  expect(outcomes(one)).toBe("published");
});

it("transaction commands and their idempotency record match the golden bytes", () => {
  const job = { tag: "aaaa", consumer: 1, job: 300, lease: 2 };
  const commands = [SEVERAL, { ...when([at("é", 300), job], patch("é", "{}")), done: [job], clientId: "c" }];
  const { driver } = setUp();
  driver.apply(SEVERAL);
  driver.checkpoint();
  const { value } = driver.records().find(({ key }) => key.startsWith("i/"))!;
  const golden = readGolden("transactions-v7.txt");
  expect(Buffer.from(encodeEnvelope(envelopeOf(...commands)))).toEqual(
    inCurrentFormat(golden.get("commands")),
  );
  expect(decodeEnvelope(golden.get("commands")!).commands).toEqual(commands);
  expect(Buffer.from(value)).toEqual(golden.get("key"));
});

it("a transaction's reply message is sent only if the transaction commits, and creates no topic and no stored message", () => {
  const { driver, outcomes } = setUp({ topicsMax: 1 });
  const writes = [set("$reply/k1", "done"), set("a", "1")];
  expect(story(driver.apply(when([at("a", 1)], ...writes)))).toBe("");
  const command = keyed(when([absent("a")], ...writes));
  expect(driver.machine.needsOf(when([], ...writes.slice(0, 1))).demands).toEqual([]);
  expect(story(driver.apply(command))).toBe("replied $reply/k1 +a [a@1]");
  expect([story(driver.apply(command)), outcomes(command)]).toEqual(["", "published"]);
});

it("once a transaction has passed its checks, none of its writes can be rejected halfway through", () => {
  const { driver } = setUp();
  driver.apply(when([], set("a", "1"), set("b", "2")));
  driver.checkpoint();
  // Restart with a limit that the state already exceeds. The transaction still passes its checks, so both writes must succeed.
  driver.restart({ retainedMessagesMax: 1 });
  expect(driver.result(when([], set("a", ""), set("a", "3")))).toMatchObject({
    kind: "published",
    count: 2,
  });
});
