/** Holds the pending delayed publishes, indexed by topic, key and user, and by due time. */

import type { Identity } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { fromLatin1, ownedCopy, toLatin1 } from "../../base/codec/owned-copy.ts";
import { DueTimes } from "../due-times.ts";
import { INLINE_BYTES_MAX } from "../footprint.ts";
import type { Holdings } from "../holdings.ts";
import type { OutgoingMessage } from "../message.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { corruptStateError, recordKey, recordNumberOf, type StateRecord } from "../records/records.ts";
import type { Topics } from "../topics/topics.ts";
import type { Schedule } from "./commands.ts";
import { delayCost, delayedTopicCost, SHARED_KEY_COST } from "./costs.ts";
import {
  type DelayBody,
  type DelayRecord,
  decodeBody,
  decodeDelay,
  decodeNextNumber,
  encodeDelay,
  encodeNextNumber,
  identityIn,
  identityLengthIn,
  tokenIdIn,
} from "./delay-records.ts";
import type { DelayedView, StopReason } from "./delay-view.ts";
import { TopicDelays } from "./topic-delays.ts";

const DELAY_PREFIX = "d/";
const NEXT_NUMBER_KEY = recordKey("d", 0);

/**
 * The quota for delayed publishes is multiplied by this factor for a publish that replaces a pending one. A
 * client can thus still update its delayed message with a slightly longer payload when the quota is full.
 */
const REPLACEMENT_ALLOWANCE = 1.125;

export interface DelayQuota {
  readonly messagesMax: number;
  readonly bytesMax: number;
}

/**
 * The key prefix for a will message that is stored as a delayed publish until there is capacity to publish
 * it. Publishers' keys cannot contain a tab, so they never collide with it.
 */
const WILL_PREFIX = "will\t";

export function willKeyOf(clientId: string): string {
  return WILL_PREFIX + clientId;
}

/**
 * A long encoded client identity that consecutive delayed publishes share in memory. One transaction could
 * otherwise create a thousand copies of it.
 */
interface SharedIdentity {
  readonly bytes: Buffer;
  holders: number;
}

export class PendingPublish implements DelayedView {
  readonly number: number;
  dueMs: number;
  readonly topic: string;
  readonly key: string;
  readonly user: string;
  readonly count: number;
  readonly payloadBytes: number;
  readonly retains: boolean;
  /** Whether a checkpoint has written the record of this delayed publish. */
  isStored = false;
  sharedIdentity: SharedIdentity | null = null;
  /**
   * The encoded content of the delayed publish: the publisher's identity, followed by the options and
   * messages. The identity is left out here if `sharedIdentity` holds it.
   */
  #body: string | Uint8Array;

  /** Stores a copy of `record.body`. The third argument must be the decoded form of that body. */
  constructor(number: number, record: DelayRecord, { identity, messages }: DelayBody) {
    this.number = number;
    this.dueMs = record.dueMs;
    this.topic = record.topic;
    this.key = record.key;
    this.user = identity.user;
    this.count = messages.length;
    this.payloadBytes = messages.reduce((bytes, { payload }) => bytes + payload.byteLength, 0);
    this.retains = messages.some(({ retain }) => retain);
    this.#body = compactCopy(record.body);
  }

  /**
   * The encoded content of the delayed publish: the publisher's identity, the options and the messages. The
   * content may be held in a more compact form, so each access may allocate a new buffer.
   */
  get body(): Uint8Array {
    const own = typeof this.#body === "string" ? fromLatin1(this.#body) : this.#body;
    return this.sharedIdentity === null ? own : Buffer.concat([this.sharedIdentity.bytes, own]);
  }

  get bodyBytes(): number {
    return this.#body.length + (this.sharedIdentity?.bytes.byteLength ?? 0);
  }

  /** Whether this is a one-time publish that is due at a date, rather than after a duration. */
  get isDated(): boolean {
    return this instanceof DatedPublish;
  }

  /**
   * Saves memory by dropping this delayed publish's own copy of the publisher's identity, and referring to a
   * copy that other publishes use too. The encoded body must start with the bytes of `identity`.
   */
  share(identity: SharedIdentity): void {
    this.#body = compactCopy(this.body.subarray(identity.bytes.byteLength));
    this.sharedIdentity = identity;
  }

