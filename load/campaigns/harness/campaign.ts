/** The parts that all campaigns share: violations, the loop over rounds, and a directory that is kept after a failure. */

import { isDeepStrictEqual } from "node:util";
import { keepDirectory, removeDirectory, temporaryDirectory, waitUntil } from "../../lib/support.ts";

export type ViolationKind =
  | "missing"
  | "doubled"
  | "reordered"
  | "gap"
  | "phantom"
  | "refused_but_stored"
  | "wrong_topic"
  | "ack_mismatch"
  | "torn_batch"
  | "diverged"
  | "session_lost"
  | "disconnected"
  | "forbidden"
  | "protocol"
  | "early"
  | "late"
  | "grows"
  | "stuck"
  | "wrong_answer";

export interface Violation {
  readonly kind: ViolationKind;
  readonly detail: string;
}

export type Report = (kind: ViolationKind, detail: string) => void;
export type Log = (line: string) => void;

/** The default timeout. It is longer than a fault plus the longest retry delay after it, even on a busy machine. */
export const PATIENCE_MS = 120_000;
const POLL_MS = 100;
const VIOLATIONS_SHOWN = 20;

export class Campaign {
  readonly violations: Violation[] = [];
  /** The number of completed rounds. */
  rounds = 0;
  readonly log: Log;

  constructor(log: Log) {
    this.log = log;
  }

  readonly report: Report = (kind, detail) => {
    this.violations.push({ kind, detail });
    if (this.violations.length <= VIOLATIONS_SHOWN) this.log(`  violation: ${kind}: ${detail}`);
  };

  reportAll(when: string, found: readonly Violation[]): void {
    for (const { kind, detail } of found) this.report(kind, `${when}: ${detail}`);
  }

  /** Runs a step, and records an exception as a violation. Steps after a violation are skipped, so that the files can be inspected. */
  async step(run: () => Promise<void>): Promise<void> {
    if (this.violations.length > 0) return;
    try {
      await run();
    } catch (error) {
      this.report("stuck", messageOf(error));
    }
  }

  /** Runs the rounds, numbered from 1. Each round resolves with a line for the log. */
  async run(rounds: number, round: (number: number) => Promise<string>): Promise<void> {
    for (let number = 1; number <= rounds; number++) {
      await this.step(async () => {
        this.log(`  round ${number}: ${await round(number)}`);
        this.rounds = number;
      });
    }
  }
}

/** Runs in a new temporary directory, which is kept after a violation. */
export async function inDirectory<Result extends { readonly violations: readonly Violation[] }>(
  purpose: string,
  run: (directory: string) => Promise<Result>,
): Promise<Result> {
  const directory = temporaryDirectory(purpose);
  const result = await run(directory);
  if (result.violations.length === 0) removeDirectory(directory);
  else {
    keepDirectory(directory);
    console.log(`  data and logs are kept in ${directory}`);
  }
  return result;
}

/** Runs each case in a directory of its own, and resolves with the exit code. */
export async function runCases<Name extends string>(
  purpose: string,
  names: readonly Name[],
  run: (name: Name, directory: string) => Promise<{ readonly violations: readonly Violation[] }>,
): Promise<number> {
  let violations = 0;
  for (const name of names) {
    console.log(name);
    violations += (await inDirectory(purpose, (directory) => run(name, directory))).violations.length;
  }
  console.log(`violations ${violations}`);
  return violations === 0 ? 0 : 1;
}

/** Rejects if the condition does not come true in time. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  timeoutMs = PATIENCE_MS,
): Promise<void> {
  if (!(await waitUntil(condition, timeoutMs, POLL_MS)))
    throw new Error(`waited ${timeoutMs} ms in vain until ${what}`);
}

/** Rejects unless `read` gives the expected value in time. A read that fails, as during an election, is repeated. */
export async function untilEqual(
  what: string,
  read: () => unknown,
  expected: unknown,
  timeoutMs = PATIENCE_MS,
): Promise<void> {
  let found: unknown;
  const isEqual = async (): Promise<boolean> => {
    found = await Promise.resolve(read()).catch(messageOf);
    return isDeepStrictEqual(found, expected);
  };
  if (!(await waitUntil(isEqual, timeoutMs, POLL_MS)))
    throw new Error(`${what}: ${JSON.stringify(found)}, not ${JSON.stringify(expected)}`);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export function pick<Item>(items: readonly Item[], random: () => number): Item {
  const item = items[Math.floor(random() * items.length)];
  if (item === undefined) throw new Error("there is nothing to choose from");
  return item;
}

/** Waits until each counter has risen by `count`; rejects with the names of the counters that have not. */
export async function waitForMore(
  count: number,
  counters: readonly (readonly [name: string, read: () => number])[],
  timeoutMs: number,
): Promise<void> {
  const goals = counters.map(([name, read]) => ({ name, read, due: read() + count }));
  const behind = (): string[] =>
    goals
      .filter(({ read, due }) => read() < due)
      .map(({ name, read, due }) => `${name}: ${read()} of ${due}`);
  if (await waitUntil(() => behind().length === 0, timeoutMs)) return;
  throw new Error(`too few messages within ${timeoutMs} ms: ${behind().join(", ")}`);
}
