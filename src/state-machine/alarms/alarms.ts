/**
 * The alarm rules, and the state of each topic under each. They see every message as it is applied, so all nodes raise and clear the
 * same alarms at the same entry. Since behaviour 8.
 */

import { filterMatches } from "../../base/topic-names/topic-name.js";
import { TopicTrie } from "../../base/topic-names/topic-trie.js";
import type { StoredMessage } from "../effects.js";
import type { Holdings } from "../holdings.js";
import type { RecordBatch } from "../records/record-batch.js";
import { corrupt, numberOf, openRecord, recordKey, type StateRecord } from "../records/records.js";
import type { Dates } from "../stream/calendar.js";
import { alarmTopicOf, type Change, payloadOf } from "./alarm-message.js";
import * as records from "./alarm-records.js";
import { AlarmRule, inQueue, Watch } from "./alarm-rule.js";
import type { AlarmSettings, LastReading, Reading } from "./commands.js";
import { raisedCost, ruleCost, unsentCost, WATCH_BYTES, watchCost } from "./costs.js";
import { Criteria, isSameKind, keptValue, NO_READING } from "./criteria.js";
import { RuleSelector } from "./rule-selector.js";
import { GRACE_MS, Uptime } from "./uptime.js";

/** A topic remembers its rules. Topics with the same rules share one of these. */
export interface AlarmMatch {
  readonly rules: readonly AlarmRule[];
  isStale: boolean;
}

export interface AlarmedTopic {
  readonly name: string;
  alarmMatch: AlarmMatch | null;
}

interface Host {
  readonly timeMs: number;
  readonly slew: number;
  readonly topics: {
    names(): Iterable<string>;
    userOf(name: string): string | undefined;
    byName(name: string): { readonly user: string } | undefined;
  };
  readonly holdings: Pick<Holdings, "count">;
  readonly calendar: Dates;
  takeSource(): number;
}

const HEARING_KEY = recordKey("w", 0);
/** Beyond these, the changes of an alarm that flaps within one entry cancel each other. Its last state is always sent. */
const UNSENT_PER_TOPIC_MAX = 8;
/** A stop of the cluster that falls between two entries goes unnoticed. So they follow within a tenth of the shortest wait. */
const BEATS = { perWait: 10, msMin: 1_000, msMax: 60_000 } as const;

