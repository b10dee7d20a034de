/**
 * Holds the alarm rules and the state of each watched topic. Rules are evaluated as each message is applied,
 * so all nodes raise and clear the same alarms at the same log entry.
 */

import { delayedTimeOf, type ReadingTimes } from "../../base/readings/reading-order.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { StoredMessage } from "../message.ts";
import { readingTimesOf } from "../reading-times.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import type { StateRecord } from "../records/records.ts";
import {
  LATE_READINGS_SINCE,
  MISSING_FIELDS_SINCE,
  OWN_TIMES_SINCE,
  READING_TIMES_SINCE,
  RECENT_READINGS_SINCE,
  UNUSABLE_VALUES_SINCE,
} from "../replay-rules.ts";
import { AlarmMemory, type MemoryHost } from "./alarm-memory.ts";
import type { AlarmChange } from "./alarm-message.ts";
import type { AlarmRecordItem } from "./alarm-records.ts";
import { AlarmRule, compareWatches, Watch } from "./alarm-rule.ts";
import { AlarmStorage, putItem, putUptime } from "./alarm-storage.ts";
import type { AlarmReading, AlarmSettings, LastReading } from "./commands.ts";
import { alarmRuleCost, WATCH_BYTES } from "./costs.ts";
import { Criteria, isSameKind, NO_READING, truncatedCopy } from "./criteria.ts";
import { forgetValue, noValueWordOf, trackValue, withWord } from "./current-value.ts";
import { isRecent, isSuperseded, orderReading, UNCONFIRMED_MS } from "./late-readings.ts";
import { resetFields, trackField } from "./missing-fields.ts";
import { Outbox, type OutboxHost } from "./outbox.ts";
import { metSinceMs } from "./own-times.ts";
import { type AlarmedTopic, RuleMatcher } from "./rule-matcher.ts";
import { GRACE_MS, Uptime } from "./uptime.ts";

interface Host extends MemoryHost, OutboxHost {
  readonly slew: number;
  readonly resumedMs: number;
  readonly clusterVersion: number;
}

/**
 * How often the leader writes a heartbeat log entry while an alarm timer is running. Alarm timers must not
 * count outages, and a late heartbeat reveals one. An outage that delays no heartbeat goes unnoticed.
 *
 * The interval is the shortest timer divided by `perWait`, kept between `msMin` and `msMax`. For example, a
 * 5-minute timer gives a heartbeat every 30 seconds.
 */
const BEATS = { perWait: 10, msMin: 1_000, msMax: 60_000 } as const;

export class Alarms {
  readonly memory: AlarmMemory;
  readonly outbox: Outbox;
  /**
   * The time by which the leader must write another log entry so that alarms are processed, or 0 if none is
   * needed. It is a time on the cluster's replicated clock, and is updated after each batch of commands.
   */
  nextDueMs = 0;
  /** When this process last saw clients lose their node. It is not replicated. */
  #disconnectedMs = 0;
  readonly #host: Host;
  /** The alarm rules by name, oldest first. */
  readonly #rules = new Map<string, AlarmRule>();
  readonly #matcher = new RuleMatcher(this.#rules);
  /**
   * The alarms whose updates are postponed, each with the latest reading to apply. A batch of readings that
   * hover around a threshold can raise and clear one alarm many times. To save time, the later changes are
   * skipped, and `endFlapping` sets the final state.
   */
  readonly #flapping = new Map<Watch, AlarmReading>();
  /**
   * The last result of `truncatedCopy`, cached so that rules that store the same field value share one
   * string.
   */
  #lastStoredValue = "";
  #uptime = new Uptime();
  readonly #storage = new AlarmStorage();

