/** The frame of every campaign: its violations, its loop over rounds, and a directory that is kept as evidence. */

import { keepDirectory, removeDirectory, temporaryDirectory, waitUntil } from "../../lib/support.js";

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

const VIOLATIONS_SHOWN = 20;

export class Campaign {
  readonly violations: Violation[] = [];
  /** Rounds that ran to their end. */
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

  /** Never rejects: a step that throws is a violation. Steps after a violation are skipped, so the files stay as they are. */
  async step(run: () => Promise<void>): Promise<void> {
    if (this.violations.length > 0) return;
    try {
      await run();
    } catch (error) {
      this.report("stuck", messageOf(error));
    }
  }

  /** One step for each round, numbered from 1. A round resolves with its line for the log. */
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
