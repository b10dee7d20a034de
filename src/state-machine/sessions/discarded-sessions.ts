/**
 * Remembers the persistent sessions that ended most recently, as they were at that moment. A trace uses them
 * to explain what became of their backlog, and of the messages published until the client came back.
 *
 * A session is kept in its encoded form, which is compact and rarely needed:
 *
 *     x/<number>   clientId reason endedAt endedAtMs hasSuccessor [succeededAt] content
 *     content      version number session progress
 *
 * `session` and `progress` are the records of session-records.ts. They and `content` begin with their length.
 */
import { ByteWriter } from "../../base/codec/byte-writer.ts";
import { fromLatin1, toLatin1 } from "../../base/codec/owned-copy.ts";
import { limits } from "../../base/limits/limits.ts";
import { COSTS, textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  openRecord,
  RECORD_VERSION_DROPS,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";
import {
  decodeProgress,
  decodeSession,
  encodeProgress,
  encodeSession,
  restoreProgress,
} from "./session-records.ts";
import type { SessionState } from "./session-state.ts";
import type { Session } from "./session-view.ts";

export const DISCARDED_SESSION_PREFIX = "x/";

/**
 * Why a session ended. The order is part of the stored format.
 *
 * - "session_expired": its Session Expiry Interval passed, or the client had set it to 0.
 * - "clean_start": a new connection asked for a new session, or belonged to another user.
 * - "session_removed": an operator removed the session or its user.
 */
const END_REASONS = ["session_expired", "clean_start", "session_removed"] as const;
export type SessionEndReason = (typeof END_REASONS)[number];

export interface DiscardedSession {
  /** The session as it was when it ended. */
  readonly session: Session;
  readonly reason: SessionEndReason;
  /** The newest stream position when the session ended. `endedAtMs` is that moment in log time. */
  readonly endedAt: number;
  readonly endedAtMs: number;
  /** The newest stream position when the client's next session began, or `null` if it has had none. */
  readonly succeededAt: number | null;
}

interface Entry extends Omit<DiscardedSession, "session"> {
  /** Counts the discarded sessions in the order in which they ended. */
  readonly number: number;
  readonly clientId: string;
  /** The encoded `content`, as a Latin-1 string. */
  readonly bytes: string;
  succeededAt: number | null;
}

const NONE: readonly Entry[] = Object.freeze([]);

export class DiscardedSessions {
  readonly #byNumber = new Map<number, Entry>();
  /** The discarded sessions of each client id, oldest first. */
  readonly #byClient = new Map<string, readonly Entry[]>();
  readonly #changed = new Set<number>();
  readonly #writer = new ByteWriter(256);
  /** No entry has a lower number than `#oldest`, or a higher one than `#newest`. */
  #oldest = Number.POSITIVE_INFINITY;
  #newest = 0;
  #bytes = 0;
  #overheadBytes = 0;

  /** The estimated memory use, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#bytes + this.#overheadBytes;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  /** Returns a client's discarded sessions, oldest first. */
  of(clientId: string): readonly DiscardedSession[] {
    return (this.#byClient.get(clientId) ?? NONE).map(decoded);
  }

  /** Returns the first discarded session that ended after the one with the number `after`, and its number. */
  next(after: number): { readonly number: number; readonly discarded: DiscardedSession } | undefined {
    for (let number = Math.max(after + 1, this.#oldest); number <= this.#newest; number += 1) {
      const entry = this.#byNumber.get(number);
      if (entry !== undefined) return { number, discarded: decoded(entry) };
    }
    return undefined;
  }

  /** Remembers a session that is ending, unless it is very large, and forgets the oldest to make space. */
  add(session: SessionState, end: Pick<DiscardedSession, "reason" | "endedAt" | "endedAtMs">): void {
    const bytes = this.#encode(session);
    if (bytes.length > limits.discardedSessionBytesMax) return;
    const { clientId } = session;
    const number = this.#newest + 1;
    const { reason, endedAt, endedAtMs } = end;
    this.#insert({ number, clientId, reason, endedAt, endedAtMs, succeededAt: null, bytes });
    this.#changed.add(number);
    this.#remove(this.#byClient.get(clientId)?.at(-limits.discardedSessionsPerClientMax - 1));
    while (this.#byNumber.size > limits.discardedSessionsMax || this.#bytes > limits.discardedBytesMax) {
      this.#remove(this.#byNumber.get(this.#oldest));
      this.#oldest += 1;
    }
  }

  /** Forgets the sessions that ended long ago, so that their memory is eventually freed. */
  expire(nowMs: number): void {
    while (this.#byNumber.size > 0) {
      const oldest = this.#byNumber.get(this.#oldest);
      if (oldest !== undefined && nowMs - oldest.endedAtMs < limits.discardedSessionAgeMs) return;
      this.#remove(oldest);
      this.#oldest += 1;
    }
    // Start counting again, as a node does that loads this state.
    this.#oldest = Number.POSITIVE_INFINITY;
    this.#newest = 0;
  }

  /** Records that a new session with this client id begins at the stream position `head`. */
  noteSuccessor(clientId: string, head: number): void {
    const last = this.#byClient.get(clientId)?.at(-1);
    if (last?.succeededAt !== null) return;
    last.succeededAt = head;
    this.#changed.add(last.number);
  }

  writeChanges(out: RecordBatch): void {
    for (const number of this.#changed) {
      if (out.isFull) return;
      const entry = this.#byNumber.get(number);
      if (entry === undefined) out.remove(recordKey("x", number));
      else write(out, entry);
      this.#changed.delete(number);
    }
  }

  writeAll(out: RecordBatch): void {
    for (const entry of this.#byNumber.values()) write(out, entry);
  }

  /** Loads one record. Throws `FatalError` `store_corrupt` or `store_version`. */
  load({ key, value }: StateRecord): void {
    const reader = openRecord(value, RECORD_VERSION_DROPS);
    const entry: Entry = {
      number: recordNumberOf("x", key),
      clientId: reader.text(),
      reason: reader.oneOf(END_REASONS),
      endedAt: reader.varint(),
      endedAtMs: reader.varint(),
      succeededAt: reader.flag() ? reader.varint() : null,
      bytes: toLatin1(reader.blob()),
    };
    reader.end();
    // Decode the session once, so that a damaged record is found now and not by a later trace.
    decoded(entry);
    this.#insert(entry);
  }

  #encode(session: SessionState): string {
    const writer = this.#writer;
    const parts = [encodeSession, encodeProgress].map((encode) => {
      encode(writer, session);
      return writer.take();
    });
    writer.byte(RECORD_VERSION_DROPS);
    writer.varint(session.number);
    for (const part of parts) writer.blob(part);
    return toLatin1(writer.take());
  }

  #insert(entry: Entry): void {
    const { number, clientId } = entry;
    const ofClient = (this.#byClient.get(clientId) ?? NONE).concat(entry);
    this.#byNumber.set(number, entry);
    this.#byClient.set(
      clientId,
      ofClient.sort((a, b) => a.number - b.number),
    );
    this.#oldest = Math.min(this.#oldest, number);
    this.#newest = Math.max(this.#newest, number);
    this.#count(entry, 1);
  }

  #remove(entry: Entry | undefined): void {
    if (entry === undefined) return;
    const { number, clientId } = entry;
    const others = this.#byClient.get(clientId)?.filter((other) => other !== entry) ?? NONE;
    if (others.length === 0) this.#byClient.delete(clientId);
    else this.#byClient.set(clientId, others.slice());
    this.#byNumber.delete(number);
    this.#changed.add(number);
    this.#count(entry, -1);
  }

  #count({ clientId, bytes }: Entry, sign: 1 | -1): void {
    this.#bytes += sign * bytes.length;
    this.#overheadBytes += sign * (COSTS.discardedSession + textCost(clientId));
  }
}

function decoded({ bytes, reason, endedAt, endedAtMs, succeededAt }: Entry): DiscardedSession {
  const reader = openRecord(fromLatin1(bytes), RECORD_VERSION_DROPS);
  const { session } = decodeSession(reader.varint(), reader.blob());
  restoreProgress(session, decodeProgress(reader.blob()));
  reader.end();
  return { session, reason, endedAt, endedAtMs, succeededAt };
}

function write(out: RecordBatch, entry: Entry): void {
  const { writer } = out;
  writer.byte(RECORD_VERSION_DROPS);
  writer.text(entry.clientId);
  writer.byte(END_REASONS.indexOf(entry.reason));
  writer.varint(entry.endedAt);
  writer.varint(entry.endedAtMs);
  writer.byte(Number(entry.succeededAt !== null));
  if (entry.succeededAt !== null) writer.varint(entry.succeededAt);
  writer.blob(fromLatin1(entry.bytes));
  out.put(recordKey("x", entry.number));
}