  /** The estimated memory use of this delayed publish, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return delayCost(this, this.bodyBytes, this.retains);
  }

  /** The `TokenFacts.jti` of the publisher, or "" if there is none. */
  get tokenId(): string {
    return this.user === "" ? "" : tokenIdIn(this.sharedIdentity?.bytes ?? this.body);
  }

  /**
   * Returns whether the publisher, which the caller has decoded from `body`, may still publish this. As for an
   * offline session, its permissions are checked but its credentials are not: a logout, an expired token or a
   * new password must not cancel tomorrow's message. A revoked token does.
   */
  isAuthorized(access: AccessRules, identity: Identity, clientId: string): boolean {
    const permissions = access.permissionsOf(identity, clientId);
    // A will message that waits for disk space is not a delayed message of its client.
    const mayWait = permissions.mayDelay || this.key === willKeyOf(clientId);
    return mayWait && permissions.mayWrite(this.topic, clientId) && !access.isRevoked(identity);
  }

  messages(): readonly OutgoingMessage[] {
    return this.dueMs === 0 ? [] : decodeBody(this.body, 0).messages;
  }

  hasNoOwner(): boolean {
    return this.user === "" && this.dueMs !== 0 && identityIn(this.body).by === "open";
  }

  endsWithUser(): boolean {
    return identityIn(this.body).by === "password";
  }

  stopReason(access: AccessRules, hasTopic: boolean): StopReason | null {
    if (this.dueMs === 0) return null;
    const { identity, clientId, autoCreate } = decodeBody(this.body, 0);
    if (!this.isAuthorized(access, identity, clientId)) return "not_authorized";
    return hasTopic || autoCreate ? null : "topic_not_found";
  }

  /**
   * Marks the delayed publish as no longer pending. Its content is released explicitly, because an outdated
   * entry in the timer heap may keep this object from being garbage collected for a long time.
   */
  end(): void {
    this.dueMs = 0;
    this.#body = "";
    this.sharedIdentity = null;
  }
}

/**
 * A one-time delayed publish that is due at a wall-clock time ("at 09:00") rather than after a duration. The
 * empty subclass serves as a flag, because a boolean field would cost memory in every delayed publish.
 */
class DatedPublish extends PendingPublish {}

function compactCopy(bytes: Uint8Array): string | Uint8Array {
  return bytes.byteLength > INLINE_BYTES_MAX ? ownedCopy(bytes) : toLatin1(bytes);
}

/**
 * A delayed publish that repeats on a schedule. It is a subclass so that one-time publishes use no memory for
 * these fields.
 */
export class RepeatingPublish extends PendingPublish {
  readonly schedule: Schedule;
  /** Whether the schedule has had its first occurrence, so that `dueMs` is no longer its start time. */
  hasOccurred: boolean;
  /**
   * The wall-clock time of the schedule's last run, kept so that the run is not repeated if the clock is set
   * back. It is unused for a schedule such as "every 10 s", which keeps running.
   */
  lastDateMs: number;
  /** Whether the schedule's record is already queued for the next checkpoint. */
  isChanged = false;

  constructor(number: number, record: DelayRecord, body: DelayBody, schedule: Schedule) {
    super(number, record, body);
    this.schedule = schedule;
    this.hasOccurred = record.hasOccurred ?? false;
    this.lastDateMs = record.lastDateMs ?? 0;
  }
}

function waitingOf(number: number, record: DelayRecord, body: DelayBody): PendingPublish {
  const { schedule } = record;
  return schedule === undefined
    ? new (record.isDated ? DatedPublish : PendingPublish)(number, record, body)
    : new RepeatingPublish(number, record, body, schedule);
}

export class DelayedPublishes {
  /**
   * Counts what happened to delayed messages when they became due. The counts are local to this process.
   *
   * - `unauthorized`: the publisher had lost its permission.
   * - `refused`: the topic could not be created, or the limit on retained messages was reached.
   * - `expired`: a run of a repeating schedule was late by more than the message expiry interval.
   */
  readonly tally = { published: 0, unauthorized: 0, refused: 0, expired: 0 };
  readonly quota: DelayQuota;
  /** The repeating publishes, keyed by their `number`. */
  readonly schedules = new Map<number, RepeatingPublish>();
  readonly dueSchedules = new DueTimes<RepeatingPublish>();
  /** The pending delayed publishes that are will messages, by key. */
  readonly wills = new Map<string, PendingPublish>();
  readonly #holdings: Holdings;
  readonly #topics: Pick<Topics, "expect">;
  /** The number of delayed publishes from each token that has an id. */
  readonly #byToken = new Map<string, number>();
  readonly #byTopic = new Map<string, TopicDelays<PendingPublish>>();
  readonly #due = new DueTimes<PendingPublish>();
  #nextNumber = 1;
  #storedNextNumber = 1;
  #size = 0;
  #messages = 0;
  #bytes = 0;
  #memoryBytes = 0;
  #outsideBytes = 0;
  #sharedBytes = 0;
  #awaitedBytes = 0;
  #lastIdentity: SharedIdentity | null = null;
  readonly #added: PendingPublish[] = [];
  readonly #removed: number[] = [];

