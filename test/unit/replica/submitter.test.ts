/** Tests that the submitter collects commands while a batch is in flight, returns results in order, and rejects commands under overload. */

import { beforeEach, describe, expect, test } from "vitest";
import { Scheduler } from "../../../common/scheduler.ts";
import type { ErrorCode } from "../../../src/base/errors.ts";
import type { Clock } from "../../../src/base/runtime/clock.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Resources } from "../../../src/replica/admission/check.ts";
import { Reservation } from "../../../src/replica/admission/ledger.ts";
import { checkQueue } from "../../../src/replica/admission/process-checks.ts";
import { Submitter } from "../../../src/replica/submitting/submitter.ts";
import type { SubmitterOptions } from "../../../src/replica/submitting/submitter-options.ts";
import type { Command, PublishCommand } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { Needs } from "../../../src/state-machine/needs.ts";
import { admissionOf, type TestAdmission } from "../../support/admission.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

/** A clock whose tasks run only when the test calls `run`. */
class ScriptedClock implements Clock {
  readonly scheduler: Scheduler = new Scheduler(this);
  tasks: (() => void)[] = [];
  nowMs = (): number => 1_000;
  monotonicMs = (): number => 0;
  after = (_delayMs: number, task: () => void): (() => void) => this.soon(task);
  every = (): (() => void) => () => undefined;

  soon(task: () => void): () => void {
    this.tasks.push(task);
    return () => {
      this.tasks = this.tasks.filter((each) => each !== task);
    };
  }

  run(): void {
    const tasks = this.tasks;
    this.tasks = [];
    for (const task of tasks) task();
  }
}

const publish = (text: string, topic = "t"): Command => publishOf(topic, text);

