/**
 * Decides which subscriber of an ordered shared subscription gets each message.
 *
 * 1. Each key belongs to one connected subscriber. That depends only on the key and on their client ids, so a
 *    subscriber that joins or leaves takes or frees only its own share of the keys.
 * 2. A message is assigned only after the earlier messages of its key, and only while no other subscriber has
 *    an unacknowledged one.
 * 3. Each subscriber gets the oldest message that these rules allow, so a slow one delays only its own keys.
 *
 * These rules hold for each audience (audiences.ts) separately, among the subscribers that may read its topics.
 *
 * Nothing here is stored. It is an index over the backlog and the unacknowledged messages, which have their
 * keys, and so it takes memory only for keys that have such a message.
 */

import { Heap } from "../../../common/heap.ts";
import { avalanche, hashText } from "../hash.ts";
import type { Audience } from "./audiences.ts";
import type { SharedMember } from "./shared-member.ts";
import type { UnassignedMessage } from "./shared-records.ts";

/** Keys are hashed to this many values. Keys with the same hash stay with the same subscriber. */
const KEY_HASHES = 65_536;

/** Returns the hash of a topic's key: its first `levels` levels, or its whole name if `levels` is 0. */
export function keyHashOf(topic: string, levels: number): number {
  const key = levels === 0 ? topic : topic.split("/", levels).join("/");
  // The remainder of a 48-bit number would be a float, which V8 allocates separately for each message.
  return hashText(key) & (KEY_HASHES - 1);
}

/** Returns the number that identifies the messages of one key hash and audience, which must stay in order. */
export function laneKeyOf(keyHash: number, { id }: Audience): number {
  return keyHash + KEY_HASHES * id;
}

/** Counts the messages and lanes of all ordered subscriptions, for the estimate of their memory. */
interface OrderTally {
  ordered: number;
  lanes: number;
}

/** A connected subscriber. */
interface Worker {
  readonly member: SharedMember;
  readonly seed: number;
  /** The worker's keys of which it may be assigned a waiting message now, by the age of that message. */
  readonly ready: Heap<Lane>;
  /** The number of waiting messages of those keys. */
  load: number;
}

interface Link {
  readonly item: UnassignedMessage;
  next: Link | null;
}

/** The messages of one key hash and audience that are waiting or unacknowledged. */
interface Lane {
  readonly keyHash: number;
  readonly audience: Audience;
  /** The waiting messages, oldest first. */
  first: Link | null;
  last: Link | null;
  size: number;
  /** The subscriber with unacknowledged messages, and their number. */
  holder: SharedMember | null;
  held: number;
  /** Further such subscribers. There are any only for messages that were assigned before the order was set. */
  others: Map<SharedMember, number> | null;
  worker: Worker | undefined;
  isReady: boolean;
  /** The lane's index in its worker's `ready`. */
  place: number;
}

export class KeyOrder {
  readonly levels: number;
  readonly #lanes = new Map<number, Lane>();
  /** The workers, ordered by session number, so that all nodes serve them in the same order. */
  #workers: readonly Worker[] = [];
  readonly #byMember = new Map<SharedMember, Worker>();
  /** The workers that have joined since the keys were last distributed, or `null` if none has joined or left. */
  #joined: Worker[] | null = null;
  #messages = 0;
  readonly #tally: OrderTally;
  readonly #isHeldBack: (position: number) => boolean;

  /**
   * `isHeldBack` tells which messages `drain` must leave to the caller, together with the later ones of their
   * keys. Its result must not change while a message is waiting.
   */
  constructor(levels: number, tally: OrderTally, isHeldBack: (position: number) => boolean) {
    this.#isHeldBack = isHeldBack;
    this.levels = levels;
    this.#tally = tally;
  }

  /** Releases the memory that was counted for this index. */
  close(): void {
    this.#tally.lanes -= this.#lanes.size;
    this.#lanes.clear();
    this.#count(-this.#messages);
  }

