/** The delayed publishes that wait: by topic and key, and by due time. */

import type { AccessRules } from "../../base/access/rules.js";
import { ownedCopy, packed, unpacked } from "../../base/codec/owned-copy.js";
import { DueTimes } from "../due-times.js";
import { INLINE_BYTES_MAX } from "../footprint.js";
import type { Holdings } from "../holdings.js";
import type { RecordBatch } from "../records/record-batch.js";
import { corrupt, numberOf, recordKey, type StateRecord } from "../records/records.js";
import type { Topics } from "../topics/topics.js";
import type { Schedule } from "./commands.js";
import { delayCost, delayedTopicCost } from "./costs.js";
import {
  type DelayBody,
  type DelayRecord,
  decodeBody,
  decodeDelay,
  decodeNextNumber,
  encodeDelay,
  encodeNextNumber,
  loginLengthIn,
} from "./delay-records.js";
import type { DelayedView, StopReason } from "./delay-view.js";

const DELAY_PREFIX = "d/";
const NEXT_NUMBER_KEY = recordKey("d", 0);

/** A replacement may pass the quota by this factor, so that a renewal with a longer payload is not refused. */
const REPLACEMENT_ALLOWANCE = 1.125;

export interface DelayQuota {
  readonly messagesMax: number;
  readonly bytesMax: number;
}

/** Begins the key of a will that waits for room. A publisher's key cannot have a tab. */
const WILL_PREFIX = "will\t";

export function willKeyOf(clientId: string): string {
  return WILL_PREFIX + clientId;
}

/** A long login that begins the bodies of neighbouring publishes. One transaction can make a thousand copies of it. */
interface SharedLogin {
  readonly bytes: Buffer;
  holders: number;
}

export class Waiting implements DelayedView {
  readonly number: number;
  dueMs: number;
  readonly topic: string;
  readonly key: string;
  readonly user: string;
  readonly count: number;
  readonly payloadBytes: number;
  readonly retains: boolean;
  /** A checkpoint has its record. */
  isStored = false;
  sharedLogin: SharedLogin | null = null;
  /** Without `sharedLogin`. */
  #body: string | Uint8Array;

  /** Keeps a copy of `record.body`, whose content is `body`. */
  constructor(number: number, record: DelayRecord, { login, messages }: DelayBody) {
    this.number = number;
    this.dueMs = record.dueMs;
    this.topic = record.topic;
    this.key = record.key;
    this.user = login.user;
    this.count = messages.length;
    this.payloadBytes = messages.reduce((bytes, { payload }) => bytes + payload.byteLength, 0);
    this.retains = messages.some(({ retain }) => retain);
    this.#body = kept(record.body);
  }

  /** A small body, and one with a shared login, is copied at each call. */
  get body(): Uint8Array {
    const own = typeof this.#body === "string" ? unpacked(this.#body) : this.#body;
    return this.sharedLogin === null ? own : Buffer.concat([this.sharedLogin.bytes, own]);
  }

  get bodyBytes(): number {
    return this.#body.length + (this.sharedLogin?.bytes.byteLength ?? 0);
  }

  /** See `DelayRecord`. */
  get isDated(): boolean {
    return this instanceof Dated;
  }

  /** The body must begin with the login. */
  share(login: SharedLogin): void {
    this.#body = kept(this.body.subarray(login.bytes.byteLength));
    this.sharedLogin = login;
  }

  /** See footprint.ts. */
  get memoryBytes(): number {
    return delayCost(this, this.bodyBytes, this.retains);
  }

  stopReason(access: AccessRules, hasTopic: boolean): StopReason | null {
    if (this.dueMs === 0) return null;
    const { login, clientId, autoCreate } = decodeBody(this.body, 0);
    if (!access.rightsOf(login, clientId).mayWrite(this.topic, clientId)) return "not_authorized";
    return hasTopic || autoCreate ? null : "topic_not_found";
  }

  /** Lets go of the body, because the heap of due times may hold this object for long. */
  end(): void {
    this.dueMs = 0;
    this.#body = "";
    this.sharedLogin = null;
  }
}

/** A class instead of a field, which would cost every delay memory. */
class Dated extends Waiting {}

function kept(bytes: Uint8Array): string | Uint8Array {
  return bytes.byteLength > INLINE_BYTES_MAX ? ownedCopy(bytes) : packed(bytes);
}

/** A class of its own, so that a single delay pays for none of these fields. */
export class Repeating extends Waiting {
  readonly schedule: Schedule;
  /** Its start lies behind it, so `dueMs` follows an occurrence. */
  hasOccurred: boolean;
  /** The date of the last occurrence of a schedule that follows the calendar, or 0. Since behaviour 9. */
  lastDateMs: number;
  /** The next checkpoint will write its record. */
  isChanged = false;

  constructor(number: number, record: DelayRecord, body: DelayBody, schedule: Schedule) {
    super(number, record, body);
    this.schedule = schedule;
    this.hasOccurred = record.hasOccurred ?? false;
    this.lastDateMs = record.lastDateMs ?? 0;
  }
}

