/**
 * Patch: an append has a limited number of entries, and ranges of the log are joined with `concat`.
 *
 * Without it, many tiny entries overflow the stack. The engine limits only their total size, and passes them
 * as separate function arguments (`...entries`).
 *
 * Upstream fix: none, because only the TypeScript port has this problem.
 */
import engineLog from "@coaty/consensus.raft/ported/log.js";
import { limitSize } from "./entry-sizes.ts";

type EngineLog = InstanceType<typeof engineLog.RaftLog>;

const APPEND_ENTRIES_MAX = 8_192;

/** Patches all instances of the engine. Call it once. */
export function patchEntryCounts(): void {
  engineLog.RaftLog.prototype.entries = function forOneAppend(this: EngineLog, from, bytesMax) {
    const end = Math.min(this.lastIndex() + 1, from + APPEND_ENTRIES_MAX);
    return from < end ? this.slice(from, end, bytesMax) : [[], null];
  };

  // The original joins stored and unwritten entries with a spread. A slow disk can leave many of the latter.
  const portedSlice = engineLog.RaftLog.prototype.slice;
  engineLog.RaftLog.prototype.slice = function withoutSpread(this: EngineLog, lo, hi, bytesMax) {
    const { offset } = this.unstable;
    if (lo >= offset || hi <= offset) return portedSlice.call(this, lo, hi, bytesMax);
    const [stored, error] = portedSlice.call(this, lo, offset, bytesMax);
    if (error !== null || stored.length < offset - lo) return [stored, error];
    return [limitSize(stored.concat(this.unstable.slice(offset, hi)), bytesMax), null];
  };
}