  /** Notes whether a member is subscribed and connected, and so has keys. */
  setWorking(member: SharedMember, isWorking: boolean): void {
    if (this.#byMember.has(member) === isWorking) return;
    this.#joined ??= [];
    if (isWorking) {
      const worker = { member, seed: hashText(member.session.clientId), ready: new Heap(isOlder), load: 0 };
      this.#byMember.set(member, worker);
      this.#joined.push(worker);
    } else this.#byMember.delete(member);
  }

  /** Returns the subscriber to which a new message may be assigned, or `undefined` if the message must wait. */
  receiverOf(keyHash: number, audience: Audience): SharedMember | undefined {
    const lane = this.#find(keyHash, audience);
    const worker = lane === undefined ? chosen(this.#workers, keyHash, audience) : lane.worker;
    // A new message does not pass the waiting messages of the worker's other keys, which could starve them.
    if (worker === undefined || worker.ready.size > 0) return undefined;
    return lane === undefined || (lane.first === null && this.#isFreeFor(lane, worker))
      ? worker.member
      : undefined;
  }

  /**
   * Returns the subscriber for a message with QoS 0, which cannot wait. While a key is moving, that is still the
   * subscriber with its unacknowledged messages.
   */
  currentOf(keyHash: number, audience: Audience): SharedMember | undefined {
    const lane = this.#find(keyHash, audience);
    if (lane === undefined) return chosen(this.#workers, keyHash, audience)?.member;
    if (lane.worker === undefined || this.#isFreeFor(lane, lane.worker)) return lane.worker?.member;
    return (
      this.#workers.find(
        ({ member }) =>
          (lane.holder === member || lane.others?.has(member) === true) && !audience.excluded.has(member),
      ) ?? lane.worker
    ).member;
  }

  /** Returns the subscriber to which a key belongs, with the number of messages that it could be given now. */
  workerOf(keyHash: number, audience: Audience): Pick<Worker, "member" | "load"> | undefined {
    return this.#find(keyHash, audience)?.worker ?? chosen(this.#workers, keyHash, audience);
  }

  /** The lowest number of messages that any subscriber could be given now. */
  get loadMin(): number {
    this.#distribute();
    return this.#workers.reduce((lowest, { load }) => Math.min(lowest, load), Number.POSITIVE_INFINITY);
  }

  /** Returns whether a key has waiting messages that its subscriber could not be given even if it were idle. */
  isBlocked(keyHash: number, audience: Audience): boolean {
    const lane = this.#find(keyHash, audience);
    return lane !== undefined && lane.first !== null && !lane.isReady;
  }

  /** Returns whether the order allows a waiting message to be assigned to `member` now. */
  isNextFor({ position, keyHash = 0 }: UnassignedMessage, audience: Audience, member: SharedMember): boolean {
    const lane = this.#find(keyHash, audience);
    return lane?.first?.item.position === position && this.#isFreeFor(lane, { member });
  }

  /**
   * Offers each subscriber its waiting messages, oldest first, until `give` returns false for it. If `give` returns
   * true, it must have passed the message to `dequeued`.
   */
  drain(give: (member: SharedMember, item: UnassignedMessage) => boolean): void {
    this.#distribute();
    for (const { member, ready } of this.#workers) {
      let item = ready.first?.first?.item;
      while (item !== undefined && give(member, item)) item = ready.first?.first?.item;
    }
  }

  /** Notes a message that was added to the backlog. It is either new, or was returned and is among the oldest. */
  queued(item: UnassignedMessage, audience: Audience): void {
    const lane = this.#laneOf(item.keyHash ?? 0, audience);
    this.#count(1);
    const link: Link = { item, next: null };
    if (lane.last !== null && lane.last.item.position < item.position) {
      lane.last.next = link;
      lane.last = link;
      lane.size += 1;
      if (lane.isReady && lane.worker !== undefined) lane.worker.load += 1;
      return;
    }
    this.#withdraw(lane);
    lane.size += 1;
    let before: Link | null = null;
    for (let it = lane.first; it !== null && it.item.position < item.position; it = it.next) before = it;
    link.next = before === null ? lane.first : before.next;
    if (before === null) lane.first = link;
    else before.next = link;
    lane.last ??= link;
    this.#refresh(lane);
  }

  /** Notes that the oldest waiting message of a key has left the backlog. */
  dequeued({ keyHash = 0 }: UnassignedMessage, audience: Audience): void {
    const lane = this.#laneOf(keyHash, audience);
    this.#withdraw(lane);
    lane.size -= 1;
    this.#count(-1);
    lane.first = lane.first?.next ?? null;
    if (lane.first === null) lane.last = null;
    this.#refresh(lane);
  }

  /** Notes that a subscriber has one unacknowledged message more (`change` is 1) or less (-1). */
  countHeld(member: SharedMember, keyHash: number, audience: Audience, change: 1 | -1): void {
    const lane = this.#laneOf(keyHash, audience);
    countHolder(lane, member, change);
    this.#count(change);
    this.#refresh(lane);
  }

  #count(change: number): void {
    this.#messages += change;
    this.#tally.ordered += change;
  }

  #find(keyHash: number, audience: Audience): Lane | undefined {
    this.#distribute();
    return this.#lanes.get(laneKeyOf(keyHash, audience));
  }

  #laneOf(keyHash: number, audience: Audience): Lane {
    let lane = this.#find(keyHash, audience);
    if (lane === undefined) {
      const worker = chosen(this.#workers, keyHash, audience);
      lane = {
        keyHash,
        audience,
        first: null,
        last: null,
        size: 0,
        holder: null,
        held: 0,
        others: null,
        worker,
        isReady: false,
        place: 0,
      };
      this.#lanes.set(laneKeyOf(keyHash, audience), lane);
      this.#tally.lanes += 1;
    }
    return lane;
  }

  #isFreeFor({ holder, others }: Lane, { member }: Pick<Worker, "member">): boolean {
    return holder === null || (holder === member && others === null);
  }

  /** Takes a lane out of its worker's heap, which must happen before its first message or its worker changes. */
  #withdraw(lane: Lane): void {
    if (lane.isReady && lane.worker !== undefined) {
      lane.worker.ready.delete(lane);
      lane.worker.load -= lane.size;
    }
    lane.isReady = false;
  }

