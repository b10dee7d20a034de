/**
 * Tracks the QoS 1 and 2 messages that are in flight to one client, by packet identifier (MQTT-2.2.1-4).
 *
 * They are stored in a flat array of numbers, indexed by the low bits of the identifier, so adding a message
 * allocates nothing. Collisions are rare, because the identifiers in use are close together. A colliding
 * message goes into a separate map, `#overflow`.
 */
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { OpenExchange } from "../../../state-machine/command.ts";

/**
 * Each outgoing message has a `source` id that says why the client receives it. This value means that it
 * matched an ordinary, non-shared subscription. Any other value identifies a shared subscription, or a
 * SUBSCRIBE that asked for retained messages.
 */
export const LIVE = 0;

/**
 * The stages that an outgoing QoS 1 or 2 message passes through. `AwaitsPuback` is 1 and `AwaitsPubrec` is 2,
 * so a message's QoS can be used as its stage once it is sent.
 */
export const Stage = {
  /** PUBLISH at QoS 1 was sent. */
  AwaitsPuback: 1,
  /** PUBLISH at QoS 2 was sent. */
  AwaitsPubrec: 2,
  /** The client has sent PUBREC. The broker sends PUBREL once that fact is committed to the Raft log. */
  Received: 3,
  /** PUBREL was sent. */
  AwaitsPubcomp: 4,
  /**
   * The client has fully acknowledged the message. Its packet identifier stays reserved until the
   * acknowledgement is committed to the Raft log.
   */
  Done: 5,
  /** The packet identifier is reserved, but this connection has not sent the PUBLISH yet. */
  Unsent: 6,
} as const;
export type Stage = (typeof Stage)[keyof typeof Stage];

const SLOTS_MIN = 2;
/** How long an empty table keeps an array that has grown, so that a busy client need not grow it again. */
const RELEASE_MS = 5_000;

/**
 * Each in-flight message is stored as a row of numbers, and these constants are indexes into that row. `ID`
 * holds the packet identifier, or 0 if the row is unused. `BYTES` holds the size of the PUBLISH until it is
 * acknowledged.
 */
const ID = 0;
const POSITION = 1;
const STAGE = 2;
const BYTES = 3;
const FIELDS = 4;

/**
 * Lets one number say where an in-flight message is stored. A number below `OVERFLOW` refers to the table's
 * main array. `OVERFLOW + packetId` refers to the fallback map, which holds the messages whose place in the
 * array was already taken.
 */
const OVERFLOW = 0x1_0000;

/**
 * The empty array of in-flight messages. To save memory, clients share it while they have no QoS 1 or 2
 * message in flight.
 */
const NO_SLOTS: number[] = [];
const NO_OVERFLOW = new Map<number, { position: number; stage: Stage; bytes: number }>();
const NONE_OPEN: ReadonlyMap<number, readonly OpenExchange[]> = new Map();
const NO_DETAILS = new Map<number, OpenExchange>();

export class ExchangeTable {
  readonly #windowMax: number;
  readonly #clock: Clock;
  #cancelRelease: Cancel | null = null;
  /**
   * The messages in flight to the client, each stored as `FIELDS` consecutive numbers. This is a plain array,
   * because a typed array's fixed overhead is several times the size of a few entries.
   */
  #slots = NO_SLOTS;
  #mask = -1;
  #overflow = NO_OVERFLOW;
  /**
   * Extra information about in-flight messages, such as the subscription for which each was sent, keyed by
   * packet identifier. Messages sent in a batch for ordinary subscriptions (`openLive`) need none, which
   * saves an allocation for each.
   */
  #details = NO_DETAILS;
  #size = 0;
  #inWindow = 0;
  /**
   * The number of deliveries that the client has fully acknowledged, but whose packet identifiers stay
   * reserved until the acknowledgement is committed.
   */
  #done = 0;
  #unackedBytes = 0;
  /** The most packet identifiers that were in use at once since this table was last empty. */
  #sizePeak = 0;

  /**
   * Creates an empty table of the QoS 1 and 2 messages in flight to one client. `windowMax` is how many may
   * be unacknowledged at once (Receive Maximum: MQTT 5.0, 4.9).
   */
  constructor(windowMax: number, clock: Clock) {
    this.#windowMax = windowMax;
    this.#clock = clock;
  }

  /**
   * The number of additional messages that the client's Receive Maximum allows. It is negative if a resumed
   * session already has more in flight.
   */
  get free(): number {
    return this.#windowMax - this.#inWindow;
  }

  /** The number of packet identifiers in use. */
  get size(): number {
    return this.#size;
  }

  /** The number of messages for which the table has allocated memory. */
  get capacity(): number {
    return this.#mask + 1;
  }

