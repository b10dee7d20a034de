/**
 * The open QoS 1 and 2 exchanges of a client, by packet identifier (MQTT-2.2.1-4). The low bits of the identifier select a slot in one array
 * of numbers, so a message allocates nothing. Collisions are rare, because open identifiers are close together; they go into the map `#aside`.
 */
import type { OpenExchange } from "../../../state-machine/command.js";

/** The number of the live stream among the sources of a session. */
export const LIVE = 0;

/** The values of the first two stages equal the QoS of the PUBLISH. */
export const Stage = {
  /** PUBLISH at QoS 1 was sent. */
  AwaitsPuback: 1,
  /** PUBLISH at QoS 2 was sent. */
  AwaitsPubrec: 2,
  /** PUBREC came; PUBREL waits until that is committed. */
  Received: 3,
  /** PUBREL was sent. */
  AwaitsPubcomp: 4,
  /** Over for the client, but the identifier is not free before that is committed. */
  Done: 5,
  /** The identifier is taken, and this connection has not sent PUBLISH yet. */
  Unsent: 6,
} as const;
export type Stage = (typeof Stage)[keyof typeof Stage];

const SLOTS_MIN = 2;

/** The fields of a slot. Identifier 0 marks a free one; the bytes are those of the PUBLISH, until it is acknowledged. */
const ID = 0;
const POSITION = 1;
const STAGE = 2;
const BYTES = 3;
const FIELDS = 4;

/** An exchange in `#aside` has the slot number `ASIDE + id`. */
const ASIDE = 0x1_0000;

/** Shared by all tables that have had no exchange yet. */
const NO_SLOTS: number[] = [];
const NONE_ASIDE = new Map<number, { position: number; stage: Stage; bytes: number }>();
const NONE_OPEN: ReadonlyMap<number, readonly OpenExchange[]> = new Map();
const NO_DETAILS = new Map<number, OpenExchange>();

export class ExchangeTable {
  readonly #windowMax: number;
  /** Not a typed array, which has a fixed cost of several times a small table. */
  #slots = NO_SLOTS;
  #mask = -1;
  #aside = NONE_ASIDE;
  /** By id, as they were opened; live messages that went as shared bytes have none. */
  #details = NO_DETAILS;
  #size = 0;
  #inWindow = 0;
  /** Exchanges at the stage `Done`. */
  #done = 0;
  #unackedBytes = 0;
  /** The largest size since the table was last empty. */
  #sizePeak = 0;

  /** `windowMax` limits the exchanges that the client has not completed (Receive Maximum: MQTT 5.0, 4.9). */
  constructor(windowMax: number) {
    this.#windowMax = windowMax;
  }

  /** How many more messages the client takes; negative when a resumed session has more open than that. */
  get free(): number {
    return this.#windowMax - this.#inWindow;
  }

  /** Identifiers in use. */
  get size(): number {
    return this.#size;
  }

  /** The total size of unacknowledged PUBLISH packets. */
  get unackedBytes(): number {
    return this.#unackedBytes;
  }

