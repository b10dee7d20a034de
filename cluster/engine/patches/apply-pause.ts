/**
 * Patch: the state machine can pause in the middle of a batch of committed entries. The engine hands over no
 * entries during the pause, and continues with the rest of that batch afterwards.
 *
 * Without it, only the bytes of a batch can be limited, although even a small entry can take long to apply.
 * The engine would offer the unapplied entries again at once, and read them from disk each time.
 *
 * Upstream fix: none.
 */
import type { LogIndex } from "../../base/types.ts";
import type { Engine, EngineEntry, EngineReady } from "./engine.ts";

export class ApplyPause {
  #unapplied: EngineEntry[] = [];

  /** `isHeld` returns whether the state machine is paused. */
  constructor({ raft: { raftLog } }: Engine, isHeld: () => boolean) {
    const { hasNextEnts, nextEnts } = raftLog;
    raftLog.hasNextEnts = () => raftLog.committed > raftLog.applied && !isHeld() && hasNextEnts.call(raftLog);
    raftLog.nextEnts = () => {
      if (isHeld()) return [];
      if (this.#unapplied.length === 0) return nextEnts.call(raftLog);
      const unapplied = this.#unapplied.splice(0);
      // Committed entries never change, but a snapshot may have superseded them.
      const next = Math.max(raftLog.applied + 1, raftLog.firstIndex());
      return unapplied[0]?.index === next ? unapplied : nextEnts.call(raftLog);
    };
  }

  /** Removes the entries above `applied` from `ready`, and keeps them for the next Ready after the pause. */
  keepUnapplied({ committedEntries }: EngineReady, applied: LogIndex): void {
    const appliedCount = committedEntries.findLastIndex(({ index }) => index <= applied) + 1;
    if (appliedCount < committedEntries.length) this.#unapplied = committedEntries.splice(appliedCount);
  }
}
