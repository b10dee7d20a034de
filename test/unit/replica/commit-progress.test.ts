/** Tests when a process concludes that it cannot commit. */
import { expect, it, test } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { CommitProgress } from "../../../src/replica/submitting/commit-progress.ts";
import { ContactWatch } from "../../../src/replica/watches/contact-watch.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { statusOf } from "../overview/member-views.ts";

interface State {
  readonly pendingCommands?: number;
  readonly appliesBatch?: boolean;
  readonly isOvertaken?: boolean;
  readonly appliedIndex?: number;
  readonly matchIndex?: number;
  readonly isOverloaded?: boolean;
  readonly isPaused?: boolean;
  readonly isAlone?: boolean;
}

/** Runs 60 checks, and returns the numbers of those after which the process could not commit. */
function stuckChecks(stateAt: (check: number) => State): number[] {
  const clock = new ManualClock();
  const progress = new CommitProgress({ clock, origin: "1", propose: () => true }, () => undefined);
  const submitter = { pendingCommands: 0, progress, submit: () => undefined };
  const lifecycle = { cannotCommit: false, isPaused: false, knowsLeader: true, cutOffIs: () => undefined };
  let state: State = {};
  new ContactWatch({
    status: () => ({
      ...statusOf(3),
      appliedIndex: state.appliedIndex ?? 1,
      members: statusOf(3).members.map((member) => ({ ...member, matchIndex: state.matchIndex ?? 0 })),
    }),
    submitter,
    barrier: async () => undefined,
    isAlone: () => state.isAlone === true,
    stalls: { overloadMs: () => (state.isOverloaded ? 40_000 : null) },
    beatMs: 500,
    clock,
    logMs: () => 0,
    lifecycle,
    logger: silentLogger,
  }).start();
  return Array.from({ length: 60 }, (_, check) => check).filter((check) => {
    state = stateAt(check);
    submitter.pendingCommands = state.pendingCommands ?? 0;
    lifecycle.isPaused = state.isPaused === true;
    if (state.appliesBatch) progress.finished();
    if (state.isOvertaken) progress.arrived({ sequence: 2, outcome: "out-of-order" }, 1);
    clock.advance(1_000);
    return lifecycle.cannotCommit;
  });
}

test.each<[string, (check: number) => State]>([
  ["its commands wait and nothing is applied", () => ({ pendingCommands: 1 })],
  ["it leads, and only the entries of others wait", () => ({ matchIndex: 2 })],
  [
    "entries are applied, but its own batch is lost",
    (check) => ({ pendingCommands: 1, appliedIndex: check, isOvertaken: true }),
  ],
])("a process cannot commit after 15 periods if %s", (_, stateAt) => {
  expect(stuckChecks(stateAt)[0]).toBe(15);
});

test.each<[string, (check: number) => State]>([
  ["it is idle", () => ({})],
  ["commits are slow", (check) => ({ pendingCommands: 9_999, appliedIndex: Math.floor(check / 14) })],
  ["its batch waits behind those of others", (check) => ({ pendingCommands: 1, appliedIndex: check })],
  [
    "only some of its batches are lost",
    (check) => ({
      pendingCommands: 1,
      appliedIndex: check,
      appliesBatch: check % 14 === 0,
      isOvertaken: true,
    }),
  ],
  ["it is overloaded", () => ({ pendingCommands: 1, isOverloaded: true })],
  ["it is paused", () => ({ pendingCommands: 1, isPaused: true })],
  ["it is alone", () => ({ pendingCommands: 1, isAlone: true })],
])("a process is not stuck if %s", (_, stateAt) => {
  expect(stuckChecks(stateAt)).toEqual([]);
});

it("idle time does not count, and the state ends with the first commit", () => {
  const stateAt = (check: number): State => (check >= 20 && check < 37 ? { pendingCommands: 1 } : {});
  expect(stuckChecks(stateAt)).toEqual([35, 36]);
});