  /** Begins an exchange; false when the identifier is in use. */
  open(exchange: OpenExchange, stage: Stage): boolean {
    if (!this.openLive(exchange.packetId, exchange.position, stage, 0)) return false;
    if (this.#details === NO_DETAILS) this.#details = new Map();
    this.#details.set(exchange.packetId, exchange);
    return true;
  }

  /** Like `open`, without details: for a live message whose PUBLISH is sent now. */
  openLive(id: number, position: number, stage: Stage, bytes: number): boolean {
    if (this.#size > this.#mask) this.#resize(Math.max(SLOTS_MIN, 2 * (this.#mask + 1)));
    const slot = id & this.#mask;
    const taken = this.#slots[FIELDS * slot + ID];
    if (taken === id || (this.#aside.size > 0 && this.#aside.has(id))) return false;
    if (taken === 0) this.#put(slot, id, position, stage, bytes);
    else this.#putAside(id, position, stage, bytes);
    this.#unackedBytes += bytes;
    this.#size += 1;
    this.#count(stage, 1);
    if (this.#size > this.#sizePeak) this.#sizePeak = this.#size;
    return true;
  }

  /** The slot of an identifier, valid until the table changes; -1 for none. */
  find(id: number): number {
    if (id === 0 || this.#size === 0) return -1;
    const slot = id & this.#mask;
    if (this.#slots[FIELDS * slot + ID] === id) return slot;
    return this.#aside.size > 0 && this.#aside.has(id) ? ASIDE + id : -1;
  }

  /** The PUBLISH of an exchange that was `Unsent` goes out. */
  sent(id: number, bytes: number): void {
    const slot = this.find(id);
    this.advance(slot, this.#details.get(id)?.qos ?? Stage.AwaitsPuback);
    this.#unackedBytes += bytes;
    const aside = slot < ASIDE ? undefined : this.#aside.get(id);
    if (aside === undefined) this.#slots[FIELDS * slot + BYTES] = bytes;
    else aside.bytes = bytes;
  }

  /** The exchanges that are not over. */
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
    for (const id of this.#aside.keys()) add(ASIDE + id);
    return bySource;
  }

  stageAt(slot: number): Stage {
    return (
      slot < ASIDE ? this.#slots[FIELDS * slot + STAGE] : this.#aside.get(slot - ASIDE)?.stage
    ) as Stage;
  }

  positionAt(slot: number): number {
    return (
      (slot < ASIDE ? this.#slots[FIELDS * slot + POSITION] : this.#aside.get(slot - ASIDE)?.position) ?? 0
    );
  }

  sourceAt(slot: number): number {
    return this.#detailsAt(slot)?.source ?? LIVE;
  }

  /** The next step of an exchange; `Done` makes room in the window. */
  advance(slot: number, stage: Stage): void {
    this.#heard(slot);
    this.#count(this.stageAt(slot), -1);
    this.#count(stage, 1);
    if (slot < ASIDE) {
      this.#slots[FIELDS * slot + STAGE] = stage;
      return;
    }
    const aside = this.#aside.get(slot - ASIDE);
    if (aside !== undefined) aside.stage = stage;
  }

  /** Ends an exchange: its identifier is free. */
  remove(slot: number): void {
    this.#count(this.stageAt(slot), -1);
    this.#heard(slot);
    if (this.#details.size > 0) this.#details.delete(this.#idAt(slot));
    if (slot < ASIDE) this.#slots[FIELDS * slot + ID] = 0;
    else this.#aside.delete(slot - ASIDE);
    this.#size -= 1;
    if (this.#size === 0) this.#emptied();
  }

  #count(stage: Stage, more: 1 | -1): void {
    if (stage < Stage.Done) this.#inWindow += more;
    else if (stage === Stage.Done) this.#done += more;
  }

  /** Stops counting the PUBLISH as unacknowledged. */
  #heard(slot: number): void {
    const aside = slot < ASIDE ? undefined : this.#aside.get(slot - ASIDE);
    if (aside === undefined) {
      this.#unackedBytes -= this.#slots[FIELDS * slot + BYTES] ?? 0;
      this.#slots[FIELDS * slot + BYTES] = 0;
    } else {
      this.#unackedBytes -= aside.bytes;
      aside.bytes = 0;
    }
  }

  #idAt(slot: number): number {
    return slot < ASIDE ? (this.#slots[FIELDS * slot + ID] ?? 0) : slot - ASIDE;
  }

  #putAside(id: number, position: number, stage: Stage, bytes: number): void {
    if (this.#aside === NONE_ASIDE) this.#aside = new Map();
    this.#aside.set(id, { position, stage, bytes });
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

  /** Shrinks the arrays step by step after a burst. */
  #emptied(): void {
    const slots = this.#mask + 1;
    if (slots > SLOTS_MIN && 8 * this.#sizePeak < slots) this.#resize(slots / 2);
    this.#sizePeak = 0;
    this.#aside = NONE_ASIDE;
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
    for (const [id, { position, stage, bytes: own }] of this.#aside) {
      const slot = id & this.#mask;
      if (this.#slots[FIELDS * slot + ID] !== 0) continue;
      this.#put(slot, id, position, stage, own);
      this.#aside.delete(id);
    }
  }
}