  constructor(quota: DelayQuota, holdings: Holdings, topics: Pick<Topics, "expect">) {
    this.#holdings = holdings;
    this.#topics = topics;
    this.quota = quota;
  }

  /** The number of pending delayed messages. This and `bytes`, their stored size, count against the quota. */
  get messages(): number {
    return this.#messages;
  }

  /** The number that the next delayed publish will get. */
  get nextNumber(): number {
    return this.#nextNumber;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The estimated memory use of all delayed publishes, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes - this.#sharedBytes;
  }

  get outsideBytes(): number {
    return this.#outsideBytes - this.#sharedBytes;
  }

  /**
   * The bytes of memory that delayed publishes do not use now but may need later, for two reasons:
   *
   * - Several publishes can share their publisher's identity in memory. When they are encoded for storage,
   *   each needs its own copy.
   * - A repeating publish with the retain flag may create a retained message, which is a second copy of its
   *   payload.
   */
  get reservedBytes(): number {
    return this.#sharedBytes + this.#awaitedBytes;
  }

  find(topic: string, key: string, user: string): PendingPublish | undefined {
    return this.#byTopic.get(topic)?.find(key, user);
  }

  hasKey(topic: string, key: string): boolean {
    return this.#byTopic.get(topic)?.hasKey(key) === true;
  }

  /** Returns the pending delayed publishes of all users with a topic and key, in no particular order. */
  withKey(topic: string, key: string): PendingPublish[] {
    return this.#byTopic.get(topic)?.withKey(key) ?? [];
  }

  get topics(): number {
    return this.#byTopic.size;
  }

  hasFromToken(tokenId: string): boolean {
    return this.#byToken.has(tokenId);
  }

  hasTopic(topic: string): boolean {
    return this.#byTopic.has(topic);
  }

  /** Returns a topic's pending delayed publishes, in no particular order. */
  ofTopic(topic: string): Iterable<PendingPublish> {
    return this.#byTopic.get(topic)?.all() ?? [];
  }

