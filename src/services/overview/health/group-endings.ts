/**
 * Finds the shared subscriptions that have recently ended and dropped messages. The replicated state forgets
 * when a group ended as soon as a worker returns, so each process watches the counts of drops.
 */
import type { Machine } from "../../../state-machine/machine.ts";
import type { SharedGroupView } from "../../../state-machine/shared-subscriptions/group-view.ts";
import { HOUR_MS } from "./problems.ts";

interface Seen {
  /** The group's count of the messages that its workers left behind. */
  readonly dropped: number;
  /** When that count last grew, in log time. */
  readonly atMs: number | undefined;
}

export class GroupEndings {
  readonly #machine: () => Pick<Machine, "shares" | "timeMs" | "appliedIndex">;
  #seen = new Map<number, Seen>();
  #sampled: { readonly shares: WeakRef<object>; readonly appliedIndex: number } | null = null;

  constructor(machine: () => Pick<Machine, "shares" | "timeMs" | "appliedIndex">) {
    this.#machine = machine;
  }

  /** Samples the groups' drops. It does nothing unless a log entry was applied since the last call. */
  step(): void {
    const { shares, timeMs, appliedIndex } = this.#machine();
    // After a start or a snapshot, the counts may have grown at any time in the past.
    const isContinued = this.#sampled?.shares.deref() === shares;
    if (isContinued && this.#sampled?.appliedIndex === appliedIndex) return;
    this.#sampled = { shares: new WeakRef(shares), appliedIndex };
    const before = this.#seen;
    this.#seen = new Map();
    for (const { number, ended, outcomes } of shares.byNumber.values()) {
      const dropped = outcomes.dropped.workerLeft;
      if (dropped === 0) continue;
      const known = before.get(number);
      const atMs = ended?.atMs ?? (isContinued ? timeMs : undefined);
      this.#seen.set(number, known?.dropped === dropped ? known : { dropped, atMs });
    }
  }

  /** Returns whether a group has dropped messages with its last worker in the hour before `nowMs`, in log time. */
  has({ number }: SharedGroupView, nowMs: number): boolean {
    const atMs = this.#seen.get(number)?.atMs;
    return atMs !== undefined && nowMs - atMs < HOUR_MS;
  }
}
