/**
 * Tracks a client's open exchanges (in-flight QoS 1 and 2 deliveries) by packet identifier (MQTT-2.2.1-4).
 * The low bits of the identifier select a slot in a flat array of numbers, so adding a message allocates
 * nothing. Collisions are rare, because open identifiers are close together. Colliding entries are stored in
 * the overflow map `#overflow`.
 */
import type { OpenExchange } from "../../../state-machine/command.js";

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
  /** PUBREC was received. PUBREL is sent once the receipt is committed. */
  Received: 3,
  /** PUBREL was sent. */
  AwaitsPubcomp: 4,
  /**
   * The client has completed the exchange. The packet identifier stays reserved until the completion is
   * committed.
   */
  Done: 5,
  /** The packet identifier is reserved, but this connection has not sent the PUBLISH yet. */
  Unsent: 6,
} as const;
export type Stage = (typeof Stage)[keyof typeof Stage];

const SLOTS_MIN = 2;

/**
 * The offsets of the fields within a table slot. An `ID` of 0 marks a free slot. `BYTES` holds the size of
 * the PUBLISH until it is acknowledged.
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

/** The empty slot array that all tables share until their first entry is added. */
const NO_SLOTS: number[] = [];
const NO_OVERFLOW = new Map<number, { position: number; stage: Stage; bytes: number }>();
const NONE_OPEN: ReadonlyMap<number, readonly OpenExchange[]> = new Map();
const NO_DETAILS = new Map<number, OpenExchange>();

export class ExchangeTable {
  readonly #windowMax: number;
  /**
   * The table's slots, each consisting of `FIELDS` numbers. This is a plain array, because a typed array's
   * fixed overhead is several times the size of a small table.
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
   * Creates an empty table. `windowMax` limits the number of exchanges that the client has not completed
   * (Receive Maximum: MQTT 5.0, 4.9).
   */
  constructor(windowMax: number) {
    this.#windowMax = windowMax;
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

  /** The total size of unacknowledged PUBLISH packets. */
  get unackedBytes(): number {
    return this.#unackedBytes;
  }

  /** Adds a QoS 1 or 2 exchange to the table. Returns false if its packet identifier is in use. */
  open(exchange: OpenExchange, stage: Stage): boolean {
    if (!this.openLive(exchange.packetId, exchange.position, stage, 0)) return false;
    if (this.#details === NO_DETAILS) this.#details = new Map();
    this.#details.set(exchange.packetId, exchange);
    return true;
  }

  /**
   * Records that a QoS 1 or 2 message is being sent with the packet identifier `id`. Unlike `open`, it needs
   * no object for each message. Returns false if `id` is already in use.
   */
  openLive(id: number, position: number, stage: Stage, bytes: number): boolean {
    if (this.#size > this.#mask) this.#resize(Math.max(SLOTS_MIN, 2 * (this.#mask + 1)));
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
   * Returns the slot of a packet identifier, or -1 if it is not in use. The slot is valid until the table
   * changes.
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
    if (this.#size === this.#done) return NONE_OPEN;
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
   * Moves the exchange in `slot` to a new stage. At `Done`, it no longer counts towards the Receive Maximum.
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

  /** Removes the in-flight message in `slot` from the table, which frees its packet identifier. */
  remove(slot: number): void {
    this.#count(this.stageAt(slot), -1);
    this.#clearUnackedBytes(slot);
    if (this.#details.size > 0) this.#details.delete(this.#idAt(slot));
    if (slot < OVERFLOW) this.#slots[FIELDS * slot + ID] = 0;
    else this.#overflow.delete(slot - OVERFLOW);
    this.#size -= 1;
    if (this.#size === 0) this.#emptied();
  }

  #count(stage: Stage, more: 1 | -1): void {
    if (stage < Stage.Done) this.#inWindow += more;
    else if (stage === Stage.Done) this.#done += more;
  }

  /** Stops counting the bytes of the PUBLISH in `slot` as unacknowledged. */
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
   * Releases memory when the table becomes empty. An oversized slot array is halved each time, so it shrinks
   * gradually after a burst.
   */
  #emptied(): void {
    const slots = this.#mask + 1;
    if (slots > SLOTS_MIN && 8 * this.#sizePeak < slots) this.#resize(slots / 2);
    this.#sizePeak = 0;
    this.#overflow = NO_OVERFLOW;
    this.#details = NO_DETAILS;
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
    for (const [id, { position, stage, bytes: own }] of this.#overflow) {
      const slot = id & this.#mask;
      if (this.#slots[FIELDS * slot + ID] !== 0) continue;
      this.#put(slot, id, position, stage, own);
      this.#overflow.delete(id);
    }
  }
}