  /**
   * Yields all pending delayed publishes, in no particular order. The state may change during the iteration.
   */
  *all(): Iterable<PendingPublish> {
    for (const ofTopic of this.#byTopic.values()) yield* ofTopic.all();
  }

  /** Returns the `count` one-time publishes that are due first. */
  earliest(count: number): PendingPublish[] {
    return this.#due.earliest(count);
  }

  /** Returns the earliest due time of the one-time publishes, or 0 if none is pending. */
  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /**
   * Takes the earliest one-time delayed publish that is due at `nowMs` off the timer heap, and returns it. It
   * stays in this collection until the caller passes it to `remove`.
   */
  takeDue(nowMs: number): PendingPublish | undefined {
    return this.#due.take(nowMs);
  }

  /**
   * Returns whether the quota for delayed publishes allows this many additional messages and bytes. A publish
   * that replaces a pending one (`isReplacement`) may exceed the quota slightly.
   */
  hasCapacity(messages: number, bytes: number, isReplacement: boolean): boolean {
    const factor = isReplacement ? REPLACEMENT_ALLOWANCE : 1;
    const { messagesMax, bytesMax } = this.quota;
    return this.#messages + messages <= factor * messagesMax && this.#bytes + bytes <= factor * bytesMax;
  }

  /**
   * Adds a delayed publish, and removes those in `replacing`, which must include any that its user has with
   * the same topic and key. The caller must have checked the quota.
   *
   * Set `continues` when a client registers the same repeating schedule again. The schedule then keeps the
   * id of the first in `replacing`, so that a run that the leader has already proposed still happens.
   */
  put(
    record: DelayRecord,
    body: DelayBody,
    replacing = this.withKey(record.topic, record.key),
    continues = false,
  ): void {
    const continued = continues ? replacing[0] : undefined;
    const waiting = waitingOf(continued?.number ?? this.#nextNumber, record, body);
    if (continued === undefined) this.#nextNumber += 1;
    else {
      // The new schedule has the old one's id, and thus the same record on disk. Mark the old schedule as not
      // stored, so that removing it below does not delete that record.
      waiting.isStored = continued.isStored;
      continued.isStored = false;
    }
    for (const replaced of replacing) this.remove(replaced);
    this.#add(waiting, record.body);
    this.#store(waiting);
  }

  moveOn(waiting: RepeatingPublish, dueMs: number): void {
    waiting.dueMs = dueMs;
    waiting.hasOccurred = true;
    this.dueSchedules.changed(waiting);
    this.#tidySchedules();
    this.#store(waiting);
  }

  /** Sets each pending publish's due time to the result of `dueMsOf`. A result of 0 leaves it unchanged. */
  retime(dueMsOf: (waiting: PendingPublish) => number): void {
    for (const waiting of this.all()) {
      const dueMs = dueMsOf(waiting);
      if (dueMs === 0) continue;
      waiting.dueMs = dueMs;
      if (waiting instanceof RepeatingPublish) this.dueSchedules.changed(waiting);
      else this.#due.changed(waiting);
      if (waiting.isStored) this.#store(waiting);
    }
    this.#due.tidy(this.#singles(), this.#size);
    this.#tidySchedules();
  }

  remove(waiting: PendingPublish): void {
    const { topic, key } = waiting;
    const ofTopic = this.#byTopic.get(topic);
    if (ofTopic !== undefined) this.#changeIndex(ofTopic, () => ofTopic.remove(waiting));
    if (ofTopic?.isEmpty) {
      this.#byTopic.delete(topic);
      this.#countIndex(ofTopic, -delayedTopicCost(topic));
    }
    this.#count(waiting, -1);
    this.wills.delete(key);
    if (waiting.isStored) this.#removed.push(waiting.number);
    waiting.end();
    if (this.schedules.delete(waiting.number)) this.#tidySchedules();
    else this.#due.tidy(this.#singles(), this.#size);
  }

  /** The approximate number of records that `writeChanges` has to write. */
  get changedCount(): number {
    return this.#added.length + this.#removed.length;
  }

  writeChanges(out: RecordBatch): void {
    if (this.#storedNextNumber !== this.#nextNumber) this.#writeNextNumber(out);
    this.#storedNextNumber = this.#nextNumber;
    out.drain(this.#removed, (number) => out.remove(recordKey("d", number)));
    out.drain(this.#added, (waiting) => {
      if (waiting.dueMs === 0) return;
      waiting.isStored = true;
      if (waiting instanceof RepeatingPublish) waiting.isChanged = false;
      writeWaiting(out, waiting);
    });
  }

  writeAll(out: RecordBatch): void {
    if (this.#nextNumber > 1) this.#writeNextNumber(out);
    for (const waiting of this.all()) writeWaiting(out, waiting);
  }

  /** Loads a record of the delayed publishes, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(DELAY_PREFIX)) return false;
    if (key === NEXT_NUMBER_KEY) {
      this.#nextNumber = decodeNextNumber(value);
      this.#storedNextNumber = this.#nextNumber;
      return true;
    }
    const record = decodeDelay(value);
    const waiting = waitingOf(recordNumberOf("d", key), record, decodeBody(record.body, 0));
    if (this.find(record.topic, record.key, waiting.user) !== undefined)
      throw corruptStateError(`two delayed publishes of one topic and key, ${key} among them`);
    waiting.isStored = true;
    this.#add(waiting, record.body);
    return true;
  }

  /** Checks consistency after the last record is loaded. Throws `FatalError` `store_corrupt`. */
  loaded(): void {
    for (const { number } of this.all())
      if (number >= this.#nextNumber) throw corruptStateError("a delayed publish is newer than the state");
  }

  #add(waiting: PendingPublish, body: Uint8Array): void {
    const { topic, key } = waiting;
    if (body.byteLength > INLINE_BYTES_MAX) this.#shareIdentity(waiting, body);
    if (key.startsWith(WILL_PREFIX)) this.wills.set(key, waiting);
    const ofTopic = this.#byTopic.get(topic) ?? new TopicDelays<PendingPublish>(waiting.user);
    if (ofTopic.isEmpty) {
      this.#byTopic.set(topic, ofTopic);
      this.#countIndex(ofTopic, delayedTopicCost(topic));
    }
    this.#changeIndex(ofTopic, () => ofTopic.add(waiting));
    this.#count(waiting, 1);
    if (waiting instanceof RepeatingPublish) {
      this.schedules.set(waiting.number, waiting);
      this.dueSchedules.changed(waiting);
    } else this.#due.changed(waiting);
  }

  /**
   * Saves memory when one transaction creates many delayed publishes, each with the same long description of
   * its publisher. If `waiting` has the same description as the publish added before it, the two share one
   * copy.
   */
  #shareIdentity(waiting: PendingPublish, body: Uint8Array): void {
    let identity = this.#lastIdentity;
    if (identity?.bytes.equals(body.subarray(0, identity.bytes.byteLength)) !== true) {
      const length = identityLengthIn(body);
      if (length <= INLINE_BYTES_MAX) return;
      identity = { bytes: ownedCopy(body.subarray(0, length)), holders: 0 };
      this.#lastIdentity = identity;
    }
    waiting.share(identity);
  }

  #store(waiting: PendingPublish): void {
    if (waiting instanceof RepeatingPublish) {
      if (waiting.isChanged) return;
      waiting.isChanged = true;
    }
    this.#added.push(waiting);
  }

  *#singles(): Iterable<PendingPublish> {
    for (const waiting of this.all()) if (!(waiting instanceof RepeatingPublish)) yield waiting;
  }

  #tidySchedules(): void {
    // Call `nextMs` for its side effect: it removes cancelled and rescheduled timers from the top of the
    // heap. Otherwise only the leader calls it, so those entries would pile up on followers.
    this.dueSchedules.nextMs();
    this.dueSchedules.tidy(this.schedules.values(), this.schedules.size);
  }

