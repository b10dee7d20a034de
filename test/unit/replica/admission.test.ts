/** Tests admission control on a real state machine, by submitting commands as the protocol servers do. */

import { describe, expect, it } from "vitest";
import type { Identity } from "../../../src/base/access/model.ts";
import { canHold, chargedBytesOf, memoryLimitOf } from "../../../src/base/limits/limits.ts";
import { Reservation } from "../../../src/replica/admission/ledger.ts";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { DiskQuotas } from "../../../src/replica/disk/disk-quotas.ts";
import { LocalBroker, type LocalBrokerOptions } from "../../../src/replica/local-broker.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { type Command, immediateWrite } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { WrittenBytes } from "../../../src/state-machine/written-bytes.ts";
import { admissionOf } from "../../support/admission.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { MemoryMessageStore } from "../../support/memory-store.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { started } from "../consumers/script.ts";
import { delayOf, everyOf } from "../state-machine/delay-script.ts";
import { appended } from "../state-machine/driver.ts";
import { GRANTED, GROUPED, PLAIN, RULES, transactionOf } from "../state-machine/greedy-commands.ts";
import { open, TICK, willOf } from "../state-machine/session-script.ts";

const MIB = 2 ** 20;
const LIMIT = 8 * MIB;
const payload = new Uint8Array(100_000);

function node(
  behaviour = NEWEST_CLUSTER_VERSION,
  more: Partial<LocalBrokerOptions> = {},
  limitBytes = LIMIT,
) {
  const driver = started({}, behaviour);
  driver.apply(RULES);
  const { machine } = driver;
  const room = { spareBytes: 1e12, sharedBytes: 30 * MIB, processes: 1, waitingBytes: 0 };
  const diskShares = new DiskQuotas({ machine: () => machine, freeSpace: () => room });
  const { admission, ledger } = admissionOf(() => machine, { limitBytes, diskQuotas: diskShares });
  const broker = new LocalBroker({
    admission,
    replica: { machine },
    submitter: { submit: (command, done) => done(driver.result(command)) },
    nowMs: () => driver.timeMs,
    wallMs: () => driver.timeMs,
    ...more,
  } as LocalBrokerOptions);
  function submit(command: Command, identity?: Identity): string {
    const results: CommandResult[] = [];
    const waiting = Object.assign(new Reservation(identity?.user ?? null), { bytes: room.waitingBytes });
    ledger.add(waiting);
    broker.submit(command, (result) => results.push(result), identity);
    ledger.dequeue(waiting);
    return results.map((result) => (result.kind === "failed" ? result.code : result.kind)).join();
  }
  return { driver, machine, submit, room, ledger };
}

const tinyDelays = (count: number, round: number): Command =>
  transactionOf(Array.from({ length: count }, (_, n) => delayOf("t/a", `${round}-${n}`)));