function waitingOf(number: number, record: DelayRecord, body: DelayBody): Waiting {
  const { schedule } = record;
  return schedule === undefined
    ? new (record.isDated ? Dated : Waiting)(number, record, body)
    : new Repeating(number, record, body, schedule);
}

/** The waiting publishes of one topic, by key. The table's own memory counts to the user of the first. */
class OfTopic extends Map<string, Waiting> {
  user = "";
}

export class Delays {
  /**
   * Counted by this process as messages become due. `unauthorized`: the publisher had lost its right. `refused`: the topic could not
   * be made, or retained messages were at their ceiling. `expired`: an occurrence was later than its expiry.
   */
  readonly tally = { published: 0, unauthorized: 0, refused: 0, expired: 0 };
  readonly quota: DelayQuota;
  /** By number. */
  readonly schedules = new Map<number, Repeating>();
  readonly dueSchedules = new DueTimes<Repeating>();
  /** The wills among the publishes, by key. */
  readonly wills = new Map<string, Waiting>();
  readonly #holdings: Holdings;
  readonly #topics: Pick<Topics, "expect">;
  readonly #byTopic = new Map<string, OfTopic>();
  readonly #due = new DueTimes<Waiting>();
  #nextNumber = 1;
  #storedNextNumber = 1;
  #size = 0;
  #messages = 0;
  #bytes = 0;
  #memoryBytes = 0;
  #outsideBytes = 0;
  #sharedBytes = 0;
  #awaitedBytes = 0;
  #lastLogin: SharedLogin | null = null;
  readonly #added: Waiting[] = [];
  readonly #removed: number[] = [];

  constructor(quota: DelayQuota, holdings: Holdings, topics: Pick<Topics, "expect">) {
    this.#holdings = holdings;
    this.#topics = topics;
    this.quota = quota;
  }

  /** The messages that wait and their stored bytes, as they count against the quota. */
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

  /** See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes - this.#sharedBytes;
  }

  get outsideBytes(): number {
    return this.#outsideBytes - this.#sharedBytes;
  }

  /** Each record has its own copy of a shared login, and a schedule keeps its body beside a retained message that it may have to make again. */
  get reservedBytes(): number {
    return this.#sharedBytes + this.#awaitedBytes;
  }

  find(topic: string, key: string): Waiting | undefined {
    return this.#byTopic.get(topic)?.get(key);
  }

  get topics(): number {
    return this.#byTopic.size;
  }

  hasTopic(topic: string): boolean {
    return this.#byTopic.has(topic);
  }

  /** In no particular order. */
  ofTopic(topic: string): Iterable<Waiting> {
    return this.#byTopic.get(topic)?.values() ?? [];
  }

