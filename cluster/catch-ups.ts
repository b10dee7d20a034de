/**
 * Tracks, on the leader, how many bytes each lagging member needs to catch up, and estimates how long that
 * will take.
 */

import type { LogIndex, NodeId } from "./base/types.ts";
import type { CoreStatus } from "./engine/raft-core.ts";
import type { LogStore } from "./log/log-store.ts";
import { isCount, objectFields } from "./log/snapshot-meta.ts";
import type { SnapshotSender } from "./snapshot-sender.ts";

export interface MemberCatchUp {
  readonly by: "log" | "snapshot";
  /**
   * The bytes that the member still has to receive. During a snapshot transfer, this includes the log entries
   * after the snapshot.
   */
  readonly bytesLeft: number;
  /**
   * The largest number of bytes by which the member has lagged since it began catching up. It is the total
   * against which progress is measured.
   */
  readonly bytesTotal: number;
  /** The estimated seconds until the member has caught up, or `null` while its lag is not shrinking. */
  readonly secondsLeft: number | null;
}

export interface CatchUpsOptions {
  readonly log: Pick<LogStore, "bytes" | "firstIndex">;
  readonly sender: Pick<SnapshotSender, "unsent">;
  readonly isAlive: (id: NodeId) => boolean;
  readonly monotonicMs: () => number;
}

/** The lag, in bytes of log, below which a member counts as up to date. */
const BEHIND_BYTES_MIN = 1024 * 1024;
/** The period over which a member's catch-up speed is averaged. */
const SPEED_WINDOW_MS = 5_000;

interface CatchUpState {
  readonly shown: MemberCatchUp;
  /** Recent measurements of the member's lag, oldest first. */
  readonly samples: readonly { readonly atMs: number; readonly bytesLeft: number }[];
}

export class CatchUps {
  readonly #options: CatchUpsOptions;
  #states = new Map<NodeId, CatchUpState>();
  /**
   * The leader's commit index when it last measured its followers' lag. The next measurement counts only
   * missing entries up to this index. Newer entries may still be in transit, and counting them would make a
   * healthy follower appear to lag.
   */
  #due: LogIndex = 0;

  constructor(options: CatchUpsOptions) {
    this.#options = options;
  }

  /**
   * Returns a member's catch-up progress. Returns `undefined` if the member is up to date or unreachable, or
   * if this node is not the leader.
   */
  of(id: NodeId): MemberCatchUp | undefined {
    return this.#states.get(id)?.shown;
  }

  /** Measures the lag of every live member. Called several times a second. */
  sample({ progress, commit }: Pick<CoreStatus, "progress" | "commit">): void {
    const states = new Map<NodeId, CatchUpState>();
    for (const [id, { match }] of progress) {
      const state = this.#options.isAlive(id) ? this.#stateOf(id, match) : undefined;
      if (state !== undefined) states.set(id, state);
    }
    this.#states = states;
    this.#due = commit;
  }

  #stateOf(id: NodeId, match: LogIndex): CatchUpState | undefined {
    const { log, sender } = this.#options;
    const dueAfter = (index: LogIndex): number =>
      Math.max(0, log.bytes(index + 1) - log.bytes(this.#due + 1));
    const snapshot = sender.unsent(id);
    if (snapshot !== null) return this.#advanced(id, "snapshot", snapshot.bytes + dueAfter(snapshot.index));
    // The entries after this member's match index have been compacted away, so their size is unknown. Keep
    // the previous measurement of its lag. This is brief: it happens around a snapshot transfer, and after an
    // election, when the new leader's match indexes start at 0.
    if (match + 1 < log.firstIndex()) return this.#states.get(id);
    const bytesLeft = dueAfter(match);
    return bytesLeft < BEHIND_BYTES_MIN ? undefined : this.#advanced(id, "log", bytesLeft);
  }

  #advanced(id: NodeId, by: MemberCatchUp["by"], bytesLeft: number): CatchUpState {
    const now = { atMs: this.#options.monotonicMs(), bytesLeft };
    const before = this.#states.get(id);
    const recent = before?.samples.filter(({ atMs }) => now.atMs - atMs <= SPEED_WINDOW_MS) ?? [];
    const [oldest = now] = recent;
    const gained = oldest.bytesLeft - bytesLeft;
    const secondsLeft =
      gained > 0 ? Math.ceil((bytesLeft * (now.atMs - oldest.atMs)) / gained / 1_000) : null;
    const bytesTotal = Math.max(bytesLeft, before?.shown.bytesTotal ?? 0);
    return { shown: { by, bytesLeft, bytesTotal, secondsLeft }, samples: [...recent, now] };
  }
}

/** Parses the catch-up progress that a leader reported. Returns `undefined` if it is malformed or absent. */
export function parseCatchUp(value: unknown): MemberCatchUp | undefined {
  const { by, bytesLeft, bytesTotal, secondsLeft } = objectFields(value);
  if ((by !== "log" && by !== "snapshot") || !isCount(bytesLeft) || !isCount(bytesTotal)) return undefined;
  return { by, bytesLeft, bytesTotal, secondsLeft: isCount(secondsLeft) ? secondsLeft : null };
}
