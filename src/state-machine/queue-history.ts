/**
 * What a shared subscription or a consumer remembers about the messages that have left its queue, so that a
 * trace can tell which of them were acknowledged. It stays empty before cluster version 10. It is stored as:
 *
 *     history   since returnedThrough unconfirmedThrough drops   (drops.ts)
 */
import type { ByteReader } from "../base/codec/byte-reader.ts";
import type { ByteWriter } from "../base/codec/byte-writer.ts";
import { type Drop, dropAt, NO_DROPS, readDrops, withDrop, writeDrops } from "./drops.ts";

export type QueueHistoryView = Readonly<
  Pick<QueueHistory, "since" | "unconfirmedThrough" | "returnedThrough" | "drops">
>;

export class QueueHistory {
  /** The history covers the messages after this position. The queue began there, or its filters changed. */
  since = 0;
  /**
   * Messages up to this position may have left the queue without either an acknowledgement or an entry in
   * `drops`. A shared subscription sends them at QoS 0, and a consumer omits expired ones from its backlog.
   */
  unconfirmedThrough = 0;
  drops = NO_DROPS;
  /** Messages up to this position may have been delivered once, and then returned to the queue. */
  returnedThrough = 0;
  readonly #isRecording: () => boolean;

  constructor(isRecording: () => boolean) {
    this.#isRecording = isRecording;
  }

  get isEmpty(): boolean {
    return this.since + this.unconfirmedThrough + this.returnedThrough + this.drops.length === 0;
  }

  beginAfter(position: number): void {
    if (!this.#isRecording()) return;
    this.since = position;
    this.drops = NO_DROPS;
  }

  noteUnconfirmed(position: number): void {
    if (position > this.unconfirmedThrough && this.#isRecording()) this.unconfirmedThrough = position;
  }

  noteReturned(position: number): void {
    if (position > this.returnedThrough && this.#isRecording()) this.returnedThrough = position;
  }

  noteDrop(drop: Drop): void {
    if (!this.#isRecording()) return;
    // A rejection and a dead letter are outcomes of a delivery, so an earlier attempt does not change them.
    const isOutcome = drop.reason === "rejected" || drop.reason === "dead_letter";
    const isCertain = drop.isCertain && (isOutcome || drop.after >= this.returnedThrough);
    this.drops = withDrop(this.drops, { ...drop, isCertain });
  }

  /**
   * Records a message that was sent at QoS 0. Consecutive ones share an entry, or they would soon push all others
   * out of the list.
   */
  noteSentAtQos0(position: number, atMs: number): void {
    const last = this.drops.at(-1);
    const drop = dropAt(position, "unconfirmed", false, atMs);
    if (last?.reason !== "unconfirmed") {
      this.noteDrop(drop);
      return;
    }
    const after = Math.min(last.after, drop.after);
    const through = Math.max(last.through, position);
    this.drops = this.drops.with(-1, { ...drop, after, through, messages: last.messages + 1 });
  }

  write(writer: ByteWriter): void {
    writer.varint(this.since);
    writer.varint(this.returnedThrough);
    writer.varint(this.unconfirmedThrough);
    writeDrops(writer, this.drops);
  }

  read(reader: ByteReader): void {
    this.since = reader.varint();
    this.returnedThrough = reader.varint();
    this.unconfirmedThrough = reader.varint();
    this.drops = readDrops(reader);
  }
}