describe("Submitter", () => {
  let clock: ScriptedClock;
  let machine: Machine;
  let proposed: Uint8Array[];
  let takes: boolean;
  let refusal: (command: Command) => ErrorCode | null;
  let answers: string[];
  let index: number;
  let control: TestAdmission;

  beforeEach(() => {
    clock = new ScriptedClock();
    machine = new Machine();
    proposed = [];
    takes = true;
    refusal = () => null;
    answers = [];
    index = 1;
  });

  function create(
    limits: Partial<SubmitterOptions["limits"] & Resources["queueLimits"]> = {},
    isAlone = false,
  ): Submitter {
    const queueLimits = { submitBytesMax: 10_000, submitCommandsMax: 1_000, ...limits };
    control = admissionOf(() => machine, { queueLimits, unavailability: (command) => refusal(command) });
    return new Submitter({
      origin: "1",
      incarnation: () => 7,
      propose: (payload) => {
        if (takes) proposed.push(payload);
        return takes;
      },
      isLeader: () => false,
      isAlone: () => isAlone,
      ...control,
      clock,
      publishSeconds: { observe: () => undefined },
      limits: {
        proposalBytesTarget: 1_000,
        proposalsInFlightMax: 2,
        submitTimeoutMs: 10_000,
        queueWorkMax: queueLimits.submitBytesMax / 2,
        ...queueLimits,
      },
    });
  }

  function submit(submitter: Submitter, text: string): void {
    submitter.submit(publish(text), (result) => {
      answers.push(
        result.kind === "published" ? `${text}@${result.firstOffset}` : `${text}:${describeFailure(result)}`,
      );
    });
  }

  /** Submits a user's command that causes `causedBytes` of further writes, if the queue admits it. */
  function submitAs(submitter: Submitter, command: Command, user: string | null, causedBytes: number): void {
    const reservation = new Reservation(user);
    const needs = Object.assign(new Needs(), { causedBytes });
    if (checkQueue({ command, identity: undefined, user: user ?? "", needs, reservation }, control) === null)
      submitter.submit(command, () => undefined, reservation);
  }

  function describeFailure(result: { kind: string; code?: string }): string {
    return result.code ?? result.kind;
  }

  /** Commits the oldest proposal, and applies it on this node. */
  function commit(submitter: Submitter): void {
    const payload = proposed.shift();
    if (payload === undefined) throw new Error("nothing was proposed");
    index += 1;
    submitter.applied(machine.apply(decodeEnvelope(payload), index));
  }

  const payloadsOf = (bytes: Uint8Array | undefined): string[] =>
    decodeEnvelope(bytes ?? new Uint8Array()).commands.flatMap((command) =>
      command.kind === "publish"
        ? command.messages.map(({ payload }) => Buffer.from(payload).toString())
        : [],
    );

  test("proposes commands that arrive in the same event loop turn as one batch", () => {
    const submitter = create();
    submit(submitter, "a");
    submit(submitter, "b");
    expect(proposed).toEqual([]);
    clock.run();
    expect(proposed).toHaveLength(1);
    expect(payloadsOf(proposed[0])).toEqual(["a", "b"]);
  });

  test.each([
    ["bytes", { submitBytesMax: 200 }, 0],
    ["commands", { submitCommandsMax: 20 }, 0],
    ["caused bytes", {}, 3_000],
  ])("rejects only the user that has filled the queue's limit on %s", (_, limits, causedBytes) => {
    const submitter = create(limits);
    const isTaken = (user: string, copied: number): boolean => {
      const before = submitter.pendingCommands;
      submitAs(submitter, publish("a"), user, copied);
      return submitter.pendingCommands > before;
    };
    const fill = (): number =>
      Array.from({ length: 200 }).filter(() => isTaken("greedy", causedBytes)).length;
    const taken = fill();
    expect(taken).toBeLessThan(200);
    expect(isTaken("ana", 0)).toBe(true);
    clock.run();
    while (proposed.length > 0) commit(submitter);
    expect([control.ledger.bytes, fill()]).toEqual([0, taken]);
  });

  test.each(["greedy", null])(
    "still queues ordinary commands after user %s submits commands that would write gigabytes",
    (user) => {
      const submitter = create();
      for (let count = 0; count < 3; count += 1) submitAs(submitter, publish("a"), user, 1e9);
      const before = submitter.pendingCommands;
      submitAs(submitter, publish("b"), user && "ana", 0);
      submitter.submit({ kind: "tick" }, () => undefined);
      expect([before, submitter.pendingCommands]).toEqual([2, 4]);
    },
  );

  test("ends a batch before its commands would write more data than the state machine allows per batch", () => {
    const submitter = create({ submitBytesMax: 1e9, proposalsInFlightMax: 4 });
    for (const [text, causedBytes] of Object.entries({ a: 1e5, b: 1e5, c: 4e6 }))
      submitAs(submitter, publish(text), null, causedBytes);
    clock.run();
    expect(proposed.map(payloadsOf)).toEqual([["a", "b"], ["c"]]);
  });

  test("returns results only when the batch is applied, in submission order", () => {
    const submitter = create();
    submit(submitter, "a");
    submit(submitter, "b");
    clock.run();
    expect(answers).toEqual([]);
    commit(submitter);
    expect(answers).toEqual(["a@0", "b@1"]);
  });

  test("fills the next batch while one is in flight, and proposes it when the first is applied", () => {
    const submitter = create();
    submit(submitter, "a");
    clock.run();
    submit(submitter, "b");
    submit(submitter, "c");
    clock.run();
    expect(proposed).toHaveLength(1);
    commit(submitter);
    expect(payloadsOf(proposed[0])).toEqual(["b", "c"]);
  });

  test.each([
    { where: "a slow cluster", commitMs: 8, isAlone: false, batches: ["0", "2.5", "5", "7.5"] },
    { where: "a quick cluster", commitMs: 0.1, isAlone: false, batches: ["0", "1.25", "2.5", "3.75"] },
    { where: "a node alone", commitMs: 8, isAlone: true, batches: ["0"] },
  ])("in $where, proposes batches that end with the commands submitted at $batches ms", (each) => {
    const submitter = create({ proposalsInFlightMax: 4, queueWorkMax: 1e6 }, each.isAlone);
    submit(submitter, "timed");
    clock.run();
    clock.monotonicMs = () => each.commitMs;
    commit(submitter);
    for (let ms = 0; ms <= 10; ms += 1.25) {
      clock.monotonicMs = () => 100 + ms;
      submit(submitter, String(ms));
      clock.run();
    }
    expect(proposed.map((batch) => payloadsOf(batch).at(-1))).toEqual(each.batches);
    while (proposed.length > 0) commit(submitter);
    expect(answers).toHaveLength(10);
  });

  test("proposes a batch at once when it reaches the target size, up to the in-flight limit", () => {
    const submitter = create({ proposalBytesTarget: 100 });
    for (const letter of ["a", "b", "c"]) submit(submitter, letter.repeat(100));
    expect(proposed).toHaveLength(2);
    commit(submitter);
    expect(proposed).toHaveLength(2);
    commit(submitter);
    commit(submitter);
    expect(answers.map((answer) => answer.slice(-2))).toEqual(["@0", "@1", "@2"]);
  });

  test("stamps each batch with the origin, the incarnation and the next sequence number", () => {
    const submitter = create();
    for (const letter of ["a", "b"]) {
      submit(submitter, letter);
      clock.run();
      const { origin, incarnation, sequence, timeMs } = decodeEnvelope(proposed[0] ?? new Uint8Array());
      expect([origin, incarnation, sequence, timeMs]).toEqual(["1", 7, letter === "a" ? 1 : 2, 1_000]);
      commit(submitter);
    }
  });

  test("retries a proposal that Raft does not accept, unchanged and in order", () => {
    const submitter = create();
    takes = false;
    submit(submitter, "a");
    clock.run();
    submit(submitter, "b");
    expect(proposed).toEqual([]);
    takes = true;
    clock.run();
    expect(proposed.flatMap(payloadsOf)).toEqual(["a", "b"]);
    while (proposed.length > 0) commit(submitter);
    expect(answers).toEqual(["a@0", "b@1"]);
  });

  test("counts the messages of a command as work, until it is applied", () => {
    const submitter = create();
    const one = publish("a") as PublishCommand;
    submitter.submit({ ...one, messages: Array(30).fill(one.messages[0]) }, () => undefined);
    expect([submitter.pendingBytes < 500, submitter.writes.isBusy]).toEqual([true, true]);
    clock.run();
    commit(submitter);
    expect([control.ledger.work, submitter.writes.isBusy]).toEqual([0, false]);
  });

  test("rejects a command as overloaded at the queue limit, and does not propose it", () => {
    const submitter = create({ submitCommandsMax: 2 });
    for (const letter of ["a", "b", "c"]) submit(submitter, letter);
    expect(answers).toEqual(["c:overloaded"]);
    clock.run();
    expect(payloadsOf(proposed[0])).toEqual(["a", "b"]);
  });

  test("releases the queued bytes of applied batches, so repeated submissions never overload it", () => {
    const submitter = create({ submitBytesMax: 400, proposalBytesTarget: 100 });
    for (let round = 0; round < 20; round += 1) {
      submit(submitter, "x".repeat(150));
      while (proposed.length > 0) commit(submitter);
    }
    expect(answers.filter((answer) => answer.includes("overloaded"))).toEqual([]);
    expect(submitter.writes.isBusy).toBe(false);
  });

  test.each(["disk_full", "not_ready"] as const)(
    "rejects a command with %s when the node reports that state",
    (code) => {
      const submitter = create();
      refusal = () => code;
      submit(submitter, "a");
      expect(answers).toEqual([`a:${code}`]);
    },
  );

  test("proposes a deletion while the node rejects publishes", () => {
    const submitter = create();
    refusal = (command) => (command.kind === "publish" ? "disk_full" : null);
    submit(submitter, "a");
    submitter.submit({ kind: "delete-topic", topic: "t" }, ({ kind }) => answers.push(kind));
    clock.run();
    expect(answers).toEqual(["a:disk_full"]);
    expect(decodeEnvelope(proposed[0] ?? new Uint8Array()).commands.map(({ kind }) => kind)).toEqual([
      "delete-topic",
    ]);
  });

  test("does not propose a new batch before an earlier batch whose retry Raft refused", () => {
    const submitter = create();
    submit(submitter, "a");
    clock.run();
    proposed.length = 0;
    takes = false;
    submitter.proposeAgain();
    takes = true;
    submit(submitter, "b".repeat(1_000));
    expect(proposed.map((payload) => decodeEnvelope(payload).sequence)).toEqual([1, 2]);
  });

  test("fails all queued and in-flight commands when it is told to abandon them", () => {
    const submitter = create();
    submit(submitter, "a");
    clock.run();
    submit(submitter, "b");
    submitter.abandon("shutting_down");
    expect(answers).toEqual(["a:shutting_down", "b:shutting_down"]);
    expect(submitter.pendingCommands).toBe(0);
  });

  test("ignores applied entries from another node or an earlier incarnation", () => {
    const submitter = create();
    submit(submitter, "a");
    clock.run();
    const theirs = {
      origin: "2",
      incarnation: 7,
      sequence: 1,
      outcome: "applied",
      results: [],
      effects: [],
    } as const;
    submitter.applied(theirs);
    submitter.applied({ ...theirs, origin: "1", incarnation: 6 });
    expect(answers).toEqual([]);
    commit(submitter);
    expect(answers).toEqual(["a@0"]);
  });
});