  /** In no particular order. The state may change while this is walked. */
  *all(): Iterable<Waiting> {
    for (const ofTopic of this.#byTopic.values()) yield* ofTopic.values();
  }

  /** Of the publishes that do not repeat; 0 when none waits. */
  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /** The first publish that is due at `nowMs`, which the caller must remove. */
  takeDue(nowMs: number): Waiting | undefined {
    return this.#due.take(nowMs);
  }

  /** Whether the quota has room for so many more messages and bytes. */
  hasRoom(messages: number, bytes: number, isReplacement: boolean): boolean {
    const factor = isReplacement ? REPLACEMENT_ALLOWANCE : 1;
    const { messagesMax, bytesMax } = this.quota;
    return this.#messages + messages <= factor * messagesMax && this.#bytes + bytes <= factor * bytesMax;
  }

  /**
   * Adds a publish in place of the one with its topic and key. The caller has looked at the quota.
   * A schedule that `continues` the old one keeps its number, so an occurrence that is being proposed still counts.
   */
  put(record: DelayRecord, body: DelayBody, continues = false): void {
    const replaced = this.find(record.topic, record.key);
    const continued = continues ? replaced : undefined;
    const waiting = waitingOf(continued?.number ?? this.#nextNumber, record, body);
    if (continued === undefined) this.#nextNumber += 1;
    else {
      // The record is overwritten instead of removed.
      waiting.isStored = continued.isStored;
      continued.isStored = false;
    }
    if (replaced !== undefined) this.remove(replaced);
    this.#add(waiting, record.body);
    this.#store(waiting);
  }

  moveOn(waiting: Repeating, dueMs: number): void {
    waiting.dueMs = dueMs;
    waiting.hasOccurred = true;
    this.dueSchedules.changed(waiting);
    this.#tidySchedules();
    this.#store(waiting);
  }

  /** Gives each publish the due time that `dueMsOf` names, unless that is 0. */
  retime(dueMsOf: (waiting: Waiting) => number): void {
    for (const waiting of this.all()) {
      const dueMs = dueMsOf(waiting);
      if (dueMs === 0) continue;
      waiting.dueMs = dueMs;
      if (waiting instanceof Repeating) this.dueSchedules.changed(waiting);
      else this.#due.changed(waiting);
      if (waiting.isStored) this.#store(waiting);
    }
    this.#due.tidy(this.#singles(), this.#size);
    this.#tidySchedules();
  }

  remove(waiting: Waiting): void {
    const { topic, key } = waiting;
    const ofTopic = this.#byTopic.get(topic);
    ofTopic?.delete(key);
    if (ofTopic?.size === 0) {
      this.#byTopic.delete(topic);
      this.#countTable(topic, ofTopic, -1);
    }
    this.#count(waiting, -1);
    this.wills.delete(key);
    if (waiting.isStored) this.#removed.push(waiting.number);
    waiting.end();
    if (this.schedules.delete(waiting.number)) this.#tidySchedules();
    else this.#due.tidy(this.#singles(), this.#size);
  }

  /** About how many records `writeChanges` has to write. */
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
      if (waiting instanceof Repeating) waiting.isChanged = false;
      writeWaiting(out, waiting);
    });
  }

  writeAll(out: RecordBatch): void {
    if (this.#nextNumber > 1) this.#writeNextNumber(out);
    for (const waiting of this.all()) writeWaiting(out, waiting);
  }

  /** See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(DELAY_PREFIX)) return false;
    if (key === NEXT_NUMBER_KEY) {
      this.#nextNumber = decodeNextNumber(value);
      this.#storedNextNumber = this.#nextNumber;
      return true;
    }
    const record = decodeDelay(value);
    if (this.find(record.topic, record.key) !== undefined)
      throw corrupt(`two delayed publishes of one topic and key, ${key} among them`);
    const waiting = waitingOf(numberOf("d", key), record, decodeBody(record.body, 0));
    waiting.isStored = true;
    this.#add(waiting, record.body);
    return true;
  }

  /** After the last record. Throws `FatalError` `store_corrupt`. */
  loaded(): void {
    for (const { number } of this.all())
      if (number >= this.#nextNumber) throw corrupt("a delayed publish is newer than the state");
  }

  #add(waiting: Waiting, body: Uint8Array): void {
    const { topic, key } = waiting;
    if (body.byteLength > INLINE_BYTES_MAX) this.#shareLogin(waiting, body);
    if (key.startsWith(WILL_PREFIX)) this.wills.set(key, waiting);
    const ofTopic = this.#byTopic.get(topic);
    if (ofTopic === undefined) {
      const table = new OfTopic().set(key, waiting);
      table.user = waiting.user;
      this.#byTopic.set(topic, table);
      this.#countTable(topic, table, 1);
    } else ofTopic.set(key, waiting);
    this.#count(waiting, 1);
    if (waiting instanceof Repeating) {
      this.schedules.set(waiting.number, waiting);
      this.dueSchedules.changed(waiting);
    } else this.#due.changed(waiting);
  }

  /** Publishes are added and loaded in the order of their numbers, so those of one transaction follow each other. */
  #shareLogin(waiting: Waiting, body: Uint8Array): void {
    let login = this.#lastLogin;
    if (login?.bytes.equals(body.subarray(0, login.bytes.byteLength)) !== true) {
      const length = loginLengthIn(body);
      if (length <= INLINE_BYTES_MAX) return;
      login = { bytes: ownedCopy(body.subarray(0, length)), holders: 0 };
      this.#lastLogin = login;
    }
    waiting.share(login);
  }

  #store(waiting: Waiting): void {
    if (waiting instanceof Repeating) {
      if (waiting.isChanged) return;
      waiting.isChanged = true;
    }
    this.#added.push(waiting);
  }

  *#singles(): Iterable<Waiting> {
    for (const waiting of this.all()) if (!(waiting instanceof Repeating)) yield waiting;
  }

  #tidySchedules(): void {
    // Only the leader takes from the heap. On other nodes this look drops the times that have passed.
    this.dueSchedules.nextMs();
    this.dueSchedules.tidy(this.schedules.values(), this.schedules.size);
  }

  #count(waiting: Waiting, sign: 1 | -1): void {
    const { topic, user, count, bodyBytes, memoryBytes, sharedLogin } = waiting;
    if (sharedLogin !== null) {
      const others = sign === 1 ? sharedLogin.holders : sharedLogin.holders - 1;
      sharedLogin.holders += sign;
      if (others > 0) this.#sharedBytes += sign * sharedLogin.bytes.byteLength;
    }
    if (waiting instanceof Repeating) this.#countAwaited(waiting, sign);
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

  #countAwaited({ retains, bodyBytes, user }: Repeating, sign: 1 | -1): void {
    if (!retains) return;
    this.#awaitedBytes += sign * bodyBytes;
    const holding = this.#holdings.count(user, sign);
    holding.delayMemory += sign * bodyBytes;
    holding.outsideBytes += sign * bodyBytes;
  }

  #countTable(topic: string, { user }: OfTopic, sign: 1 | -1): void {
    const bytes = sign * delayedTopicCost(topic);
    this.#memoryBytes += bytes;
    this.#holdings.count(user, sign).delayMemory += bytes;
  }

  #writeNextNumber(out: RecordBatch): void {
    encodeNextNumber(out.writer, this.#nextNumber);
    out.put(NEXT_NUMBER_KEY);
  }
}

function writeWaiting(out: RecordBatch, waiting: Waiting): void {
  encodeDelay(out.writer, waiting);
  out.put(recordKey("d", waiting.number));
}