  /** Adds a lane to its worker's heap or removes it, and forgets the lane once it has no messages. */
  #refresh(lane: Lane): void {
    const { worker, first } = lane;
    const hasMessage = first !== null && !this.#isHeldBack(first.item.position);
    if (worker === undefined || !hasMessage || !this.#isFreeFor(lane, worker)) this.#withdraw(lane);
    else if (!lane.isReady) {
      lane.isReady = true;
      worker.ready.add(lane);
      worker.load += lane.size;
    }
    if (lane.first !== null || lane.held > 0) return;
    this.#lanes.delete(laneKeyOf(lane.keyHash, lane.audience));
    this.#tally.lanes -= 1;
  }

  /** Distributes the keys again after workers have joined or left. The result does not depend on when it runs. */
  #distribute(): void {
    if (this.#joined === null) return;
    const isPresent = (worker: Worker): boolean => this.#byMember.get(worker.member) === worker;
    const joined = this.#joined.filter(isPresent);
    this.#joined = null;
    this.#workers = [...this.#byMember.values()].sort(
      (a, b) => a.member.session.number - b.member.session.number,
    );
    for (const lane of this.#lanes.values()) {
      const stays = lane.worker !== undefined && isPresent(lane.worker);
      // Only a new worker can win a key from one that is still there.
      const { keyHash, audience } = lane;
      const worker = stays
        ? chosen(joined, keyHash, audience, lane.worker)
        : chosen(this.#workers, keyHash, audience);
      if (worker === lane.worker) continue;
      this.#withdraw(lane);
      lane.worker = worker;
      this.#refresh(lane);
    }
  }
}

/** Changes the number of a lane's unacknowledged messages that a member has. */
function countHolder(lane: Lane, member: SharedMember, change: number): void {
  const { holder, others } = lane;
  if (holder === null || holder === member) {
    lane.holder = member;
    lane.held += change;
    if (lane.held > 0) return;
    const next = others?.entries().next().value;
    lane.holder = next?.[0] ?? null;
    lane.held = next?.[1] ?? 0;
    if (next !== undefined) others?.delete(next[0]);
  } else {
    const count = (others?.get(member) ?? 0) + change;
    if (count > 0) lane.others = (others ?? new Map()).set(member, count);
    else others?.delete(member);
  }
  if (others?.size === 0) lane.others = null;
}

function isOlder(one: Lane, other: Lane): boolean {
  return (one.first?.item.position ?? 0) < (other.first?.item.position ?? 0);
}

/** Returns the worker with the highest score for a key (rendezvous hashing). On a tie, the older session wins. */
function chosen(
  workers: readonly Worker[],
  keyHash: number,
  { excluded }: Audience,
  first?: Worker,
): Worker | undefined {
  const key = avalanche(keyHash + 1);
  let best = first;
  let bestScore = first === undefined ? -1 : avalanche(key ^ first.seed);
  for (const worker of workers) {
    if (excluded.size > 0 && excluded.has(worker.member)) continue;
    const score = avalanche(key ^ worker.seed);
    const winsTie = score === bestScore && worker.member.session.number < (best?.member.session.number ?? 0);
    if (score <= bestScore && !winsTie) continue;
    best = worker;
    bestScore = score;
  }
  return best;
}
