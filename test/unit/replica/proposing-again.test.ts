/** Tests that each proposal is applied exactly once, even if it is lost in transit, in a leader change or in a snapshot install. */
import { beforeEach, describe, expect, test } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { Submitter } from "../../../src/replica/submitting/submitter.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { admissionOf } from "../../support/admission.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

const FIRST_PROBE = 2 ** 52 + 1;

describe("a submitter whose proposals can be lost", () => {
  let clock: ManualClock;
  let machine: Machine;
  /** The proposals in transit to the leader. Those that the test does not commit are lost. */
  let sent: Uint8Array[];
  let hasLeader: boolean;
  /** This node is the leader. */
  let isLeader: boolean;
  let isAlone: boolean;
  let isResting: boolean;
  let answers: string[];
  let index: number;
  let submitter: Submitter;

  beforeEach(() => {
    clock = new ManualClock();
    machine = new Machine();
    sent = [];
    hasLeader = true;
    isLeader = false;
    isAlone = false;
    isResting = false;
    answers = [];
    index = 1;
    submitter = createSubmitter(1);
  });

  /** Batches close at `proposalBytesTarget` bytes, so with 1 every command is its own batch. */
  function createSubmitter(proposalBytesTarget: number): Submitter {
    return new Submitter({
      origin: "1",
      incarnation: () => 7,
      propose: (payload) => {
        if (hasLeader) sent.push(payload);
        return hasLeader;
      },
      isLeader: () => isLeader,
      isAlone: () => isAlone,
      isResting: () => isResting,
      ...admissionOf(() => machine),
      clock,
      publishSeconds: { observe: () => undefined },
      limits: {
        proposalBytesTarget,
        proposalsInFlightMax: 3,
        queueWorkMax: 5_000,
        submitTimeoutMs: 3_000,
      },
    });
  }

  function submit(text: string): void {
    submitter.submit(publishOf("t", text), (result) => {
      if (result.kind === "published") answers.push(`${text}@${result.firstOffset}`);
      else if (result.kind === "failed") answers.push(`${text}:${result.code}`);
    });
  }

  /** Commits the sent proposals at these indexes, and loses the rest. */
  function commit(...places: number[]): void {
    const taken = sent;
    sent = [];
    for (const place of places) {
      const payload = taken[place];
      if (payload === undefined) throw new Error(`nothing was sent at ${place}`);
      index += 1;
      submitter.applied(machine.apply(decodeEnvelope(payload), index));
    }
  }

  const sequences = (): number[] => sent.map((payload) => decodeEnvelope(payload).sequence);

  test("proposes all in-flight batches again in order after a leader change, and the queued ones after them", () => {
    for (const text of ["a", "b", "c", "d"]) submit(text);
    expect(sequences()).toEqual([1, 2, 3]);
    sent = [];
    submitter.proposeAgain();
    expect(sequences()).toEqual([1, 2, 3]);
    commit(0, 1, 2);
    expect(sequences()).toEqual([4]);
    commit(0);
    expect(answers).toEqual(["a@0", "b@1", "c@2", "d@3"]);
  });

  test("completes a batch only once if both it and its retry are committed", () => {
    submit("a");
    submit("b");
    submitter.proposeAgain();
    expect(sequences()).toEqual([1, 2, 1, 2]);
    commit(0, 2, 1, 3);
    expect(answers).toEqual(["a@0", "b@1"]);
    expect(submitter.pendingCommands).toBe(0);
  });

  test("detects a lost batch when later ones arrive out of order, and proposes them all again once", () => {
    for (const text of ["a", "b", "c"]) submit(text);
    clock.advance(50);
    commit(1, 2);
    expect(answers).toEqual([]);
    expect(sequences()).toEqual([1, 2, 3]);
    commit(0, 1, 2);
    expect(answers).toEqual(["a@0", "b@1", "c@2"]);
  });

  test("retries a batch that is not applied, with a longer timeout each time", () => {
    submit("a");
    sent = [];
    expect(proposedAgainMs(2_900)).toEqual([500, 1_500]);
  });

  /** The times at which a batch is proposed again during `forMs`, while nothing is applied. */
  function proposedAgainMs(forMs: number): number[] {
    const fromMs = clock.monotonicMs();
    const timesMs: number[] = [];
    for (let ms = 0; ms < forMs; ms += 50) {
      clock.advance(50);
      if (sequences().some((sequence) => sequence < FIRST_PROBE)) timesMs.push(clock.monotonicMs() - fromMs);
      sent = [];
    }
    return timesMs;
  }

  test("waits longer before a retry if the previous commit was slow", () => {
    submit("a");
    clock.advance(450);
    submit("b");
    commit(0);
    expect(proposedAgainMs(800)).toEqual([]);
    expect(proposedAgainMs(300)).toEqual([250]);
  });

  test("caps the retry timeout if the previous commit waited through an outage", () => {
    submit("a");
    clock.advance(60_000);
    sent = sent.slice(0, 1);
    commit(0);
    submit("b");
    sent = [];
    expect(proposedAgainMs(9_000)).toEqual([8_000]);
  });

  test.each([
    ["before an earlier batch, proposes that batch again", [3], [1, 2]],
    ["after a slow batch, proposes nothing again", [0, 3], []],
  ])(
    "sends a small probe proposal to detect losses, and when the probe is committed %s",
    (_, places, again) => {
      submit("a");
      clock.advance(2_600);
      submit("b");
      expect(sequences()).toEqual([1, 1, 1, FIRST_PROBE, 2]);
      commit(...places);
      expect(sequences()).toEqual(again);
    },
  );

  test("does not retry while it is the leader, so a slow disk causes no duplicate entries", () => {
    isLeader = true;
    submit("a");
    sent = [];
    expect(proposedAgainMs(2_900)).toEqual([]);
    isLeader = false;
    expect(proposedAgainMs(100)).toEqual([100]);
  });

  test("retries even as the leader if Raft did not accept the repeated proposal", () => {
    submit("a");
    sent = [];
    hasLeader = false;
    isLeader = true;
    submitter.proposeAgain();
    hasLeader = true;
    expect(proposedAgainMs(600)).toEqual([50]);
  });

  test("queues commands while there is no leader, and proposes them once there is one", () => {
    hasLeader = false;
    submit("a");
    submit("b");
    clock.advance(400);
    expect(sent).toEqual([]);
    hasLeader = true;
    clock.advance(50);
    expect(sequences()).toEqual([1, 2]);
    commit(0, 1);
    expect(answers).toEqual(["a@0", "b@1"]);
  });

  test("a single node proposes all its batches during a pause, before their deadlines", () => {
    isAlone = isLeader = isResting = true;
    for (const text of ["a", "b", "c", "d", "e"]) submit(text);
    clock.advance(500);
    expect(sent).toHaveLength(5);
  });

  test("a single node has its usual timeout again after a pause", () => {
    isAlone = isLeader = isResting = true;
    submit("a");
    clock.advance(4_000);
    isResting = false;
    commit(0);
    clock.advance(1);
    submit("b");
    clock.advance(3_500);
    expect(answers).toEqual(["a@0", "b:outcome_unknown"]);
  });

  test("a pause does not extend the timeout of a member that has peers", () => {
    isResting = true;
    submit("a");
    clock.advance(3_500);
    expect(answers).toEqual(["a:outcome_unknown"]);
  });

  test("reports outcome_unknown after the timeout, and still commits the batch, whose commands are then too late", () => {
    submit("a");
    sent = [];
    clock.advance(3_500);
    expect(answers).toEqual(["a:outcome_unknown"]);
    expect(submitter.pendingCommands).toBe(1);
    submit("b");
    sent = [];
    submitter.proposeAgain();
    expect(sequences()).toEqual([1, 2]);
    commit(0, 1);
    expect(answers).toEqual(["a:outcome_unknown", "b@0"]);
    expect(submitter.pendingCommands).toBe(0);
  });

  test("also times out a command that is queued behind other batches", () => {
    submitter = createSubmitter(1_000);
    submit("a");
    clock.turn();
    expect(sequences()).toEqual([1]);
    hasLeader = false;
    submit("b");
    clock.advance(3_500);
    expect(answers).toEqual(["a:outcome_unknown", "b:outcome_unknown"]);
    submit("c");
    hasLeader = true;
    sent = [];
    submitter.proposeAgain();
    commit(0, 1, 2);
    expect(answers.slice(2)).toEqual(["c@0"]);
    expect(submitter.pendingCommands).toBe(0);
  });

  test("reports outcome_unknown for batches whose results it missed because it installed a snapshot", () => {
    for (const text of ["a", "b", "c"]) submit(text);
    submitter.restored(7, 2);
    expect(answers).toEqual(["a:outcome_unknown", "b:outcome_unknown"]);
    expect(submitter.pendingCommands).toBe(1);
    for (const payload of sent.slice(0, 2)) {
      index += 1;
      machine.apply(decodeEnvelope(payload), index);
    }
    commit(2);
    expect(answers.at(-1)).toBe("c@2");
  });

  test("ignores a snapshot that knows only an earlier incarnation of this node", () => {
    submit("a");
    submitter.restored(6, 100);
    expect(answers).toEqual([]);
    commit(0);
    expect(answers).toEqual(["a@0"]);
  });
});
