/** The leader's measure of each member that it brings up to date: bytes left, and the time that they will take. */

import type { LogIndex, NodeId } from "./base/types.js";
import type { LogStore } from "./log/log-store.js";
import { fieldsOf, isCount } from "./log/snapshot-meta.js";
import type { CoreStatus } from "./raft-core.js";
import type { SnapshotSender } from "./snapshot-sender.js";

export interface CatchUp {
  readonly by: "log" | "snapshot";
  /** With a snapshot, this includes the log after it. */
  readonly bytesLeft: number;
  /** The most that was left since the catch-up began. */
  readonly bytesTotal: number;
  /** `null` while the member does not gain on the leader. */
  readonly secondsLeft: number | null;
}

export interface CatchUpsOptions {
  readonly log: Pick<LogStore, "bytes" | "firstIndex">;
  readonly sender: Pick<SnapshotSender, "unsent">;
  readonly isAlive: (id: NodeId) => boolean;
  readonly monotonicMs: () => number;
}

/** A member that lacks less of the log counts as up to date. */
const BEHIND_BYTES_MIN = 1024 * 1024;
/** The speed is the average over this time. */
const SPEED_WINDOW_MS = 5_000;

interface Course {
  readonly shown: CatchUp;
  /** Oldest first. */
  readonly samples: readonly { readonly atMs: number; readonly bytesLeft: number }[];
}

export class CatchUps {
  readonly #options: CatchUpsOptions;
  #courses = new Map<NodeId, Course>();
  /** The commit index at the previous sample. Newer entries are normally on their way, and do not count as lag. */
  #due: LogIndex = 0;

  constructor(options: CatchUpsOptions) {
    this.#options = options;
  }

  /** `undefined` for a member that is up to date or silent, and on a node that does not lead. */
  of(id: NodeId): CatchUp | undefined {
    return this.#courses.get(id)?.shown;
  }

  /** Called several times a second. */
  sample({ progress, commit }: Pick<CoreStatus, "progress" | "commit">): void {
    const courses = new Map<NodeId, Course>();
    for (const [id, { match }] of progress) {
      const course = this.#options.isAlive(id) ? this.#courseOf(id, match) : undefined;
      if (course !== undefined) courses.set(id, course);
    }
    this.#courses = courses;
    this.#due = commit;
  }

  #courseOf(id: NodeId, match: LogIndex): Course | undefined {
    const { log, sender } = this.#options;
    const dueAfter = (index: LogIndex): number =>
      Math.max(0, log.bytes(index + 1) - log.bytes(this.#due + 1));
    const snapshot = sender.unsent(id);
    if (snapshot !== null) return this.#advanced(id, "snapshot", snapshot.bytes + dueAfter(snapshot.index));
    // The member's place is unknown after an election, and just before and after a snapshot.
    if (match + 1 < log.firstIndex()) return this.#courses.get(id);
    const bytesLeft = dueAfter(match);
    return bytesLeft < BEHIND_BYTES_MIN ? undefined : this.#advanced(id, "log", bytesLeft);
  }

  #advanced(id: NodeId, by: CatchUp["by"], bytesLeft: number): Course {
    const now = { atMs: this.#options.monotonicMs(), bytesLeft };
    const before = this.#courses.get(id);
    const recent = before?.samples.filter(({ atMs }) => now.atMs - atMs <= SPEED_WINDOW_MS) ?? [];
    const [oldest = now] = recent;
    const gained = oldest.bytesLeft - bytesLeft;
    const secondsLeft =
      gained > 0 ? Math.ceil((bytesLeft * (now.atMs - oldest.atMs)) / gained / 1_000) : null;
    const bytesTotal = Math.max(bytesLeft, before?.shown.bytesTotal ?? 0);
    return { shown: { by, bytesLeft, bytesTotal, secondsLeft }, samples: [...recent, now] };
  }
}

/** Reads a leader's report; an older release sends none. */
export function parseCatchUp(value: unknown): CatchUp | undefined {
  const { by, bytesLeft, bytesTotal, secondsLeft } = fieldsOf(value);
  if ((by !== "log" && by !== "snapshot") || !isCount(bytesLeft) || !isCount(bytesTotal)) return undefined;
  return { by, bytesLeft, bytesTotal, secondsLeft: isCount(secondsLeft) ? secondsLeft : null };
}
