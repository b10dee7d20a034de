/**
 * Counts the disconnects at which each message of a shared subscription was in flight, to find the messages
 * that crash workers. docs/internals/shared-subscriptions.md has the rules. Added in cluster version 12, and
 * stored as:
 *
 *     round provenRound count position... count (position topicId disconnects strikes round atMs worker session)...
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { hashText } from "../hash.ts";
import type { SharedMember } from "./shared-member.ts";

/** The number of disconnects from which a message is sent alone. */
const DISCONNECTS_HELD_BACK = 2;
/** The number of strikes at which a message becomes a dead letter. */
export const STRIKES_MAX = 3;

const FIELDS = [
  "position",
  "topicId",
  "disconnects",
  "strikes",
  "round",
  "atMs",
  "worker",
  "session",
] as const;

/** A message that was in flight at a disconnect, and has not been acknowledged since. */
export interface Suspect {
  readonly position: number;
  readonly topicId: number;
  disconnects: number;
  /** The disconnects at which the message was alone, counting only those with a success between them. */
  strikes: number;
  /** The round that began when the message was last alone at a disconnect. */
  round: number;
  /** The log time of the last disconnect, and the hash of that worker's client id. */
  atMs: number;
  worker: number;
  /** The only session to which the message may go, because it may have received it at QoS 2. Otherwise it is 0. */
  session: number;
}

function newSuspect(position: number, topicId: number): Suspect {
  return { position, topicId, disconnects: 0, strikes: 0, round: 0, atMs: 0, worker: 0, session: 0 };
}

export function workerHashOf({ session }: SharedMember): number {
  return hashText(session.clientId);
}

export class Suspects {
  readonly #byPosition = new Map<number, Suspect>();
  /** A round begins at each disconnect at which a message was alone. */
  #round = 0;
  /** The last round in which a message was both assigned and acknowledged, which shows that workers can work. */
  #provenRound = 0;
  /**
   * The messages that were in flight when the round began. Their acknowledgements prove nothing, because they
   * may have been processed just before an outage.
   */
  #earlier: Set<number> | null = null;

  get size(): number {
    return this.#byPosition.size;
  }

  get earlierCount(): number {
    return this.#earlier?.size ?? 0;
  }

  at(position: number): Readonly<Suspect> | undefined {
    return this.#byPosition.get(position);
  }

  /** Returns the messages that were in flight at several disconnects, oldest first. */
  heldBack(): Readonly<Suspect>[] {
    return this.#sorted().filter(({ disconnects }) => disconnects >= DISCONNECTS_HELD_BACK);
  }

  /** Returns whether a queued message is handed out by retries.ts, and not with the others. */
  isHeldBack(position: number): boolean {
    const suspect = this.size > 0 ? this.#byPosition.get(position) : undefined;
    return suspect !== undefined && (suspect.disconnects >= DISCONNECTS_HELD_BACK || suspect.session !== 0);
  }

  /** Returns the number of the only session to which a message may go, or 0 if it is not reserved. */
  sessionOf(position: number): number {
    return this.size > 0 ? (this.#byPosition.get(position)?.session ?? 0) : 0;
  }

  /** Reserves a QoS 2 message for its member while it waits in the queue. */
  reserve({ session }: SharedMember, position: number, topicId: number): void {
    this.#ensure(position, topicId).session = session.number;
  }

  /** Returns whether nothing has succeeded since the message was last alone at a disconnect. */
  awaitsSuccess({ round }: Readonly<Suspect>): boolean {
    return round > this.#provenRound;
  }

  isFromEarlierRound(position: number): boolean {
    return this.#earlier?.has(position) === true;
  }

  /** Counts a disconnect of `member` against one of its messages. */
  blame(member: SharedMember, position: number, topicId: number, nowMs: number): Suspect {
    const suspect = this.#ensure(position, topicId);
    suspect.disconnects += 1;
    suspect.atMs = nowMs;
    suspect.worker = workerHashOf(member);
    return suspect;
  }

  /** Records that a blamed message was alone, and begins a round. `members` are all those of the group. */
  strike(suspect: Suspect, members: Iterable<SharedMember>): void {
    if (!this.awaitsSuccess(suspect)) suspect.strikes += 1;
    this.#round += 1;
    suspect.round = this.#round;
    this.#earlier = new Set();
    for (const member of members) for (const { position } of member.items()) this.#earlier.add(position);
  }

  /** Lets a message be tried again at once, without waiting for the success of another. */
  hurry(position: number): void {
    const suspect = this.#byPosition.get(position);
    if (suspect !== undefined) suspect.atMs = 0;
  }

  /** Records that a message is no longer in flight, because it was returned to the queue. */
  returned(position: number): void {
    this.#earlier?.delete(position);
  }

  /** Forgets a message that has left the group. `isSuccess` tells whether a worker has accepted it. */
  finished(position: number, isSuccess: boolean): void {
    if (this.size === 0) return;
    const isEarlier = this.#earlier?.delete(position) === true;
    if (isSuccess && !isEarlier) this.#provenRound = this.#round;
    this.#byPosition.delete(position);
    if (this.size > 0) return;
    this.#round = 0;
    this.#provenRound = 0;
    this.#earlier = null;
  }

  write(writer: ByteWriter): void {
    writer.varint(this.#round);
    writer.varint(this.#provenRound);
    writer.varint(this.earlierCount);
    for (const position of [...(this.#earlier ?? [])].sort((a, b) => a - b)) writer.varint(position);
    writer.varint(this.size);
    for (const suspect of this.#sorted()) for (const field of FIELDS) writer.varint(suspect[field]);
  }

  read(reader: ByteReader): void {
    this.#round = reader.varint();
    this.#provenRound = reader.varint();
    this.#earlier = new Set(reader.list(() => reader.varint()));
    reader.list(() => {
      const suspect: Record<keyof Suspect, number> = newSuspect(0, 0);
      for (const field of FIELDS) suspect[field] = reader.varint();
      this.#byPosition.set(suspect.position, suspect);
    });
  }

  #ensure(position: number, topicId: number): Suspect {
    const suspect = this.#byPosition.get(position) ?? newSuspect(position, topicId);
    this.#byPosition.set(position, suspect);
    return suspect;
  }

  #sorted(): Suspect[] {
    return [...this.#byPosition.values()].sort((a, b) => a.position - b.position);
  }
}
