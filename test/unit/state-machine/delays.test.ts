/** Tests delayed publishes in the state machine, from cluster version 6. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  type AccessChange,
  ANONYMOUS_IDENTITY,
  type Identity,
  OPEN_IDENTITY,
} from "../../../src/base/access/model.ts";
import type { Command, DelayCommand } from "../../../src/state-machine/command.ts";
import { Machine, type MachineOptions } from "../../../src/state-machine/machine.ts";
import { delayedCounts } from "../../support/counts.ts";
import { recordsOf } from "../../support/kept-records.ts";
import { change, grant, loginOf, revoke, TOKEN, user } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { delayOf } from "./delay-script.ts";
import { appended, Driver, START_MS } from "./driver.ts";
import { open } from "./session-script.ts";

function started(options: MachineOptions = {}, clusterVersion = 6): Driver {
  const driver = new Driver(options);
  driver.apply({ kind: "adopt-behaviour", clusterVersion });
  return driver;
}

function tickAt(driver: Driver, afterMs: number) {
  driver.timeMs = START_MS + afterMs;
  return appended(driver.apply({ kind: "tick" }));
}

const payloadsAt = (driver: Driver, afterMs: number): string[] =>
  tickAt(driver, afterMs).map(({ payload }) => Buffer.from(payload).toString());
const cancel = (topic: string, key: string): Command => ({ kind: "cancel-delay", topic, key });
const batchOf = (key: string, count: number): DelayCommand =>
  delayOf("t", key, {
    messages: Array.from({ length: count }, (_, n) => publishOf("t", `${key}${n}`).messages[0]!),
  });

function outcome(driver: Driver, command: Command): string {
  const result = driver.result(command);
  return result.kind === "failed" ? result.code : result.kind;
}

it("a delayed message is published once when due, with all its fields and the next position", () => {
  const driver = started();
  const message = { qos: 2, retain: true, contentType: "text/plain", properties: Buffer.of(1, 1) } as const;
  const result = driver.result(delayOf("t", "k", { expirySeconds: 60, sessionNumber: 9 }, message));
  const dueMs = START_MS + 1_000;
  expect(result).toEqual({ kind: "delayed", topic: "t", key: "k", dueMs, count: 1, replayed: false });
  expect([driver.machine.nextDueMs(), driver.machine.topics.size]).toEqual([dueMs, 0]);
  driver.apply(publishOf("other", "first"));
  driver.checkpoint();
  driver.restart();
  expect(tickAt(driver, 999)).toEqual([]);
  const timestampMs = START_MS + 5_000;
  expect(tickAt(driver, 5_000)).toMatchObject([
    {
      ...message,
      position: 2,
      sessionNumber: 9,
      payload: Buffer.from("k"),
      timestampMs,
      expiresAtMs: timestampMs + 60_000,
    },
  ]);
  expect(driver.machine.retainedOf("t", timestampMs)?.position).toBe(2);
  expect([tickAt(driver, 6_000), driver.machine.nextDueMs()]).toEqual([[], 0]);
});

it("delayed messages are published by due time, then by arrival; a replacement counts as a new arrival", () => {
  const driver = started();
  driver.apply(delayOf("b", "1"), delayOf("a", "2"), delayOf("c", "3"), delayOf("b", "1"));
  driver.apply(
    delayOf("a", "at", { delayMs: 0, atMs: START_MS + 500 }),
    delayOf("a", "past", { delayMs: 0, atMs: 5 }),
  );
  expect(payloadsAt(driver, 1_000)).toEqual(["past", "at", "2", "3", "1"]);
});

it("a delay counts from log time when the proposing node's clock is behind", () => {
  const driver = started();
  driver.timeMs -= 60_000;
  expect(driver.result(delayOf("t", "k"))).toMatchObject({ dueMs: START_MS + 1_000 });
});

it("a delayed message can be replaced or cancelled by topic and key until it is due", () => {
  const driver = started();
  driver.apply(delayOf("t", "k"), delayOf("u", "k"), delayOf("t", "gone"));
  driver.apply(delayOf("t", "k", { delayMs: 2_000 }, { payload: Buffer.from("renewed") }));
  expect([1, 2].map(() => outcome(driver, cancel("t", "gone")))).toEqual(["done", "delayed_not_found"]);
  expect(payloadsAt(driver, 1_999)).toEqual(["k"]);
  driver.timeMs += 1;
  const late = driver.apply(cancel("t", "k"));
  expect(late.results).toMatchObject([{ code: "delayed_not_found" }]);
  expect(appended(late)).toMatchObject([{ payload: Buffer.from("renewed") }]);
});

it("a backlog of due messages is published over several log entries, without splitting one publish's messages", () => {
  const driver = started();
  driver.apply(
    ...Array.from({ length: 4_000 }, (_, n) => delayOf("t", `${n}`)),
    batchOf("b", 3_000),
    delayOf("t", "z"),
  );
  expect([1, 2, 3, 4].map(() => tickAt(driver, 1_000).length)).toEqual([2_048, 4_952, 1, 0]);
  const large = { payload: Buffer.alloc(1024 * 1024) };
  driver.apply(...Array.from({ length: 5 }, (_, n) => delayOf("t", `${n}`, {}, large)));
  expect([1, 2].map(() => tickAt(driver, 2_000).length)).toEqual([4, 1]);
});

it("a repeated Idempotency-Key returns the first result, even after a restart or after publication", () => {
  const driver = started();
  const keyed = delayOf("t", "k", { idempotency: { key: "i", digest: "d" } });
  const again = { ...driver.result(keyed), replayed: true };
  driver.checkpoint();
  driver.restart();
  driver.timeMs += 500;
  expect(driver.result(keyed)).toEqual(again);
  expect(outcome(driver, { ...keyed, idempotency: { key: "i", digest: "e" } })).toBe("idempotency_conflict");
  expect(payloadsAt(driver, 1_000)).toEqual(["k"]);
  expect([driver.result(keyed), driver.machine.needsOf(keyed).memory]).toEqual([again, null]);
  expect(payloadsAt(driver, 9_000)).toEqual([]);
  expect(driver.result({ ...keyed, topic: "u" })).toMatchObject({ replayed: false });
});

it("a QoS 2 retransmission from a persistent session stores no second delayed message", () => {
  const driver = started();
  driver.apply(open("c"));
  const received = (key: string, epoch = 1) =>
    delayOf("t", key, { sessionNumber: 1, receipt: { epoch, packetId: 7 } });
  const outcomes = [received("a"), received("b"), received("c", 2)].map((command) =>
    outcome(driver, command),
  );
  expect(outcomes).toEqual(["delayed", "done", "session_displaced"]);
  expect(payloadsAt(driver, 1_000)).toEqual(["a"]);
});

describe("rejected delayed publishes", () => {
  it.each<[string, Partial<DelayCommand>]>([
    ["invalid_topic", { topic: "$delayed/1/t" }],
    ["topic_not_found", { autoCreate: false }],
    ["invalid_request", { delayMs: Number.MAX_SAFE_INTEGER }],
    ["invalid_request", { atMs: START_MS + 3_661 * 86_400_000 }],
  ])("a rejection with %s leaves the state unchanged", (code, changes) => {
    const driver = started();
    const other = started();
    other.apply({ kind: "tick" });
    expect(outcome(driver, delayOf("t", "k", changes))).toBe(code);
    expect(driver.machine.stateHash()).toBe(other.machine.stateHash());
  });

  it("the quota counts each message of a batch, and a replacement that exceeds it leaves the old message in place", () => {
    const driver = started({ delayedMessagesMax: 8 });
    const commands = [
      batchOf("a", 9),
      batchOf("a", 7),
      delayOf("t", "b"),
      delayOf("t", "c"),
      delayOf("t", "b"),
    ];
    commands.push(batchOf("b", 3));
    const [full, taken] = ["delayed_full", "delayed"];
    expect(commands.map((command) => outcome(driver, command))).toEqual([
      full,
      taken,
      taken,
      full,
      taken,
      full,
    ]);
    expect(payloadsAt(driver, 1_000).slice(6)).toEqual(["a6", "b"]);
    expect(outcome(driver, delayOf("t", "c"))).toBe(taken);
  });

  it("at the byte quota, a slightly larger replacement is still accepted", () => {
    const driver = started({ delayedBytesMax: 1_000 });
    const sized = (key: string, bytes: number) =>
      outcome(driver, delayOf("t", key, {}, { payload: Buffer.alloc(bytes) }));
    const outcomes = [sized("a", 950), sized("b", 50), sized("a", 1_050), sized("a", 1_200)];
    expect(outcomes).toEqual(["delayed", "delayed_full", "delayed", "delayed_full"]);
  });

  it("a message that cannot be published when due is counted, and does not block the others", () => {
    const driver = started({ topicsMax: 1 });
    driver.apply(delayOf("a", "1"), delayOf("b", "2"), delayOf("a", "3"));
    expect(payloadsAt(driver, 1_000)).toEqual(["1", "3"]);
    expect(delayedCounts(driver.machine)).toEqual({
      messages: 0,
      bytes: 0,
      topics: 0,
      published: 2,
      refused: 1,
      expired: 0,
      unauthorized: 0,
    });
    expect(outcome(driver, delayOf("b", "2"))).toBe("too_many_topics");
  });
});

describe("permissions for delayed messages", () => {
  const ANN: Identity = { ...loginOf("ann"), cookie: "c" };
  const by = (identity: Identity, command: Command): Command => ({
    ...command,
    actor: { revision: 1, identity },
  });
  const block = (blocked: boolean): AccessChange => ({ op: "set-user", name: "ann", blocked });
  const REMOVE: AccessChange = { op: "remove-user", name: "ann" };

  function closed(): Driver {
    const driver = started();
    driver.apply(
      change(user("ann"), { op: "set-issuer", name: "i", settings: "{}" }, grant("@users", "write", "t/%c")),
    );
    driver.apply(change(grant("@users", "write", "t")));
    return driver;
  }

  it.each<[string, Identity, Command, boolean]>([
    ["a logout", ANN, { kind: "log-out", user: "ann", cookie: "c", expiresAtMs: 2 * START_MS }, true],
    ["a new password", ANN, change({ op: "set-user", name: "ann", password: "new" }), true],
    ["a block that was lifted", ANN, change(block(true), block(false)), true],
    ["the removal of another user", TOKEN, change(REMOVE), true],
    ["new settings of the issuer", TOKEN, change({ op: "set-issuer", name: "i", settings: "[]" }), true],
    ["a revocation", ANN, change(revoke("@users", "write", "t")), false],
    ["a block", ANN, change(block(true)), false],
    ["a new user of the same name", ANN, change(REMOVE, user("ann")), false],
    ["the removal of the issuer", TOKEN, change({ op: "remove-issuer", name: "i" }), false],
  ])("are checked again when the message is due, after %s", (_, identity, command, isPublished) => {
    const driver = closed();
    expect(outcome(driver, by(identity, delayOf("t", "k")))).toBe("delayed");
    driver.checkpoint();
    driver.restart();
    driver.apply(command);
    expect(payloadsAt(driver, 1_000)).toEqual(isPublished ? ["k"] : []);
    expect(delayedCounts(driver.machine)).toMatchObject({ messages: 0, unauthorized: Number(!isPublished) });
  });

  it("are checked with the client id on submission and when due, without needing a session", () => {
    const driver = closed();
    const outcomes = ["dev", "other"].map((clientId) =>
      outcome(driver, by(ANN, delayOf("t/dev", clientId, { clientId }))),
    );
    expect([outcomes, payloadsAt(driver, 1_000)]).toEqual([["delayed", "not_authorized"], ["dev"]]);
  });

  it("are checked on replacing and cancelling, even if the proposing node missed the revocation", () => {
    const driver = closed();
    driver.apply(by(TOKEN, delayOf("t", "k")), change(block(true)));
    const attempts = [
      by(ANN, delayOf("t", "k", { delayMs: 9_000 })),
      by(ANN, cancel("t", "k")),
      by(ANONYMOUS_IDENTITY, cancel("t", "k")),
    ];
    expect(attempts.map((command) => outcome(driver, command))).toEqual([
      "login_failed",
      "login_failed",
      "login_required",
    ]);
    expect(outcome(driver, by(TOKEN, cancel("t", "k")))).toBe("done");
  });

  it("are those of an anonymous client if the message was submitted before any user existed", () => {
    const driver = started();
    const actor = { revision: 0, identity: OPEN_IDENTITY };
    driver.apply({ ...delayOf("public", "1"), actor }, { ...delayOf("private", "2"), actor });
    driver.apply(change(user("root"), grant("@everyone", "write", "public")));
    expect(payloadsAt(driver, 1_000)).toEqual(["1"]);
  });
});

it("admission control reserves memory for a new delayed message, but none for a replacement of the same size", () => {
  const driver = started();
  const command = delayOf("t", "k", {}, { retain: true, payload: Buffer.alloc(2_000) });
  const growth = driver.machine.needsOf(command).memory;
  driver.apply(command);
  expect(growth?.kind).toBe("lasting");
  const { memoryBytes, outsideBytes } = driver.machine.size;
  expect((growth?.bytes ?? 0) / (memoryBytes + outsideBytes)).toBeCloseTo(1, 1);
  expect(driver.machine.needsOf(command).memory).toBeNull();
});

describe("the records of delayed messages", () => {
  it("match the expected bytes", () => {
    const driver = started();
    const delay = delayOf("t", "k", { expirySeconds: 5, clientId: "c" }, { retain: true, contentType: "x" });
    driver.apply({ ...delay, actor: { revision: 0, identity: TOKEN } });
    expect(driver.machine.changedCount).toBe(1);
    driver.checkpoint();
    const own = driver.records().filter(({ key }) => key.startsWith("d/"));
    expect(own.map(({ key, value }) => `${key} ${Buffer.from(value).toString("hex")}`)).toEqual([
      "d/00000000 0202",
      "d/00000001 02e8dfc1a28c340174016b160301740169010102406701630001060105017800016b",
    ]);
  });

  it("fail to load with store_corrupt if truncated, duplicated or numbered beyond the counter", () => {
    const driver = started();
    driver.apply(delayOf("t", "k"), delayOf("t", "l"));
    driver.checkpoint();
    const [next, first, , ...rest] = driver.records();
    const cut = { key: first!.key, value: first!.value.subarray(0, -1) };
    const doubled = { key: "d/00000002", value: first!.value };
    for (const own of [[next!, cut], [next!, first!, doubled], [first!]])
      expect(() => Machine.load([...own, ...rest])).toThrow(
        expect.objectContaining({ code: "store_corrupt" }),
      );
  });

  it("load into the same state, even if commands are applied while a checkpoint is being written", async () => {
    const key = fc.constantFrom("a", "b", "c", "d");
    const step = fc.oneof(
      fc.tuple(key, key, fc.nat(3)).map(([topic, name, n]) => delayOf(topic, name, { delayMs: 1_000 * n })),
      fc.tuple(key, key).map(([topic, name]) => cancel(topic, name)),
      fc.constantFrom("time", "slice"),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
        const driver = started();
        const records = new Map<string, Uint8Array>();
        const slice = (): boolean => {
          const { changes, isLast } = driver.machine.takeSomeChanges(3);
          for (const { key, value } of changes)
            value === null ? records.delete(key) : records.set(key, value);
          return isLast;
        };
        for (const one of steps) {
          if (one === "time") driver.timeMs += 700;
          else if (one === "slice") slice();
          else driver.apply(one);
        }
        while (!slice());
        const machines = [driver.machine, Machine.load(recordsOf(records).reverse())];
        const last = {
          origin: "2",
          incarnation: 1,
          sequence: 1,
          timeMs: 2 * START_MS,
          commands: [delayOf("a", "a")],
        };
        const [kept, loaded] = machines.map((machine) => {
          const before = [machine.stateHash(), machine.size.memoryBytes, machine.nextDueMs()];
          return [before, appended(machine.apply(last, 1_000)), machine.stateHash()];
        });
        expect(loaded).toEqual(kept);
      }),
    );
  });
});
