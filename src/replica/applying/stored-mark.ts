import type { StateRecord } from "../../state-machine/machine.ts";
import type { StoreMark } from "../../store/message-store.ts";
import type { PendingErasure, StoredPendingErasure } from "./pending-erasure.ts";

/**
 * The record that each checkpoint saves about the message files. It says how far they had been written.
 * `isHollow` is set if this member has deleted all its messages to free disk space. `unerased` describes the
 * deleted topics whose data is still on disk.
 */
export type StoredMark = StoreMark & {
  readonly isHollow?: boolean;
  readonly unerased?: StoredPendingErasure | undefined;
};

/**
 * The key under which each checkpoint saves how far the message files had been written. The state machine's
 * records are in the same key-value store, and never use this key.
 */
export const MARK_KEY = "mark";
export const EMPTY_MARK: StoreMark = { segment: 0, bytes: 0, position: 0 };
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

export function encodeMark(mark: StoredMark): StateRecord {
  return { key: MARK_KEY, value: ENCODER.encode(JSON.stringify(mark)) };
}

export function decodeMark(value: Uint8Array): StoredMark {
  return JSON.parse(DECODER.decode(value));
}

/**
 * Yields the records of a peer's snapshot (`chunks`), with a reminder added that deleted topics' data must
 * still be wiped from disk. This node skips the log entries that the snapshot covers, and any of them may
 * have deleted a topic.
 *
 * The reminder covers deletions since `timeMs`, the time of this node's last applied entry. It goes further
 * back if this node (`own`) or the peer has older deletions left to wipe.
 */
export async function* withPendingErasure(
  timeMs: number,
  own: PendingErasure,
  chunks: AsyncIterable<readonly StateRecord[]>,
): AsyncIterable<readonly StateRecord[]> {
  const markPending = ({ value }: StateRecord): StateRecord => {
    const mark = decodeMark(value);
    const sinceMs = Math.min(timeMs, own.stored?.sinceMs ?? timeMs, mark.unerased?.sinceMs ?? timeMs);
    const unerased = { sinceMs, names: mark.unerased?.names ?? [] };
    return encodeMark({ ...mark, unerased });
  };
  for await (const chunk of chunks)
    yield chunk.map((record) => (record.key === MARK_KEY ? markPending(record) : record));
}

/**
 * Returns where the message files ended when the replicated state was last saved to disk. That is stored
 * among the saved state's `records`, all of which are read.
 */
export function markIn(records: Iterable<StateRecord>): StoreMark {
  let mark = EMPTY_MARK;
  for (const { key, value } of records) if (key === MARK_KEY) mark = decodeMark(value);
  return mark;
}