describe("a user with 250 grants", () => {
  it("gets memory_full before its many tiny delayed messages can exhaust a 512 MiB node", () => {
    const limitBytes = memoryLimitOf({ heapBytes: 256 * MIB, totalBytes: 512 * MIB });
    const inFlight: (() => void)[] = [];
    const submitter = {
      submit(command: Command, done: Done, reservation: Reservation): void {
        ledger.add(reservation);
        inFlight.push(() => {
          ledger.dequeue(reservation);
          ledger.releaseGrowth(reservation);
          done(driver.result(command));
        });
      },
    };
    const { driver, machine, submit, ledger } = node(
      NEWEST_CLUSTER_VERSION,
      { submitter } as Partial<LocalBrokerOptions>,
      limitBytes,
    );
    const answers: string[] = [];
    // Submit up to forty commands at a time, and continue until the node reports memory_full.
    while (answers.length < 200 && !answers.includes("memory_full")) {
      for (let n = 0; n < 40 && answers.at(-1) !== "memory_full"; n += 1) {
        answers.push(submit(tinyDelays(1_000, answers.length), GRANTED));
        if (answers.at(-1) === "overloaded") break;
      }
      for (const apply of inFlight.splice(0)) apply();
    }
    expect(answers.at(-1)).toBe("memory_full");
    expect(chargedBytesOf(machine.size)).toBeLessThan(limitBytes);
    expect([submit(tinyDelays(1_000, 999), PLAIN), inFlight.length]).toEqual(["", 1]);
  });

  it("causes a checkpoint during the replay of its many delayed messages, so that memory is not exhausted", async () => {
    const stateStore = new MemoryStateStore();
    const ignore = (): void => undefined;
    const replica = new Replica({
      stateStore,
      messageStore: new MemoryMessageStore(),
      onEffect: ignore,
      onApplied: ignore,
      onBroken: ignore,
    });
    await replica.open();
    const transactions = [1, 2, 3, 4, 5].map((round) => ({
      ...tinyDelays(1_000, round),
      actor: { revision: 1, identity: GRANTED },
    }));
    const envelope = envelopeOf({ kind: "adopt-behaviour", clusterVersion: 7 }, RULES, ...transactions);
    replica.apply([{ index: 1, term: 1, data: encodeEnvelope({ ...envelope, sequence: 1 }) }]);
    await replica.rest();
    expect([replica.machine.delays.messages, replica.durableIndex]).toEqual([5_000, 1]);
  });

  it("has delayed messages from an earlier release, which still load on a node with little memory", () => {
    const { driver } = node(7);
    for (const round of [1, 2])
      driver.apply({ ...tinyDelays(1_000, round), actor: { revision: 1, identity: GRANTED } });
    driver.checkpoint();
    const given = { heapBytes: 80 * MIB, totalBytes: 64 * MIB };
    const loaded = Machine.load(driver.records(), {}, given);
    expect(loaded.delays.bytes).toBeGreaterThan(20 * MIB);
    expect([canHold(given, driver.machine.size), loaded.stateHash()]).toEqual([
      true,
      driver.machine.stateHash(),
    ]);
    driver.timeMs += 2_000;
    expect(appended(driver.apply(TICK)).length).toBeGreaterThan(0);
    for (const { topic, key } of [...driver.machine.delayed()])
      driver.apply({ kind: "cancel-delay", topic, key });
    expect(chargedBytesOf(driver.machine.size)).toBeLessThan(10_000);
  });
});

it.each<[string, (n: number) => Command[], Identity?]>([
  [
    "retained wills from repeated takeovers of one client",
    (n) => [open("c", { identity: PLAIN, will: willOf(`w/${1_000 + n}`, { retain: true, payload }) })],
  ],
  ["sessions with many groups", (n) => [open(`c${n}`, { identity: GROUPED })]],
  [
    "schedules with the retain flag",
    (n) => [everyOf(`t/${n}`, "k", 1_000, { retain: true, payload })],
    PLAIN,
  ],
])("%s are rejected before they exhaust the node's memory", (_, make, identity) => {
  const { driver, machine, submit } = node();
  let rounds = 0;
  while (rounds < 2_000 && !make(rounds).some((command) => submit(command, identity) === "memory_full"))
    rounds += 1;
  driver.timeMs += 2_000;
  driver.apply({
    kind: "recur",
    occurrences: [...machine.delayed()].map(({ number, dueMs }) => ({ number, dueMs, nextMs: 0 })),
  });
  driver.checkpoint();
  expect(rounds).toBeLessThan(2_000);
  expect(machine.size.memoryBytes + machine.size.outsideBytes).toBeLessThan(1.25 * LIMIT);
});

it("a JSON patch needs free disk space for the whole resulting document", () => {
  const { submit, room } = node();
  const patch = (topic: string) =>
    transactionOf([immediateWrite(publishOf(topic, '{"b":1}', {}, { retain: true }), null, MIB)]);
  submit(publishOf("large", JSON.stringify({ a: "x".repeat(60_000) }), {}, { retain: true }), PLAIN);
  room.spareBytes = 300_000;
  expect([submit(patch("large"), PLAIN), submit(patch("small"), PLAIN)]).toEqual(["disk_full", "published"]);
});