export class Alarms {
  /** See footprint.ts. */
  memoryBytes = 0;
  /** As of the last envelope; 0 for never. */
  nextDueMs = 0;
  /** The last start, change of leader, lost node or long gap that this process knows of. No part of the state, which has it only for present rules. */
  troubleMs = 0;
  #seenMs = 0;
  readonly #host: Host;
  /** By name, oldest first. */
  readonly #rules = new Map<string, AlarmRule>();
  readonly #trie = new TopicTrie<AlarmRule>();
  /** By the numbers of their rules. */
  readonly #matches = new Map<string, AlarmMatch>();
  /** By topic, oldest first. */
  readonly #unsent = new Map<string, records.Unsent>();
  /** The last deciding reading of each watch that has flapped in this envelope. Its further changes would cost time, and cancel out. */
  readonly #flapping = new Map<Watch, Reading>();
  /** The first message after a change of the rules builds it. */
  #selector: RuleSelector | null = null;
  /** The last result of `keptValue`, so that the rules that keep the same value share one copy. */
  #keptValue = "";
  #uptime = new Uptime();
  #turn = 0;
  readonly #changed = new Set<records.Stored>();
  readonly #removed: number[] = [];
  #isUptimeChanged = false;
  #loading = {
    rules: [] as AlarmRule[],
    watches: [] as records.WatchRecord[],
    unsent: [] as records.Unsent[],
  };

  constructor(host: Host) {
    this.#host = host;
  }

  get size(): number {
    return this.#rules.size;
  }

  /** Until the last rule has gone, and its last message. */
  get isInUse(): boolean {
    return this.size > 0 || this.#unsent.size > 0 || this.nextDueMs !== 0;
  }

  get changedCount(): number {
    return this.#changed.size + this.#removed.length;
  }

  get(name: string): AlarmRule | undefined {
    return this.#rules.get(name);
  }

  all(): Iterable<AlarmRule> {
    return this.#rules.values();
  }

  /** What a name that is not known yet adds. */
  costOfName(name: string): number {
    return this.#notWatching(name).reduce((bytes, rule) => bytes + watchCost(rule.name, name), 0);
  }

  /** What the known names without a watch add to a rule. */
  costOfRule(name: string, filter: string): number {
    return this.#unwatched(name, filter).reduce((bytes, topic) => bytes + watchCost(name, topic), 0);
  }

  /** A topic has come or gone, or is expected. */
  named(name: string, user: string, sign: 1 | -1): void {
    for (const rule of this.#notWatching(name)) this.#charge(user, watchCost(rule.name, name), sign);
  }

  /** A rule that is replaced keeps the alarms which it could have raised itself, so that a new threshold does not repeat them. */
  set(name: string, settings: AlarmSettings): void {
    if (this.size === 0) this.#uptime.lastMs = this.#host.timeMs;
    const rule = this.get(name) ?? new AlarmRule(this.#host.takeSource(), name, settings);
    const old = rule.settings;
    const isKept = isSameKind(old, settings);
    const criteria = new Criteria(settings);
    for (const watch of rule.watches.values()) {
      if (!isKept || !filterMatches(settings.filter, watch.topic)) this.forget(watch, "forgotten");
      else if (watch.phase === "waiting" && !criteria.stillHolds(rule.criteria, watch.value))
        this.#move(watch, "normal");
    }
    if (this.#rules.has(name)) this.#install(rule, -1);
    rule.settings = settings;
    rule.criteria = criteria;
    rule.revision = this.#host.takeSource();
    rule.setMs = this.#host.timeMs;
    rule.isComplete = false;
    this.#rules.set(name, rule);
    this.#install(rule, 1);
    this.touch(rule);
  }

  remove(rule: AlarmRule): void {
    for (const watch of rule.watches.values()) this.forget(watch, "removed");
    this.#install(rule, -1);
    this.#rules.delete(rule.name);
    this.#drop(rule);
    if (this.size > 0) return;
    this.#uptime = new Uptime();
    this.#turn = 0;
  }

  touch(item: records.Stored): void {
    this.#changed.add(item);
  }

  /** A will is no sign of life. */
  offer(topic: AlarmedTopic, message: StoredMessage, isWill: boolean): void {
    const rules = this.#rulesOf(topic);
    if (rules.length === 0) return;
    this.#selector ??= new RuleSelector(this.all());
    const fields = this.#selector.scanner.scan(message.payload);
    for (const rule of this.#selector.candidates(rules, fields)) {
      const reading = isWill && rule.criteria.when === null ? null : rule.criteria.read(message, fields);
      if (reading === null) continue;
      const watch = this.#watchOf(rule, topic.name);
      if (!this.#flapping.has(watch)) this.#take(watch, reading);
      else if (reading.verdict === "holds" || reading.verdict === "ends") this.#flapping.set(watch, reading);
    }
  }

  /** Before the messages are sent, and before a rule or a watch is changed by hand. */
  endFlapping(): void {
    if (this.#flapping.size === 0) return;
    for (const [watch, reading] of [...this.#flapping])
      if (reading !== NO_READING) this.#take(watch, reading);
    this.#flapping.clear();
  }

  /** `isCurrent` is false if the topic has had another message since. */
  takeLast(rule: AlarmRule, reading: LastReading, isCurrent: boolean): void {
    const isKnown = rule.watches.has(reading.topic);
    if (isKnown && (!isCurrent || rule.criteria.when === null)) return;
    const watch = this.#watchOf(rule, reading.topic);
    if (isCurrent || rule.criteria.when === null) this.#take(watch, reading, isCurrent ? reading : undefined);
  }

  forget(watch: Watch, change: Extract<Change, "forgotten" | "removed">): void {
    const { rule, topic } = watch;
    if (watch.phase === "raised") this.#send(watch, change);
    this.#move(watch, "normal");
    this.#flapping.delete(watch);
    rule.remove(watch);
    this.#chargeWatch(watch, -1);
    this.#chargeName(rule, topic, 1);
    this.#drop(watch);
  }

  /** After retention has ended a topic, only a watch with nothing to tell goes with it. */
  topicGone(topic: AlarmedTopic, isDeleted: boolean): void {
    this.endFlapping();
    for (const rule of this.size === 0 ? [] : this.#rulesOf(topic)) {
      const watch = rule.watches.get(topic.name);
      if (watch !== undefined && (isDeleted || watch.phase === "normal")) this.forget(watch, "forgotten");
    }
  }

  /** Begins an envelope. */
  advance(): void {
    const { timeMs, slew } = this.#host;
    if (timeMs - this.#seenMs > 2 * BEATS.msMax) this.troubleMs = timeMs;
    this.#seenMs = timeMs;
    if (this.size > 0) this.#touchUptime().advance(timeMs, this.nextDueMs, slew);
  }

  /** The cluster takes no messages from now until the next envelope. */
  noteOutage(): void {
    this.#seenMs = 0;
    if (this.size > 0) this.#touchUptime().isOutage = true;
  }

  /** Some clients have had to come back since then. */
  beginGrace(atMs = this.#host.timeMs): void {
    this.troubleMs = Math.max(this.troubleMs, atMs);
    if (this.size > 0) this.#touchUptime().beginGrace(GRACE_MS, atMs);
  }

  /** How long a waiting watch has waited, without the time in which the cluster took no messages. */
  waitedMs(watch: Watch): number {
    return this.#uptime.nowMs - watch.heardMs;
  }

  /** Restarts the wait of a waiting watch. An alarm that follows still reports when the silence began. */
  restartWait(watch: Watch): void {
    const { sinceMs } = watch;
    this.#begin(watch);
    watch.sinceMs = sinceMs;
  }

  /** Raises the alarms that are due, until so many topics have unsent messages. */
  raiseDue(unsentMax: number): void {
    for (const rule of this.#rules.values()) {
      while (rule.first !== null && this.#dueMsOf(rule.first) <= this.#host.timeMs) {
        if (this.#unsent.size >= unsentMax) return;
        this.#raise(rule.first);
      }
    }
  }

  /** Removes and yields the oldest unsent messages, until their number has reached `messagesMax`. */
  *takeUnsent(messagesMax: number): Iterable<records.Unsent> {
    let messages = 0;
    // One iterator serves all, because each new one would step over the deleted entries again.
    for (const unsent of this.#unsent.values()) {
      if (messages >= messagesMax) return;
      messages += unsent.payloads.length;
      this.#unsent.delete(unsent.topic);
      for (const payload of unsent.payloads) this.memoryBytes -= unsentCost(payload);
      this.#drop(unsent);
      yield unsent;
    }
  }

  /** Ends an envelope. */
  schedule(): void {
    this.#flapping.clear();
    let dueMs = this.#unsent.size > 0 ? 1 : Number.POSITIVE_INFINITY;
    for (const { first, settings } of this.#rules.values()) {
      if (first === null) continue;
      const beatMs = settings.forMs === 0 ? BEATS.msMax : Math.floor(settings.forMs / BEATS.perWait);
      const nextBeatMs = this.#uptime.lastMs + Math.min(Math.max(beatMs, BEATS.msMin), BEATS.msMax);
      dueMs = Math.min(dueMs, this.#dueMsOf(first), nextBeatMs);
    }
    this.nextDueMs = Number.isFinite(dueMs) ? dueMs : 0;
  }

  writeChanges(out: RecordBatch): void {
    if (this.#isUptimeChanged) this.#writeUptime(out);
    this.#isUptimeChanged = false;
    out.drain(this.#removed, (number) => out.remove(recordKey("w", number)));
    for (const item of this.#changed) {
      if (out.isFull) return;
      if (!out.isDropped) write(out, item);
      this.#changed.delete(item);
    }
  }

  writeAll(out: RecordBatch): void {
    if (this.size > 0) this.#writeUptime(out);
    for (const rule of this.all()) for (const item of [rule, ...rule.watches.values()]) write(out, item);
    for (const unsent of this.#unsent.values()) write(out, unsent);
  }

  /** See `Loader.take`. */
  take({ key, value }: StateRecord, waits: (bytes: number) => void): boolean {
    if (!key.startsWith("w/")) return false;
    const number = numberOf("w", key);
    const reader = openRecord(value, records.ALARM_RECORD_VERSION);
    const kind = reader.oneOf(records.RECORD_KINDS);
    if (kind === "rule") this.#loading.rules.push(records.readRule(number, reader));
    else if (kind === "watch") this.#loading.watches.push(records.readWatch(number, reader));
    else if (kind === "unsent") this.#loading.unsent.push(records.readUnsent(number, reader));
    else {
      this.#turn = reader.varint();
      this.#uptime.read(reader);
    }
    reader.end();
    waits(WATCH_BYTES + value.length);
    return true;
  }

  /** After the last record. Throws `FatalError` `store_corrupt`. */
  loaded(): void {
    const { rules, watches, unsent } = this.#loading;
    this.#loading = { rules: [], watches: [], unsent: [] };
    const byNumber = new Map(rules.sort(inOrder).map((rule) => [rule.number, rule]));
    for (const rule of rules) {
      this.#rules.set(rule.name, rule);
      this.#index(rule, 1);
    }
    const { topics } = this.#host;
    if (this.size > 0) for (const name of topics.names()) this.named(name, topics.userOf(name) ?? "", 1);
    const found = watches.sort(inOrder).map(({ rule: number, phase, isUnreadable, ...fields }) => {
      const rule = byNumber.get(number);
      if (rule === undefined) throw corrupt(`a watched topic has no alarm rule ${number}`);
      const watch = Object.assign(
        this.#add(new Watch(fields.number, rule, fields.topic, fields.user)),
        fields,
      );
      rule.markUnreadable(watch, isUnreadable);
      return { watch, phase };
    });
    for (const { watch, phase } of found.sort((a, b) => inQueue(a.watch, b.watch))) this.#move(watch, phase);
    for (const one of unsent.sort(inOrder)) {
      this.#unsent.set(one.topic, one);
      for (const payload of one.payloads) this.memoryBytes += unsentCost(payload);
    }
    this.#changed.clear();
    this.#isUptimeChanged = false;
    this.schedule();
  }

  #rulesOf(topic: AlarmedTopic): readonly AlarmRule[] {
    if (topic.alarmMatch?.isStale === false) return topic.alarmMatch.rules;
    const rules = [...this.#trie.match(topic.name)].sort(inOrder);
    const key = rules.map(({ number }) => number).join();
    topic.alarmMatch = this.#matches.get(key) ?? { rules, isStale: false };
    this.#matches.set(key, topic.alarmMatch);
    return topic.alarmMatch.rules;
  }

  #watchOf(rule: AlarmRule, topic: string): Watch {
    const { topics } = this.#host;
    return (
      rule.watches.get(topic) ??
      this.#add(new Watch(this.#host.takeSource(), rule, topic, topics.byName(topic)?.user ?? ""))
    );
  }

  #add(watch: Watch): Watch {
    this.#chargeName(watch.rule, watch.topic, -1);
    watch.rule.add(watch);
    this.#chargeWatch(watch, 1);
    this.touch(watch);
    return watch;
  }

  #take(watch: Watch, { verdict, value }: Reading, past?: LastReading): void {
    const { rule } = watch;
    const isSilence = rule.criteria.when === null;
    const isUnreadable = verdict === "unreadable";
    const isRaised = watch.phase === "raised";
    const isTelling =
      verdict === "holds" || (isRaised ? verdict === "ends" : isUnreadable && watch.phase === "normal");
    if (isTelling || isUnreadable !== watch.isUnreadable) {
      if (isTelling) watch.value = this.#keep(value);
      rule.markUnreadable(watch, isUnreadable);
      this.touch(watch);
    }
    if (isRaised && (isSilence || verdict === "ends")) this.#send(watch, "ended");
    if (isSilence || (verdict === "holds" && watch.phase === "normal")) this.#begin(watch, past);
    else if (watch.phase !== "normal" && (verdict === "ends" || (verdict === "between" && !isRaised)))
      this.#move(watch, "normal");
  }

  #keep(value: string): string {
    if (value !== this.#keptValue) this.#keptValue = keptValue(value);
    return this.#keptValue;
  }

  #begin(watch: Watch, past?: LastReading): void {
    const { settings, mutedUntilMs } = watch.rule;
    const { timeMs } = this.#host;
    watch.sinceMs = past?.sinceMs ?? timeMs;
    watch.heardMs = Math.max(0, this.#uptime.nowMs - Math.max(0, timeMs - (past?.countedFromMs ?? timeMs)));
    watch.turn = past === undefined ? ++this.#turn : 0;
    this.#move(watch, "waiting");
    if (settings.forMs === 0 && mutedUntilMs <= timeMs) this.#raise(watch);
  }

  #raise(watch: Watch): void {
    this.#move(watch, "raised");
    this.#send(watch, "raised");
  }

  #move(watch: Watch, phase: Watch["phase"]): void {
    const isRecounted = (watch.phase === "raised") !== (phase === "raised");
    if (isRecounted) this.#chargeWatch(watch, -1);
    watch.rule.move(watch, phase);
    if (isRecounted) this.#chargeWatch(watch, 1);
    this.touch(watch);
  }

  #dueMsOf({ rule, heardMs }: Watch): number {
    return Math.max(1, rule.mutedUntilMs, this.#uptime.endOf(heardMs, rule.settings.forMs, rule.setMs));
  }

  #send(watch: Watch, change: Change): void {
    const { calendar, timeMs } = this.#host;
    const topic = alarmTopicOf(watch.rule.name, watch.topic);
    const unsent = this.#unsent.get(topic) ?? {
      number: this.#host.takeSource(),
      topic,
      user: watch.user,
      payloads: [],
    };
    this.#unsent.set(topic, unsent);
    this.touch(unsent);
    if (unsent.payloads.length >= UNSENT_PER_TOPIC_MAX) {
      this.memoryBytes -= unsentCost(unsent.payloads.pop() ?? "");
      return;
    }
    const payload = payloadOf(watch, change, calendar.dateOf(change === "raised" ? watch.sinceMs : timeMs));
    const isLast = unsent.payloads.push(payload) >= UNSENT_PER_TOPIC_MAX - 1;
    if (isLast && watch.rule.settings.forMs === 0) this.#flapping.set(watch, NO_READING);
    this.memoryBytes += unsentCost(payload);
  }

  #notWatching(name: string): readonly AlarmRule[] {
    return this.size === 0 ? [] : [...this.#trie.match(name)].filter(({ watches }) => !watches.has(name));
  }

  #unwatched(rule: string, filter: string): readonly string[] {
    const watches = this.get(rule)?.watches;
    const names: string[] = [];
    for (const name of this.#host.topics.names())
      if (filterMatches(filter, name) && !watches?.has(name)) names.push(name);
    return names;
  }

  /** To the user of the watched topic, who could otherwise take the memory of all through an administrator's rule. */
  #charge(user: string, bytes: number, sign: 1 | -1): void {
    this.memoryBytes += sign * bytes;
    this.#host.holdings.count(user, sign).topicMemory += sign * bytes;
  }

  /** For a name without a watch, if it is known. */
  #chargeName(rule: AlarmRule, name: string, sign: 1 | -1): void {
    const user = this.#host.topics.userOf(name);
    if (user !== undefined) this.#charge(user, watchCost(rule.name, name), sign);
  }

  /** A raised alarm counts among the topics and the retained messages. */
  #chargeWatch({ rule, topic, user, phase }: Watch, sign: 1 | -1): void {
    this.#charge(
      user,
      watchCost(rule.name, topic) - (phase === "raised" ? raisedCost(rule.name, topic) : 0),
      sign,
    );
  }

  #install(rule: AlarmRule, sign: 1 | -1): void {
    for (const name of this.#unwatched(rule.name, rule.settings.filter)) this.#chargeName(rule, name, sign);
    this.#index(rule, sign);
  }

  #index(rule: AlarmRule, sign: 1 | -1): void {
    if (sign === 1) this.#trie.add(rule.settings.filter, rule);
    else this.#trie.remove(rule.settings.filter, rule);
    this.memoryBytes += sign * ruleCost(rule.name, rule.settings);
    for (const match of this.#matches.values()) Object.assign(match, { rules: [], isStale: true });
    this.#matches.clear();
    this.#selector = null;
    this.#isUptimeChanged = true;
  }

  #drop(item: records.Stored): void {
    this.#changed.delete(item);
    this.#removed.push(item.number);
  }

  #touchUptime(): Uptime {
    this.#isUptimeChanged = true;
    return this.#uptime;
  }

  #writeUptime(out: RecordBatch): void {
    if (this.size === 0) {
      out.remove(HEARING_KEY);
      return;
    }
    records.writeKind(out.writer, "uptime");
    out.writer.varint(this.#turn);
    this.#uptime.write(out.writer);
    out.put(HEARING_KEY);
  }
}

function inOrder(one: { readonly number: number }, other: { readonly number: number }): number {
  return one.number - other.number;
}

function write(out: RecordBatch, item: records.Stored): void {
  records.writeStored(out.writer, item);
  out.put(recordKey("w", item.number));
}

export type AlarmsView = Pick<Alarms, "size" | "get" | "all" | "troubleMs" | "waitedMs">;
