/**
 * An in-memory message store that returns the same results as the real one. Its durable state is an image, on which a new store
 * can be opened to simulate a restart. Retention removes single messages here, but whole blocks and segments on disk.
 */

import { assertInvariant } from "../../src/base/errors.ts";
import type { StoredMessage, TopicRef } from "../../src/state-machine/message.ts";
import { type DeletedNames, eraseDeadLetterIfDeleted } from "../../src/store/erased-dead-letters.ts";
import type { MemberStore } from "../../src/store/member-store.ts";
import {
  type HistoryStartQuery,
  PageBuilder,
  type ReadPage,
  type ReadQuery,
  type StoreMark,
  type TopicSelection,
  type TopicStats,
} from "../../src/store/message-store.ts";
import { storeCorrupt } from "../../src/store/messages/format/segment-format.ts";
import type {
  HeldBytes,
  HistoryStats,
  HoldAbove,
  RetentionLimits,
  RetentionOutcome,
  RetentionPolicy,
  RetentionRuleStats,
  RetentionSurvey,
  RewriteOutcome,
} from "../../src/store/retention-store.ts";
import { everythingOf, naiveStartOfPast } from "./naive-past.ts";

/** The state that survives a crash: the synced messages, and each topic's last removed position. */
export interface MemoryMessageImage {
  messages: readonly StoredMessage[];
  floors: ReadonlyMap<number, number>;
  syncedThrough: number;
}

/** What retention may remove: each topic's messages up to a position, except those that sessions or consumers still need. */
interface Consent {
  readonly through: ReadonlyMap<number, number>;
  readonly holdAbove: HoldAbove;
}

/** The result of planning retention, with the last position to remove from each topic. */
interface Plan extends RetentionOutcome {
  readonly floors: ReadonlyMap<number, number>;
}

const FILE = "messages.json";
const NOWHERE = "memory";

export class MemoryMessageStore implements MemberStore {
  readonly #image: MemoryMessageImage;
  #messages: StoredMessage[] = [];
  #floors = new Map<number, number>();
  #forgotten = new Set<number>();
  #lastPosition = 0;
  #staged: string | null = null;
  #deleted: DeletedNames = new Map();

  constructor(image: MemoryMessageImage = { messages: [], floors: new Map(), syncedThrough: 0 }) {
    this.#image = image;
  }