describe("the last free space on a disk", () => {
  const large = publishOf("t/a", "", {}, { payload });
  const small = publishOf("t/a", "21.5");

  it("is kept for the users that write little, even on the same topic", () => {
    const { submit, room } = node();
    room.spareBytes = 100 * MIB;
    while (submit(large, GRANTED) === "published") room.spareBytes -= payload.length;
    expect(room.spareBytes / MIB).toBeCloseTo(30, 0);
    expect([large, small].map((command) => submit(command, PLAIN))).toEqual(["published", "published"]);
    room.spareBytes -= MIB;
    expect(submit(small, GRANTED)).toBe("disk_full");
    const connect = open("reader", {
      identity: GRANTED,
      cleanStart: true,
      expirySeconds: 0,
      will: willOf("t/a"),
    });
    expect(submit(connect)).not.toBe("disk_full");
    room.spareBytes -= 15 * MIB;
    expect(submit(connect)).toBe("disk_full");
    room.spareBytes += 15 * MIB;
    room.spareBytes += 2 * MIB;
    expect(submit(large, GRANTED)).toBe("published");
  });

  it("cannot be used up by one user's simultaneous writes on all members", () => {
    const { submit, room } = node();
    Object.assign(room, { spareBytes: 90 * MIB, processes: 3, waitingBytes: 10 * MIB });
    expect(submit(large, PLAIN)).toBe("overloaded");
    room.waitingBytes = 9 * MIB;
    expect(submit(large, PLAIN)).toBe("published");
  });

  it("is reserved for the copies that a snapshot will make of uncommitted messages", () => {
    const retained = publishOf("t/a", "", {}, { payload, retain: true });
    const delayed = { ...delayOf("t/a", "key"), messages: large.messages };
    for (const [command, mibMax] of [
      [retained, 6],
      [delayed, 5],
    ] as const) {
      const { submit, room } = node();
      Object.assign(room, { spareBytes: 90 * MIB, processes: 3, waitingBytes: mibMax * MIB });
      expect(submit(command, PLAIN)).toBe("overloaded");
      room.waitingBytes -= MIB;
      expect(submit(command, PLAIN)).toMatch(/published|delayed/);
    }
  });

  it("is charged for a user's delayed messages before they are due", () => {
    const { submit, room } = node();
    Object.assign(room, { spareBytes: 2 * MIB, sharedBytes: 0 });
    const answers = Array.from({ length: 30 }, (_, n) =>
      submit({ ...delayOf("t/a", `${n}`), messages: large.messages }, PLAIN),
    );
    expect(answers.indexOf("disk_full")).toBe(6);
    expect(submit(large, GRANTED)).toBe("published");
  });

  it("is divided between users by how much each has written, even with 100,000 short-lived users", () => {
    const written = new WrittenBytes();
    written.add("large", 3e9);
    written.add("middle", 1e9);
    for (let n = 0; n < 100_000; n += 1) written.add(`token-${n}`, 1);
    expect(["large", "middle", "token-0"].map((user) => Math.round(written.partOf(user, 100)))).toEqual([
      75, 25, 0,
    ]);
    for (let n = 0; n < 40; n += 1) written.add("middle", 1e9);
    expect(written.partOf("large", 100)).toBeLessThan(1);
  });
});

describe("two delayed messages with the same key in a transaction", () => {
  const twice = transactionOf([
    immediateWrite(publishOf("now", "x"), null),
    delayOf("a", "k"),
    delayOf("a", "k"),
  ]);

  it("are rejected by admission control", () => {
    const { machine, submit } = node();
    expect([submit(twice, PLAIN), machine.head]).toEqual(["invalid_request", 0]);
    expect(submit(transactionOf([delayOf("a", "k"), delayOf("b", "k")]), PLAIN)).toBe("published");
  });

  it("are rejected by the state machine, except in cluster version 7", () => {
    expect(started({}, 7).result(twice).kind).toBe("published");
    expect(started().result(twice)).toMatchObject({ detail: expect.stringContaining('have the key "k"') });
  });
});

it("a transaction that writes to a topic whose retention quota is full is rejected before it reaches the log", () => {
  const { driver, machine, submit } = node();
  driver.apply(
    { kind: "set-retention", rule: { filter: "full/#", bytes: 100, whenFull: "refuse" } },
    publishOf("full/a", "x"),
  );
  const { appliedIndex } = machine;
  const answer = submit(transactionOf([delayOf("free", "k"), delayOf("full/a", "k")]), PLAIN);
  expect([answer, machine.appliedIndex]).toEqual(["retention_full", appliedIndex]);
});