  /** The total size of unacknowledged PUBLISH packets. */
  get unackedBytes(): number {
    return this.#unackedBytes;
  }

  /**
   * Registers a QoS 1 or 2 message as in flight to the client. `stage` says how far its delivery has got.
   * Returns false if its packet identifier is already in use.
   */
  open(exchange: OpenExchange, stage: Stage): boolean {
    if (!this.openLive(exchange.packetId, exchange.position, stage, 0)) return false;
    if (this.#details === NO_DETAILS) this.#details = new Map();
    this.#details.set(exchange.packetId, exchange);
    return true;
  }

  /**
   * Registers a QoS 1 or 2 message as in flight with the packet identifier `id`, or returns false if `id` is
   * already in use. `stage` says how far its delivery has got, and `bytes` is the size of its PUBLISH. All
   * arguments are numbers, so that sending a batch needs no object per message.
   */
  openLive(id: number, position: number, stage: Stage, bytes: number): boolean {
    if (this.#size > this.#mask) this.#resize(Math.max(SLOTS_MIN, 2 * this.capacity));
    const slot = id & this.#mask;
    const taken = this.#slots[FIELDS * slot + ID];
    if (taken === id || (this.#overflow.size > 0 && this.#overflow.has(id))) return false;
    if (taken === 0) this.#put(slot, id, position, stage, bytes);
    else this.#putOverflow(id, position, stage, bytes);
    this.#unackedBytes += bytes;
    this.#size += 1;
    this.#count(stage, 1);
    if (this.#size > this.#sizePeak) this.#sizePeak = this.#size;
    return true;
  }

  /**
   * Looks up the in-flight message with the packet identifier `id`. Returns its index in this table, or -1 if
   * there is none. The index is valid until the table changes.
   */
  find(id: number): number {
    if (id === 0 || this.#size === 0) return -1;
    const slot = id & this.#mask;
    if (this.#slots[FIELDS * slot + ID] === id) return slot;
    return this.#overflow.size > 0 && this.#overflow.has(id) ? OVERFLOW + id : -1;
  }

  /**
   * Records that the PUBLISH for which the packet identifier `id` was reserved has now been sent. Its size,
   * `bytes`, counts as unacknowledged.
   */
  sent(id: number, bytes: number): void {
    const slot = this.find(id);
    this.advance(slot, this.#details.get(id)?.qos ?? Stage.AwaitsPuback);
    this.#unackedBytes += bytes;
    const overflow = slot < OVERFLOW ? undefined : this.#overflow.get(id);
    if (overflow === undefined) this.#slots[FIELDS * slot + BYTES] = bytes;
    else overflow.bytes = bytes;
  }

  /**
   * Returns the QoS 1 and 2 deliveries that the client has not fully acknowledged. They are grouped by where
   * the message came from: ordinary subscriptions, one shared subscription, or one SUBSCRIBE's retained
   * messages.
   */
  openBySource(): ReadonlyMap<number, readonly OpenExchange[]> {
    return this.#size === this.#done ? NONE_OPEN : this.#groupOpen();
  }

  #groupOpen(): ReadonlyMap<number, readonly OpenExchange[]> {
    const bySource = new Map<number, OpenExchange[]>();
    const add = (slot: number): void => {
      if (this.stageAt(slot) === Stage.Done) return;
      const exchange = this.exchangeAt(slot);
      const others = bySource.get(exchange.source);
      if (others === undefined) bySource.set(exchange.source, [exchange]);
      else others.push(exchange);
    };
    for (let slot = 0; slot <= this.#mask; slot += 1) if (this.#slots[FIELDS * slot + ID] !== 0) add(slot);
    for (const id of this.#overflow.keys()) add(OVERFLOW + id);
    return bySource;
  }

  stageAt(slot: number): Stage {
    return (
      slot < OVERFLOW ? this.#slots[FIELDS * slot + STAGE] : this.#overflow.get(slot - OVERFLOW)?.stage
    ) as Stage;
  }

  positionAt(slot: number): number {
    return (
      (slot < OVERFLOW
        ? this.#slots[FIELDS * slot + POSITION]
        : this.#overflow.get(slot - OVERFLOW)?.position) ?? 0
    );
  }

  sourceAt(slot: number): number {
    return this.#detailsAt(slot)?.source ?? LIVE;
  }

  /**
   * Records how far the delivery of a QoS 1 or 2 message has got. `slot` is the message's index in this
   * table. Once it is fully acknowledged (`Stage.Done`), it no longer counts towards the client's Receive
   * Maximum.
   */
  advance(slot: number, stage: Stage): void {
    this.#clearUnackedBytes(slot);
    this.#count(this.stageAt(slot), -1);
    this.#count(stage, 1);
    if (slot < OVERFLOW) {
      this.#slots[FIELDS * slot + STAGE] = stage;
      return;
    }
    const overflow = this.#overflow.get(slot - OVERFLOW);
    if (overflow !== undefined) overflow.stage = stage;
  }

  /**
   * Stops tracking an in-flight message, which frees its packet identifier. `slot` is the message's index in
   * this table, as returned by `find`.
   */
  remove(slot: number): void {
    this.#count(this.stageAt(slot), -1);
    this.#clearUnackedBytes(slot);
    if (this.#details.size > 0) this.#details.delete(this.#idAt(slot));
    if (slot < OVERFLOW) this.#slots[FIELDS * slot + ID] = 0;
    else this.#overflow.delete(slot - OVERFLOW);
    this.#size -= 1;
    if (this.#size === 0) this.#emptied();
  }

  close(): void {
    this.#cancelRelease?.();
  }

  #count(stage: Stage, more: 1 | -1): void {
    if (stage < Stage.Done) this.#inWindow += more;
    else if (stage === Stage.Done) this.#done += more;
  }

  /**
   * Subtracts one message's size from the client's total of unacknowledged bytes. `slot` is the message's
   * index in this table.
   */
  #clearUnackedBytes(slot: number): void {
    const overflow = slot < OVERFLOW ? undefined : this.#overflow.get(slot - OVERFLOW);
    if (overflow === undefined) {
      this.#unackedBytes -= this.#slots[FIELDS * slot + BYTES] ?? 0;
      this.#slots[FIELDS * slot + BYTES] = 0;
    } else {
      this.#unackedBytes -= overflow.bytes;
      overflow.bytes = 0;
    }
  }

  #idAt(slot: number): number {
    return slot < OVERFLOW ? (this.#slots[FIELDS * slot + ID] ?? 0) : slot - OVERFLOW;
  }

  #putOverflow(id: number, position: number, stage: Stage, bytes: number): void {
    if (this.#overflow === NO_OVERFLOW) this.#overflow = new Map();
    this.#overflow.set(id, { position, stage, bytes });
  }

  #detailsAt(slot: number): OpenExchange | undefined {
    return this.#details.size === 0 ? undefined : this.#details.get(this.#idAt(slot));
  }

  exchangeAt(slot: number): OpenExchange {
    const stage = this.stageAt(slot);
    const details = this.#detailsAt(slot);
    return {
      source: details?.source ?? LIVE,
      position: this.positionAt(slot),
      packetId: this.#idAt(slot),
      qos: details?.qos ?? (stage === Stage.AwaitsPuback ? 1 : 2),
      subscriptionId: details?.subscriptionId ?? null,
      received: stage === Stage.Received || stage === Stage.AwaitsPubcomp,
    };
  }

  #put(slot: number, id: number, position: number, stage: number, bytes: number): void {
    this.#slots[FIELDS * slot + ID] = id;
    this.#slots[FIELDS * slot + POSITION] = position;
    this.#slots[FIELDS * slot + STAGE] = stage;
    this.#slots[FIELDS * slot + BYTES] = bytes;
  }

  /**
   * Releases memory when the client has no message in flight any more. If the array that tracks such messages
   * is far larger than was needed, it is halved, so that it shrinks gradually after a burst. An array of the
   * minimum size is dropped at once, and a larger one if the table is empty after `RELEASE_MS`.
   */
  #emptied(): void {
    if (8 * this.#sizePeak < this.capacity) this.#resize(this.capacity / 2);
    if (this.capacity === SLOTS_MIN) this.#release();
    else this.#releaseLater();
    this.#sizePeak = 0;
    this.#overflow = NO_OVERFLOW;
    this.#details = NO_DETAILS;
  }

  #releaseLater(): void {
    this.#cancelRelease ??= this.#clock.after(RELEASE_MS, () => {
      this.#cancelRelease = null;
      if (this.#size === 0) this.#release();
    });
  }

  #release(): void {
    this.#slots = NO_SLOTS;
    this.#mask = -1;
  }

  #resize(slots: number): void {
    const before = this.#slots;
    this.#slots = new Array<number>(FIELDS * slots).fill(0);
    this.#mask = slots - 1;
    for (let at = 0; at < before.length; at += FIELDS) {
      const id = before[at + ID] ?? 0;
      if (id === 0) continue;
      this.#put(
        id & this.#mask,
        id,
        before[at + POSITION] ?? 0,
        before[at + STAGE] ?? 0,
        before[at + BYTES] ?? 0,
      );
    }
    if (this.#overflow.size === 0) return;
    for (const [id, { position, stage, bytes: own }] of this.#overflow) {
      const slot = id & this.#mask;
      if (this.#slots[FIELDS * slot + ID] !== 0) continue;
      this.#put(slot, id, position, stage, own);
      this.#overflow.delete(id);
    }
  }
}