  #count(waiting: PendingPublish, sign: 1 | -1): void {
    const { topic, user, count, bodyBytes, memoryBytes, sharedIdentity } = waiting;
    if (sharedIdentity !== null) {
      const others = sign === 1 ? sharedIdentity.holders : sharedIdentity.holders - 1;
      sharedIdentity.holders += sign;
      if (others > 0) this.#sharedBytes += sign * sharedIdentity.bytes.byteLength;
    }
    if (waiting instanceof RepeatingPublish) this.#countAwaited(waiting, sign);
    this.#countToken(waiting.tokenId, sign);
    this.#size += sign;
    this.#messages += sign * count;
    this.#bytes += sign * bodyBytes;
    this.#memoryBytes += sign * memoryBytes;
    const outsideBytes = bodyBytes > INLINE_BYTES_MAX ? sign * bodyBytes : 0;
    this.#outsideBytes += outsideBytes;
    this.#topics.expect(topic, user, sign);
    const holding = this.#holdings.count(user, sign);
    holding.delayed += sign * count;
    holding.delayedBytes += sign * bodyBytes;
    holding.delayMemory += sign * memoryBytes;
    holding.outsideBytes += outsideBytes;
  }

  #countToken(tokenId: string, sign: 1 | -1): void {
    if (tokenId === "") return;
    const count = (this.#byToken.get(tokenId) ?? 0) + sign;
    if (count === 0) this.#byToken.delete(tokenId);
    else this.#byToken.set(tokenId, count);
  }

  #countAwaited({ retains, bodyBytes, user }: RepeatingPublish, sign: 1 | -1): void {
    if (!retains) return;
    this.#awaitedBytes += sign * bodyBytes;
    const holding = this.#holdings.count(user, sign);
    holding.delayMemory += sign * bodyBytes;
    holding.outsideBytes += sign * bodyBytes;
  }

  #changeIndex(ofTopic: TopicDelays<PendingPublish>, change: () => void): void {
    const before = ofTopic.sharedKeys;
    change();
    if (ofTopic.sharedKeys !== before)
      this.#countIndex(ofTopic, (ofTopic.sharedKeys - before) * SHARED_KEY_COST);
  }

  #countIndex({ user }: TopicDelays<PendingPublish>, bytes: number): void {
    this.#memoryBytes += bytes;
    this.#holdings.count(user, bytes > 0 ? 1 : -1).delayMemory += bytes;
  }

  #writeNextNumber(out: RecordBatch): void {
    encodeNextNumber(out.writer, this.#nextNumber);
    out.put(NEXT_NUMBER_KEY);
  }
}

function writeWaiting(out: RecordBatch, waiting: PendingPublish): void {
  encodeDelay(out.writer, waiting);
  out.put(recordKey("d", waiting.number));
}