  constructor(host: Host) {
    this.#host = host;
    this.memory = new AlarmMemory(host, this.#rules, this.#matcher);
    this.outbox = new Outbox(host, this.memory, this.#storage);
  }

  get size(): number {
    return this.#rules.size;
  }

  /**
   * Whether alarms need any processing. It stays true until the last rule is removed and the last alarm
   * message is published.
   */
  get isInUse(): boolean {
    return this.size > 0 || this.outbox.size > 0 || this.nextDueMs !== 0;
  }

  /**
   * When this process last saw an outage or a lost node, on the cluster's replicated clock. It is known even while
   * no alarm rule exists, so that a new rule can give the clients time to reconnect.
   */
  get troubleMs(): number {
    return Math.max(this.#host.resumedMs, this.#disconnectedMs);
  }

  get changedCount(): number {
    return this.#storage.changedCount;
  }

  get(name: string): AlarmRule | undefined {
    return this.#rules.get(name);
  }

  all(): Iterable<AlarmRule> {
    return this.#rules.values();
  }

  /**
   * Adds or replaces an alarm rule. When a rule is replaced, a raised alarm stays raised if its topic still
   * matches and the rule's type and `where` conditions are unchanged. Editing a threshold therefore does not
   * publish the same alarms again.
   */
  set(name: string, settings: AlarmSettings): void {
    if (this.size === 0) this.#uptime.lastMs = this.#host.timeMs;
    const rule = this.get(name) ?? new AlarmRule(this.#host.takeSource(), name, settings);
    const old = rule.settings;
    const keepsWatches = isSameKind(old, settings);
    const criteria = new Criteria(settings);
    const { clusterVersion } = this.#host;
    const hasOtherField = !criteria.watchesSameField(rule.criteria);
    if (hasOtherField) resetFields(rule, this.#storage);
    for (const watch of rule.watches.values()) {
      if (!keepsWatches || !filterMatches(settings.filter, watch.topic)) {
        this.forget(watch, "forgotten");
        continue;
      }
      if (
        watch.phase === "waiting" &&
        !criteria.stillHolds(rule.criteria, watch.value, clusterVersion, watch.unit)
      )
        this.#move(watch, "normal");
      if (hasOtherField && criteria.compares && clusterVersion >= UNUSABLE_VALUES_SINCE)
        forgetValue(watch, this.#storage);
      // The readings before the last one may not meet the new condition.
      if (watch.firstMet !== null && settings.when !== old.when) {
        watch.firstMet = null;
        this.touch(watch);
      }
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
    this.#storage.drop(rule);
    if (this.size === 0) this.#uptime = new Uptime();
  }

  touch(item: AlarmRecordItem): void {
    this.#storage.touch(item);
  }

  /**
   * Evaluates a new message against its topic's alarm rules. Rules that detect a silent device or a missing
   * field ignore will messages, because those do not show that the device is alive.
   */
  offer(topic: AlarmedTopic, message: StoredMessage, isWill: boolean): void {
    const rules = this.#matcher.rulesOf(topic);
    if (rules.length === 0) return;
    const fields = this.#matcher.selector.scanner.scan(message.payload);
    // A will message is never late, although any timestamp in it dates from when the client connected.
    const mayBeLate = !isWill && this.#host.clusterVersion >= LATE_READINGS_SINCE;
    const times = mayBeLate ? readingTimesOf(message, this.#host.calendar) : null;
    const delayed = times && delayedTimeOf(times);
    const { clusterVersion } = this.#host;
    const word = noValueWordOf(message.payload, clusterVersion);
    for (const rule of word === "" ? this.#matcher.selector.candidates(rules, fields) : rules) {
      const { criteria } = rule;
      if (isWill && !criteria.compares) continue;
      const known = rule.watches.get(topic.name);
      const read = criteria.read(message, fields, clusterVersion, known?.unit);
      const found = withWord(read, word, criteria, known !== undefined);
      if (found === null) continue;
      const watch = known ?? this.#watchOf(rule, topic.name);
      const tracked = isWill ? found : this.#trackField(watch, found);
      const reading = delayed ? { ...tracked, ...delayed } : tracked;
      if (times !== null && !this.#accept(watch, reading, times)) continue;
      this.#trackValue(watch, reading);
      if (!this.#flapping.has(watch)) this.#take(watch, reading);
      else if (reading.verdict === "holds" || reading.verdict === "ends") this.#flapping.set(watch, reading);
      if (times !== null) this.#countOwnTime(watch, reading, times);
    }
  }

  /**
   * Returns whether a message to `topic` could raise or clear an alarm at once. It changes no replicated
   * state, and errs on the side of true.
   */
  mayNotify(topic: string, message: Pick<StoredMessage, "payload" | "retain" | "properties">): boolean {
    const rules = this.#matcher.matching(topic);
    if (rules.length === 0) return false;
    const fields = this.#matcher.selector.scanner.scan(message.payload);
    const { clusterVersion } = this.#host;
    const hasOwnTimes = clusterVersion >= OWN_TIMES_SINCE;
    const word = noValueWordOf(message.payload, clusterVersion);
    return rules.some(({ criteria, settings, watches }) => {
      const watch = watches.get(topic);
      const read = criteria.read(message, fields, clusterVersion, watch?.unit);
      const verdict = withWord(read, word, criteria, watch !== undefined)?.verdict;
      if (verdict === undefined) return false;
      const isSilence = criteria.when === null;
      // An earlier message of the same entry may set the unit with which this one is compared.
      if (
        criteria.compares &&
        hasOwnTimes &&
        !criteria.unit &&
        !watch?.unit &&
        read &&
        criteria.unitOfReading(read)
      )
        return true;
      if (watch?.phase === "raised") return isSilence || verdict === "ends";
      const mayHold = verdict === "holds" || (criteria.detectsMissing && verdict === "unreadable");
      if (hasOwnTimes && mayHold && (message.properties.length > 0 || watch?.firstMet?.isOwnTime))
        return true;
      return settings.forMs === 0 && (isSilence || verdict === "holds" || watch?.isUnconfirmed === true);
    });
  }

  /**
   * Applies the postponed updates of flapping alarms. An alarm that is raised and cleared many times within
   * one batch of commands is not updated for every message, and this call sets its final state. Call it
   * before publishing alarm messages, and before a command changes any alarm rule or alarm state.
   */
  endFlapping(): void {
    if (this.#flapping.size === 0) return;
    for (const [watch, reading] of [...this.#flapping])
      if (reading !== NO_READING) this.#take(watch, reading);
    this.#flapping.clear();
  }

  /**
   * Starts monitoring an existing topic under a new or edited alarm rule. `reading` says whether the topic's
   * last message meets the alarm's condition. If a newer message has arrived since (`isCurrent` is false),
   * that result is out of date. It is also ignored if the rule has found the last reading to be late.
   */
  takeLast(rule: AlarmRule, reading: LastReading, isCurrent: boolean): void {
    const isKnown = rule.watches.has(reading.topic);
    const watch = this.#watchOf(rule, reading.topic);
    if (watch.field === null) this.#trackField(watch, reading);
    if (isKnown && (!isCurrent || rule.criteria.when === null)) return;
    if (watch.order?.lateSince) return;
    const storedMs = this.#host.calendar.dateOf(reading.sinceMs);
    if (watch.order === null && isCurrent && this.#host.clusterVersion >= LATE_READINGS_SINCE)
      orderReading(watch, reading, { deviceMs: null, storedMs }, this.#storage);
    if (isCurrent) this.#trackValue(watch, reading);
    if (isCurrent || rule.criteria.when === null) this.#take(watch, reading, isCurrent ? reading : undefined);
    if (isCurrent) this.#countOwnTime(watch, reading, { deviceMs: reading.takenMs ?? null, storedMs });
  }

  forget(watch: Watch, change: Extract<AlarmChange, "forgotten" | "removed">): void {
    const { rule, topic } = watch;
    if (watch.phase === "raised") this.#send(watch, change);
    this.#move(watch, "normal");
    this.#flapping.delete(watch);
    rule.remove(watch);
    this.memory.chargeWatch(watch, -1);
    this.memory.chargeName(rule, topic, 1);
    this.#storage.drop(watch);
  }

  /**
   * Drops the alarm state of a topic that no longer exists. `isDeleted` is false if the topic was removed
   * automatically because retention emptied it. In that case, its running alarm timers and raised alarms are
   * kept.
   */
  topicGone(topic: AlarmedTopic, isDeleted: boolean): void {
    this.endFlapping();
    for (const rule of this.size === 0 ? [] : this.#matcher.rulesOf(topic)) {
      const watch = rule.watches.get(topic.name);
      if (watch !== undefined && (isDeleted || watch.phase === "normal")) this.forget(watch, "forgotten");
    }
  }

  /**
   * Advances the alarm timers to the timestamp of the log entry being applied, not counting time in which the
   * cluster was down. It is called at the start of each batch of commands.
   */
  advance(): void {
    if (this.size > 0) this.#touchUptime().advance(this.#host.timeMs, this.nextDueMs, this.#host.slew);
  }

  /**
   * Pauses the alarm timers until the next batch of commands is applied. Call it when the cluster cannot
   * accept publishes, so that a topic does not raise an alarm for messages that could not arrive.
   */
  noteOutage(): void {
    if (this.size > 0) this.#touchUptime().isOutage = true;
  }

  /**
   * Postpones new alarms after an event at `atMs`, such as a node failure, has disconnected clients. Those
   * clients cannot publish until they have reconnected, so their topics could otherwise raise false alarms.
   */
  beginGrace(atMs = this.#host.timeMs): void {
    this.#disconnectedMs = Math.max(this.#disconnectedMs, atMs);
    if (this.size > 0) this.#touchUptime().beginGrace(GRACE_MS, atMs);
  }

  /**
   * Returns how long a topic's alarm timer has been running, excluding time in which the cluster accepted no
   * messages.
   */
  waitedMs(watch: Watch): number {
    return this.#uptime.nowMs - watch.heardMs;
  }

  /**
   * Restarts the timer that raises an alarm when a topic receives no messages. If the alarm is raised later,
   * it still reports when the topic originally fell silent.
   */
  restartWait(watch: Watch): void {
    const { sinceMs } = watch;
    this.#begin(watch);
    watch.sinceMs = sinceMs;
  }

  /**
   * Raises the alarms whose timers have run out, and queues a notification for each. It stops when
   * `unsentMax` alarms have notifications in the queue, and leaves the rest for a later call.
   */
  raiseDue(unsentMax: number): void {
    for (const rule of this.#rules.values()) {
      while (rule.first !== null && this.#dueMsOf(rule.first) <= this.#host.timeMs) {
        if (this.outbox.size >= unsentMax) return;
        this.#raise(rule.first);
      }
    }
  }

  /**
   * Recomputes `nextDueMs`, the time by which alarms must next be processed. It is called at the end of each
   * batch of commands.
   */
  schedule(): void {
    this.#flapping.clear();
    let dueMs = this.outbox.size > 0 ? 1 : Number.POSITIVE_INFINITY;
    for (const { first, settings } of this.#rules.values()) {
      if (first === null) continue;
      const beatMs = settings.forMs === 0 ? BEATS.msMax : Math.floor(settings.forMs / BEATS.perWait);
      const nextBeatMs = this.#uptime.lastMs + Math.min(Math.max(beatMs, BEATS.msMin), BEATS.msMax);
      dueMs = Math.min(dueMs, this.#dueMsOf(first), nextBeatMs);
    }
    this.nextDueMs = Number.isFinite(dueMs) ? dueMs : 0;
  }

  writeChanges(out: RecordBatch): void {
    this.#storage.writeChanges(out, this.size === 0 ? null : this.#uptime);
  }

  writeAll(out: RecordBatch): void {
    if (this.size > 0) putUptime(out, this.#uptime);
    for (const rule of this.all()) for (const item of [rule, ...rule.watches.values()]) putItem(out, item);
    for (const unsent of this.outbox.all()) putItem(out, unsent);
  }

  /** Loads an alarm record, or returns false for any other record. See `Loader.take`. */
  take(record: StateRecord, waits: (bytes: number) => void): boolean {
    if (!this.#storage.load(record, this.#uptime)) return false;
    waits(WATCH_BYTES + record.value.length);
    return true;
  }

  /**
   * Rebuilds the alarm rules, and the alarm state of each monitored topic, once all records have been read
   * from disk. Throws `FatalError` `store_corrupt` if the records are inconsistent.
   */
  loaded(): void {
    const { rules, watches, unsent } = this.#storage.takeLoaded();
    for (const rule of rules) {
      this.#rules.set(rule.name, rule);
      this.#index(rule, 1);
    }
    const { topics } = this.#host;
    if (this.size > 0)
      for (const name of topics.names()) this.memory.named(name, topics.userOf(name) ?? "", 1);
    for (const { watch } of watches) this.#add(watch);
    for (const { watch, phase } of watches.sort((a, b) => compareWatches(a.watch, b.watch)))
      this.#move(watch, phase);
    for (const one of unsent) this.outbox.restore(one);
    this.#storage.clearChanges();
    this.schedule();
  }

  #watchOf(rule: AlarmRule, topic: string): Watch {
    const { topics } = this.#host;
    return (
      rule.watches.get(topic) ??
      this.#add(new Watch(this.#host.takeSource(), rule, topic, topics.byName(topic)?.user ?? ""))
    );
  }

  #add(watch: Watch): Watch {
    this.memory.chargeName(watch.rule, watch.topic, -1);
    watch.rule.add(watch);
    this.memory.chargeWatch(watch, 1);
    this.touch(watch);
    return watch;
  }

  #trackField(watch: Watch, reading: AlarmReading): AlarmReading {
    const { clusterVersion, timeMs } = this.#host;
    return clusterVersion < MISSING_FIELDS_SINCE
      ? reading
      : trackField(watch, reading, timeMs, this.#storage);
  }

  #trackValue(watch: Watch, reading: AlarmReading): void {
    if (this.#host.clusterVersion >= UNUSABLE_VALUES_SINCE && watch.rule.criteria.compares)
      trackValue(watch, reading, this.#storage);
  }

  /** Raises an alarm whose duration has passed between the own times of its readings. */
  #countOwnTime(watch: Watch, reading: AlarmReading, times: ReadingTimes): void {
    const { clusterVersion, calendar, timeMs } = this.#host;
    const { settings, mutedUntilMs } = watch.rule;
    if (clusterVersion < OWN_TIMES_SINCE || settings.forMs === 0) return;
    const sinceMs = metSinceMs(watch, reading, times, this.#storage);
    if (sinceMs === null || mutedUntilMs > timeMs) return;
    watch.sinceMs = Math.min(watch.sinceMs, Math.max(0, calendar.logTimeOf(sinceMs)));
    this.#raise(watch);
  }

  /**
   * Returns whether to evaluate a reading now, which is false if it is late. A late reading that meets the
   * condition starts a timer that is longer by `UNCONFIRMED_MS`, and that the next reading stops. If that
   * timer raises the alarm, any newer reading can clear it, even a late one. From cluster version 11, a recent
   * reading gets no longer timer, so it raises the alarm as soon as a current one would.
   */
  #accept(watch: Watch, reading: AlarmReading, times: ReadingTimes): boolean {
    const timeliness = orderReading(watch, reading, times, this.#storage);
    if (watch.isUnconfirmed && timeliness !== "unordered") {
      this.#move(watch, "normal");
      // If the clock was set back, the reading that started the timer was not late after all.
      if (timeliness === "set-back") this.#begin(watch);
    }
    if (timeliness === "current" || timeliness === "set-back") watch.lateReadingMs = null;
    if (timeliness === "unordered" && this.#host.clusterVersion >= UNUSABLE_VALUES_SINCE)
      return !watch.rule.criteria.compares || !isSuperseded(watch, times);
    if (timeliness !== "late") return true;
    if (
      reading.verdict === "holds" &&
      this.#host.clusterVersion >= RECENT_READINGS_SINCE &&
      isRecent(times)
    ) {
      if (this.#flapping.has(watch)) return true;
      if (watch.phase === "normal") {
        this.#trackValue(watch, reading);
        this.#take(watch, reading);
        watch.lateReadingMs = times.deviceMs;
        return false;
      }
    }
    if (watch.lateReadingMs !== null && times.deviceMs !== null && times.deviceMs > watch.lateReadingMs) {
      if (reading.verdict === "holds") watch.lateReadingMs = times.deviceMs;
      return reading.verdict === "ends";
    }
    if (reading.verdict === "holds" && watch.phase === "normal" && !this.#flapping.has(watch)) {
      watch.value = this.#keep(reading.value);
      watch.sinceMs = this.#host.timeMs;
      watch.heardMs = this.#uptime.nowMs + UNCONFIRMED_MS;
      watch.lateReadingMs = times.deviceMs;
      this.#noteTime(watch, reading.takenMs, this.#host.timeMs);
      this.#move(watch, "waiting");
    }
    return false;
  }

  #take(watch: Watch, { verdict, value, takenMs }: AlarmReading, historical?: LastReading): void {
    // A will message that meets the condition does not wait for the longer timer of a late reading.
    if (watch.isUnconfirmed && verdict === "holds") this.#move(watch, "normal");
    if (verdict === "holds") watch.lateReadingMs = null;
    const { rule } = watch;
    const isSilence = rule.criteria.when === null;
    const isUnreadable = verdict === "unreadable" || watch.unusable !== "";
    const isRaised = watch.phase === "raised";
    const isTelling =
      verdict === "holds" || (isRaised ? verdict === "ends" : isUnreadable && watch.phase === "normal");
    if (isTelling || isUnreadable !== watch.isUnreadable) {
      if (isTelling) watch.value = this.#keep(value);
      rule.markUnreadable(watch, isUnreadable);
      this.touch(watch);
    }
    if (verdict === "holds" || (isRaised && verdict === "ends"))
      this.#noteTime(watch, takenMs, historical?.sinceMs ?? this.#host.timeMs);
    if (isRaised && (isSilence || verdict === "ends")) this.#send(watch, "ended");
    if (isSilence || (verdict === "holds" && watch.phase === "normal")) this.#begin(watch, historical);
    else if (watch.phase !== "normal" && (verdict === "ends" || (verdict === "between" && !isRaised)))
      this.#move(watch, "normal");
  }

  /** Records when the reading was taken whose value the next alarm message reports. */
  #noteTime(watch: Watch, takenMs: number | undefined, storedMs: number): void {
    const { clusterVersion, calendar } = this.#host;
    if (clusterVersion >= READING_TIMES_SINCE) watch.takenMs = takenMs ?? calendar.dateOf(storedMs);
  }

  #keep(value: string): string {
    if (value !== this.#lastStoredValue) this.#lastStoredValue = truncatedCopy(value);
    return this.#lastStoredValue;
  }

  #begin(watch: Watch, historical?: LastReading): void {
    const { settings, mutedUntilMs } = watch.rule;
    const { timeMs } = this.#host;
    watch.sinceMs = historical?.sinceMs ?? timeMs;
    watch.heardMs = Math.max(
      0,
      this.#uptime.nowMs - Math.max(0, timeMs - (historical?.countedFromMs ?? timeMs)),
    );
    watch.turn = historical === undefined ? ++this.#uptime.turn : 0;
    this.#move(watch, "waiting");
    if (settings.forMs === 0 && mutedUntilMs <= timeMs) this.#raise(watch);
  }

  #raise(watch: Watch): void {
    this.#move(watch, "raised");
    this.#send(watch, "raised");
  }

  #move(watch: Watch, phase: Watch["phase"]): void {
    const isRecounted = (watch.phase === "raised") !== (phase === "raised");
    if (isRecounted) this.memory.chargeWatch(watch, -1);
    watch.rule.move(watch, phase);
    if (isRecounted) this.memory.chargeWatch(watch, 1);
    this.touch(watch);
  }

  #dueMsOf({ rule, heardMs }: Watch): number {
    return Math.max(1, rule.mutedUntilMs, this.#uptime.endOf(heardMs, rule.settings.forMs, rule.setMs));
  }

  #send(watch: Watch, change: AlarmChange): void {
    const isFlapping = this.outbox.add(watch, change);
    if (isFlapping && watch.rule.settings.forMs === 0) this.#flapping.set(watch, NO_READING);
  }

  #install(rule: AlarmRule, sign: 1 | -1): void {
    this.memory.chargeUnwatched(rule, sign);
    this.#index(rule, sign);
  }

  #index(rule: AlarmRule, sign: 1 | -1): void {
    this.#matcher.index(rule, sign);
    this.memory.bytes += sign * alarmRuleCost(rule.name, rule.settings);
    this.#touchUptime();
  }

  #touchUptime(): Uptime {
    this.#storage.isUptimeChanged = true;
    return this.#uptime;
  }
}

export type AlarmsView = Pick<Alarms, "size" | "get" | "all" | "troubleMs" | "waitedMs">;
