/**
 * Functions that change the timestamp, deadline or flags of a batch of commands that is already encoded for
 * the Raft log. They rewrite only its header, without decoding the commands.
 */
import type { LogTime } from "../../common/log-time.ts";
import { BASE_FORMAT_VERSION } from "../state-machine/cluster-version.ts";
import * as format from "./format.ts";

/**
 * Returns the encoded batch of commands `payload` with its timestamp replaced by the leader's time. `payload`
 * itself is never modified, because the same bytes may already be in the Raft log.
 */
export function withLeaderTime(payload: Uint8Array, { timeMs, lagMs }: LogTime): Uint8Array {
  const given = Buffer.isBuffer(payload)
    ? payload
    : Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
  const givenMs = given.readUInt32LE(format.TIME_AT) + 2 ** 32 * given.readUInt32LE(format.TIME_AT + 4);
  const isOff = givenMs !== timeMs;
  const hasDeadline = (given.readUInt8(format.FLAGS_AT) & format.HAS_DEADLINE) !== 0;
  const lags = hasDeadline && lagMs > 0;
  if (!isOff && !lags) return payload;
  const copy = Buffer.allocUnsafeSlow(given.length);
  given.copy(copy);
  copy.writeBigUInt64LE(BigInt(timeMs), format.TIME_AT);
  if (lags) copy.writeBigUInt64LE(BigInt(lagMs), format.LAG_AT);
  return copy;
}

/**
 * Returns a copy of an encoded log entry, flagged to say that disk space is short. Applying an entry normally
 * also publishes the delayed messages that have become due. The leader sets this flag to postpone them.
 */
export function markLacksCapacity(payload: Uint8Array): Uint8Array {
  const copy = new Uint8Array(payload);
  // A leader that waits for the upgrade can get batches from release 1.3.0, in a format without this flag.
  copy[0] = Math.max(payload[0] ?? 0, BASE_FORMAT_VERSION);
  copy[format.FLAGS_AT] = (payload[format.FLAGS_AT] ?? 0) | format.LACKS_CAPACITY;
  return copy;
}

/** Returns an encoded log entry whose messages get no publisher. It copies `payload` if it has to change it. */
export function withoutPublishers(payload: Uint8Array): Uint8Array {
  const flags = payload[format.FLAGS_AT] ?? 0;
  if ((flags & format.RECORDS_PUBLISHERS) === 0) return payload;
  const copy = new Uint8Array(payload);
  copy[format.FLAGS_AT] = flags & ~format.RECORDS_PUBLISHERS;
  return copy;
}

/**
 * Returns a copy of an encoded batch of commands with its deadline set to zero, so that the state machine
 * rejects the commands as too late. A batch without a deadline is returned unchanged.
 */
export function markOverdue(payload: Uint8Array): Uint8Array {
  if (((payload[format.FLAGS_AT] ?? 0) & format.HAS_DEADLINE) === 0) return payload;
  return new Uint8Array(payload).fill(0, format.DEADLINE_AT, format.LAG_AT);
}

/**
 * Returns a copy of an encoded batch of commands, with a flag that says that it was created under an earlier
 * Raft leader. Times in the batch, such as when a CONNECT arrived, may then not match the new leader's clock.
 * Only the header format with a deadline has this flag, so other batches are returned unchanged.
 */
export function markOutlivedLeader(payload: Uint8Array): Uint8Array {
  const flags = payload[format.FLAGS_AT] ?? 0;
  if ((flags & (format.HAS_DEADLINE | format.OUTLIVED_LEADER)) !== format.HAS_DEADLINE) return payload;
  return new Uint8Array(payload).fill(flags | format.OUTLIVED_LEADER, format.FLAGS_AT, format.FLAGS_AT + 1);
}

/**
 * Returns a name for an encoded batch of commands: its sequence number, incarnation and origin. Neither the functions
 * above nor a new check against the schemas changes it.
 */
export function batchNameOf(payload: Uint8Array): string {
  const sequence = payload.subarray(format.SEQUENCE_AT, format.TIME_AT);
  const incarnation = payload.subarray(format.INCARNATION_AT, format.HEADER_BYTES);
  const hasDeadline = ((payload[format.FLAGS_AT] ?? 0) & format.HAS_DEADLINE) !== 0;
  const originAt = format.HEADER_BYTES + (hasDeadline ? format.DEADLINE_BYTES : 0);
  const origin = payload.subarray(originAt, originAt + 1 + (payload[originAt] ?? 0));
  return String.fromCharCode(...sequence, ...incarnation, ...origin);
}