  async open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void> {
    if (this.#staged !== null) this.#adopt(this.#staged);
    this.#staged = null;
    const { messages, floors, syncedThrough } = this.#image;
    if (mark.position > syncedThrough) {
      throw storeCorrupt(
        NOWHERE,
        `it ends at position ${syncedThrough} where ${mark.position} was made durable`,
      );
    }
    this.#floors = new Map(floors);
    this.#forgotten = new Set();
    this.#messages = [];
    for (const message of messages) {
      const topic = message.position <= mark.position ? resolve(message.topic.id) : undefined;
      if (topic !== undefined) this.#messages.push({ ...message, topic });
    }
    this.#dropTrimmed();
    this.#lastPosition = mark.position;
  }

  append(messages: readonly StoredMessage[]): void {
    for (const message of messages) {
      assertInvariant(message.position === this.#lastPosition + 1, "appended positions are contiguous");
      this.#lastPosition = message.position;
      if (message.position > this.#floor(message.topic.id)) this.#messages.push(message);
    }
  }

  async sync(): Promise<StoreMark> {
    this.#image.messages = [...this.#messages];
    this.#image.syncedThrough = this.#lastPosition;
    return {
      segment: Math.min(1, this.#lastPosition),
      bytes: this.#lastPosition,
      position: this.#lastPosition,
    };
  }

  get lastPosition(): number {
    return this.#lastPosition;
  }

  readRecent(query: ReadQuery): ReadPage {
    const { topics, after } = query;
    const through = Math.max(after, Math.min(query.through, this.#lastPosition));
    const gap = Math.min(this.#trimmedAbove(topics, after), through);
    const page = new PageBuilder(query);
    for (const message of this.#messages) {
      if (message.position <= after || message.position > through) continue;
      if (!selects(topics, message.topic.id) || this.#forgotten.has(message.topic.id)) continue;
      if (!page.add(eraseDeadLetterIfDeleted(message, this.#deleted)))
        return page.finish(message.position, gap);
    }
    return page.finish(through, gap);
  }

  hideLetters(deleted: DeletedNames): void {
    this.#deleted = deleted;
  }

  async read(query: ReadQuery): Promise<ReadPage> {
    return this.readRecent(query);
  }

  async startOfHistory(query: HistoryStartQuery): Promise<number> {
    const through = Math.min(query.through, this.#lastPosition);
    return naiveStartOfPast(this.readRecent(everythingOf(query)).messages, { ...query, through });
  }

  pageBytes({ bytesMax }: ReadQuery): number {
    return bytesMax;
  }

  stats(topicId: number): TopicStats {
    const kept = this.#forgotten.has(topicId)
      ? []
      : this.#messages.filter(({ topic }) => topic.id === topicId);
    return { messages: kept.length, bytes: bytesOf(kept), firstPosition: kept[0]?.position ?? 0 };
  }

  trimmedThrough(topics: TopicSelection, after = 0): number {
    return this.#trimmedAbove(topics, after);
  }

  async retain(policy: RetentionPolicy): Promise<RetentionOutcome> {
    for (const { topic } of this.#messages) if (policy.topic(topic.id) === null) this.forget(topic.id);
    let consent: Consent | null = null;
    if (policy.holds !== undefined) {
      const { floors } = this.#plan(policy, null);
      const nothing: HoldAbove = () => Number.POSITIVE_INFINITY;
      consent = { through: floors, holdAbove: floors.size === 0 ? nothing : await policy.holds(floors) };
    }
    const { floors, ...outcome } = this.#plan(policy, consent);
    const { rules } = this.#survey(policy);
    for (const [topicId, floor] of floors)
      if (!policy.ruleNow || policy.ruleNow(topicId) === policy.topic(topicId)?.rule)
        this.#floors.set(topicId, floor);
    this.#dropTrimmed();
    this.#image.floors = new Map(this.#floors);
    if (!policy.isByTopicOnly) policy.onMeasured?.(rules);
    return outcome;
  }

  async survey(
    limits: readonly RetentionLimits[],
    holds?: RetentionPolicy["holds"],
  ): Promise<readonly RetentionSurvey[]> {
    const through = new Map<number, number>();
    for (const [id, floor] of holds ? limits.flatMap((it) => [...this.#plan(it, null).floors]) : [])
      through.set(id, Math.max(floor, through.get(id) ?? 0));
    const consent = holds ? { through, holdAbove: await holds(through) } : null;
    return limits.map((it) => this.#survey(it, consent));
  }

  #survey(limits: RetentionLimits, consent: Consent | null = null): RetentionSurvey {
    const { floors } = this.#plan(limits, consent);
    const rules = new Map<string, RetentionRuleStats>();
    const trims = new Map<number, { messages: number; bytes: number }>();
    for (const all of groupedByTopic(this.#messages)) {
      const id = all[0]?.topic.id ?? 0;
      const kept = all.filter(({ position }) => position > (floors.get(id) ?? 0));
      trims.set(id, { messages: all.length - kept.length, bytes: bytesOf(all) - bytesOf(kept) });
      const filter = limits.topic(id)?.rule?.filter;
      if (filter === undefined || kept[0] === undefined) continue;
      const {
        topics = 0,
        messages = 0,
        diskBytes = 0,
        oldestMs = Number.POSITIVE_INFINITY,
      } = rules.get(filter) ?? {};
      rules.set(filter, {
        topics: topics + 1,
        messages: messages + kept.length,
        diskBytes: diskBytes + bytesOf(kept),
        oldestMs: Math.min(oldestMs, kept[0].timestampMs),
        isCut: false,
      });
    }
    return { rules, trims };
  }

  #plan(policy: RetentionPolicy, consent: Consent | null): Plan {
    const mayGo = ({ topic, position }: StoredMessage): boolean =>
      consent === null || position <= (consent.through.get(topic.id) ?? 0);
    const isNeeded = ({ topic, position, qos }: StoredMessage): boolean =>
      consent !== null &&
      (position > consent.holdAbove(topic.id, "consumers") ||
        (qos > 0 && position > consent.holdAbove(topic.id, "sessions")));
    const readable = this.#messages.filter(({ topic }) => !this.#forgotten.has(topic.id));
    // Find each topic's first message that a reader still needs. Retention keeps that message and all later ones.
    const heldFrom = new Map(
      readable
        .filter(isNeeded)
        .reverse()
        .map(({ topic, position }) => [topic.id, position]),
    );
    const isHeld = ({ topic, position }: StoredMessage): boolean =>
      position >= (heldFrom.get(topic.id) ?? Number.POSITIVE_INFINITY);
    const floors = new Map<number, number>();
    for (const messages of groupedByTopic(readable)) {
      for (const message of pastTopicLimits(messages, policy)) {
        if (!mayGo(message) || isHeld(message)) break;
        floors.set(message.topic.id, message.position);
      }
    }
    const left = readable.filter(({ topic, position }) => position > (floors.get(topic.id) ?? 0));
    const excess = beyondBytes(left, policy).filter(mayGo);
    const held = excess.filter(isNeeded);
    const chosen = head(held, bytesOf(held) - (policy.heldBytesMax ?? 0));
    const isLossless = ({ topic, position }: StoredMessage): boolean =>
      consent !== null && position > consent.holdAbove(topic.id, "lossless");
    const lost = chosen.filter((message) => !isLossless(message));
    const kept = new Map(chosen.filter(isLossless).map(({ topic, position }) => [topic.id, position]));
    for (const { topic, position } of [...excess.filter((message) => !isHeld(message)), ...lost]) {
      floors.set(topic.id, position);
    }
    return {
      floors,
      lost: new Map(lost.map(({ topic, position }) => [topic.id, position])),
      lostMessages: lost.length,
      ...(kept.size > 0 && { excess: kept }),
    };
  }

  async history(after: number, through: number): Promise<HistoryStats> {
    return {
      used: { ordinary: this.bytes(), protected: 0, budgeted: 0 },
      addedBytes: bytesOf(this.#messages.filter(({ position }) => position > after && position <= through)),
      oldestMs: this.#messages[0]?.timestampMs ?? Number.POSITIVE_INFINITY,
    };
  }

  async backlogBytes(holdAbove: HoldAbove): Promise<number> {
    const isNeeded = ({ topic, position, qos }: StoredMessage): boolean =>
      position > holdAbove(topic.id, "consumers") || (qos > 0 && position > holdAbove(topic.id, "sessions"));
    return bytesOf(this.#messages.filter(isNeeded));
  }

  /** Does nothing, because this store has no files to rewrite. */
  async rewrite(): Promise<RewriteOutcome> {
    return { freedBytes: 0, writtenBytes: 0 };
  }

  readonly wantsRound = false;

  get held(): HeldBytes {
    return { retention: this.bytes(), topic: 0, rule: 0, sessions: 0, dead: 0 };
  }

  forget(topicId: number): void {
    this.#forgotten.add(topicId);
    this.#floors.delete(topicId);
  }

  bytes(): number {
    return bytesOf(this.#messages);
  }

  files(
    mark: StoreMark,
  ): readonly { readonly name: string; readonly path: string; readonly bytes: number }[] {
    const messages = this.#messages.filter(({ position }) => position <= mark.position);
    const head = JSON.stringify({ position: mark.position, floors: [...this.#floors] });
    const path = `${head.slice(0, -1)},"messages":[${messages.map(textOf).join(",")}]}`;
    return [{ name: FILE, path, bytes: Buffer.byteLength(path) }];
  }

  /** There is nothing to verify: `files` copies the data, so a snapshot cannot lose any. */
  async check(): Promise<void> {
    // Data in memory does not get corrupted.
  }

  hold(): () => void {
    return () => undefined;
  }

  /** Returns the contents of a file that `files` listed. There are no real files, so the path itself holds the contents. */
  static source(path: string): Uint8Array {
    return Buffer.from(path);
  }

  async replace(
    files: readonly { readonly name: string; readonly bytes: number }[],
    read: (name: string, offset: number, length: number) => Promise<Uint8Array>,
  ): Promise<void> {
    const file = files.find(({ name }) => name === FILE);
    if (file === undefined) throw storeCorrupt(FILE, "the snapshot does not have it");
    this.#staged = Buffer.from(await read(FILE, 0, file.bytes)).toString("utf8");
  }

  async close(): Promise<void> {}

  #adopt(text: string): void {
    const { position, floors, messages } = JSON.parse(text);
    this.#image.syncedThrough = position;
    this.#image.floors = new Map(floors);
    this.#image.messages = messages.map(
      (message: { readonly payload: string; readonly properties: string }) => ({
        ...message,
        payload: new Uint8Array(Buffer.from(message.payload, "base64")),
        properties: new Uint8Array(Buffer.from(message.properties, "base64")),
      }),
    );
  }

  #floor(topicId: number): number {
    return this.#floors.get(topicId) ?? 0;
  }

  #trimmedAbove(topics: TopicSelection, after: number): number {
    let highest = 0;
    for (const [id, floor] of this.#floors) if (selects(topics, id)) highest = Math.max(highest, floor);
    return highest > after ? highest : 0;
  }

  #dropTrimmed(): void {
    this.#messages = this.#messages.filter(({ topic, position }) => position > this.#floor(topic.id));
  }
}

/** Caches each message's JSON, because `files` is called often. */
const TEXTS = new WeakMap<StoredMessage, string>();

function textOf(message: StoredMessage): string {
  let text = TEXTS.get(message);
  if (text === undefined) {
    const { payload, properties } = message;
    text = JSON.stringify({
      ...message,
      payload: Buffer.from(payload).toString("base64"),
      properties: Buffer.from(properties).toString("base64"),
    });
    TEXTS.set(message, text);
  }
  return text;
}

function selects(topics: TopicSelection, id: number): boolean {
  return "ids" in topics ? topics.ids.includes(id) : topics.accepts(id);
}

function bytesOf(messages: readonly StoredMessage[]): number {
  return messages.reduce((sum, { payload }) => sum + payload.length, 0);
}

function groupedByTopic(messages: readonly StoredMessage[]): Iterable<readonly StoredMessage[]> {
  const byTopic = new Map<number, StoredMessage[]>();
  for (const message of messages) {
    byTopic.getOrInsert(message.topic.id, []).push(message);
  }
  return byTopic.values();
}

/** Returns the oldest messages of a topic that exceed its age, count or size limit. */
function pastTopicLimits(messages: readonly StoredMessage[], policy: RetentionPolicy): StoredMessage[] {
  const past: StoredMessage[] = [];
  let rest = bytesOf(messages);
  for (const message of messages) {
    const { topic, timestampMs, payload } = message;
    const limits = policy.topic(topic.id);
    if (limits === null) break;
    const isOld = timestampMs < policy.cutoffOf(limits.ageMs);
    const isSurplus = messages.length - past.length > (limits.last ?? messages.length);
    if (!isOld && !isSurplus && rest - payload.length < limits.bytes) break;
    rest -= payload.length;
    past.push(message);
  }
  return past;
}

/** Returns the messages that exceed the node's byte limit, or the disk quota of their retention rule. */
function beyondBytes(messages: readonly StoredMessage[], policy: RetentionPolicy): StoredMessage[] {
  const budgets = messages.map(({ topic }) => {
    const rule = policy.topic(topic.id)?.rule;
    return rule?.bytes === undefined ? undefined : rule;
  });
  return [...new Set(budgets)].flatMap((rule) => {
    const its = messages.filter((_, at) => budgets[at] === rule);
    return rule?.whenFull === "refuse" ? [] : evicted(its, rule?.bytes ?? policy.bytesMax);
  });
}

/** Returns the messages that are evicted from a pool of `capacity` bytes (docs/storage/retention.md), oldest first. */
function evicted(messages: readonly StoredMessage[], capacity: number): StoredMessage[] {
  const sizes = new Map<number, number>();
  const resize = ({ topic, payload }: StoredMessage, sign: 1 | -1): void =>
    void sizes.set(topic.id, (sizes.get(topic.id) ?? 0) + sign * payload.length);
  for (const message of messages) resize(message, 1);
  const exempt = new Set(head(messages.toReversed(), capacity / 8));
  const kept = new Set(messages);
  let excess = bytesOf(messages) - capacity;
  for (const threshold of [capacity / 4, capacity / 32, -1]) {
    const largeBytes = [...sizes.values()].reduce((sum, size) => (size > threshold ? sum + size : sum), 0);
    if (threshold === capacity / 32 && largeBytes <= capacity / 3) continue;
    for (const message of kept) {
      if (excess <= 0 || exempt.has(message) || (sizes.get(message.topic.id) ?? 0) <= threshold) continue;
      kept.delete(message);
      resize(message, -1);
      excess -= message.payload.length;
    }
  }
  return messages.filter((message) => !kept.has(message));
}

/** Returns the shortest prefix of the messages that has at least this many payload bytes. */
function head(messages: readonly StoredMessage[], bytes: number): StoredMessage[] {
  let left = bytes;
  return messages.filter(({ payload }) => {
    if (left <= 0) return false;
    left -= payload.length;
    return true;
  });
}
