/**
 * Tracks the dead letters of one shared subscription: those that the leader has yet to write, those in its
 * topic, and those that are being delivered again. Added in cluster version 12, and stored as:
 *
 *     hasOwner [owner cursor redrivenThrough count (after through)... buried dead
 *               count (position topicId attempt reason isRedriven)... count (position topic)...]
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { DeadLetters } from "../dead-letters/dead-letters.ts";
import type { Failure } from "../dead-letters/letter-format.ts";
import { COSTS, textCost } from "../footprint.ts";

/** A message that has left the queue, and waits for the leader to write its dead letter. */
export interface DyingMessage extends Failure {
  readonly position: number;
  readonly topicId: number;
}

export class GroupLetters {
  /** The user whose limit and backlog the dead letters count against. */
  readonly owner: string;
  readonly letters = new DeadLetters();
  /** `buried` counts all dead letters that were written, and `dead` those that are still unhandled. */
  readonly counts = { buried: 0, dead: 0 };
  readonly dying = new Map<number, DyingMessage>();
  /**
   * The dead letters that are queued or in flight, by position. Each value is the original message's topic,
   * which decides its key and who may read it.
   */
  readonly redriven = new Map<number, string>();

  constructor(owner: string) {
    this.owner = owner;
  }

  get memoryBytes(): number {
    let bytes = COSTS.shareLetters + COSTS.sharedNote * (2 * this.dying.size + this.letters.settled.length);
    for (const topic of this.redriven.values()) bytes += COSTS.sharedNote + textCost(topic);
    return bytes;
  }

  /** The position of the oldest dead letter that retention must keep. */
  get lowest(): number {
    let lowest = this.letters.cursor + 1;
    for (const position of this.redriven.keys()) lowest = Math.min(lowest, position);
    for (const { position, isRedriven } of this.dying.values())
      if (isRedriven) lowest = Math.min(lowest, position);
    return lowest;
  }
}

export function writeGroupLetters(writer: ByteWriter, dead: GroupLetters | null): void {
  writer.byte(Number(dead !== null));
  if (dead === null) return;
  const { owner, letters, counts, dying, redriven } = dead;
  writer.text(owner);
  for (const value of [letters.cursor, letters.redrivenThrough, letters.settled.length]) writer.varint(value);
  for (const { after, through } of letters.settled)
    for (const value of [after, through]) writer.varint(value);
  for (const value of [counts.buried, counts.dead, dying.size]) writer.varint(value);
  for (const { position, topicId, attempt, reason, isRedriven } of dying.values()) {
    for (const value of [position, topicId, attempt]) writer.varint(value);
    writer.text(reason);
    writer.byte(Number(isRedriven));
  }
  writer.varint(redriven.size);
  for (const [position, topic] of redriven) {
    writer.varint(position);
    writer.text(topic);
  }
}

export function readGroupLetters(reader: ByteReader): GroupLetters | null {
  if (!reader.flag()) return null;
  const dead = new GroupLetters(reader.text());
  const { letters, counts, dying, redriven } = dead;
  letters.cursor = reader.varint();
  letters.redrivenThrough = reader.varint();
  reader.list(() => letters.settled.push({ after: reader.varint(), through: reader.varint() }));
  counts.buried = reader.varint();
  counts.dead = reader.varint();
  reader.list(() => {
    const place = { position: reader.varint(), topicId: reader.varint() };
    dying.set(place.position, {
      ...place,
      attempt: reader.varint(),
      reason: reader.text(),
      isRedriven: reader.flag(),
    });
  });
  reader.list(() => redriven.set(reader.varint(), reader.text()));
  return dead;
}
