/**
 * Checks that the product raises and clears alarms as docs/devices/alarms.md says. It uses a separate model of the
 * alarm rules, which shares no code with the product.
 *
 * Some messages and commands change an alarm immediately. The model predicts those changes, and the product must
 * publish them in the same order. The only other alarm messages allowed are those that raise an alarm after its wait.
 */

import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type { AlarmSettings, Command, Envelope, LastReading } from "../../../src/state-machine/command.ts";
import type { Applied, CommandResult } from "../../../src/state-machine/effects.ts";
import type { Machine } from "../../../src/state-machine/machine.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { ALARMS } from "../checkers/ledger.ts";
import type { Proposal } from "../order/proposals.ts";
import { PRECISION_MS, type TimeBook } from "../time/time-book.ts";
import type { World } from "../world/world.ts";
import { Outages } from "./outages.ts";

export const SENSORS = "sensors/";
/** The largest difference between the wait times of a run's alarm rules. */
export const WAITS_DIFFER_MS = 2_000;
const GRACE_MS = 300_000;
const CHANGES_MAX = 8;

/** An ongoing period in which a topic is silent or above its threshold. */
interface Episode {
  /** When the period began, and when its rule detected it, both in simulator time. */
  readonly beganMs: number;
  readonly foundMs: number;
  /** The latest value above the threshold, or `null` if the rule watches for a silent topic. */
  value: number | null;
  isRaised: boolean;
  /** The own time of the period's first reading, if it has one. */
  takenMs?: number;
}

interface Rule {
  readonly name: string;
  settings: AlarmSettings;
  /** The state machine's revision number for these settings, or `null` until their batch has been applied. */
  revision: number | null;
  isComplete: boolean;
  /** When the rule was set, in simulator time. */
  setMs: number;
  /** When the muting ends, in log time. */
  mutedUntilMs: number;
  readonly episodes: Map<string, Episode>;
}

interface Report {
  readonly position: number;
  /** When the reading was proposed, in simulator time. */
  readonly sentMs: number;
  /** The reading's value, or `null` if the payload has none. */
  readonly value: number | null;
  /** The reading's own time, if it has one. */
  readonly takenMs: number | undefined;
}

export class AlarmBook {
  readonly outages = new Outages();
  readonly rules = new Map<string, Rule>();
  /** The time of the last committed leader change or node loss. */
  troubledMs = 0;
  readonly #world: World;
  readonly #time: TimeBook;
  readonly #machine: Machine;
  /** How long the product may take to notice a stall or a clock jump. This is the longest gap between two log entries, plus one second. */
  readonly #unnoticedMs: number;
  readonly #last = new Map<string, Report>();
  /** The alarm changes that the product has yet to publish, by topic under `$alarms/`. Each is a string of the form "state value". */
  readonly #owed = new Map<string, string[]>();
  #processes: readonly string[] = [];
  /** When the current batch was proposed, in simulator time. */
  #proposedMs = 0;
  #lostMs = Number.NEGATIVE_INFINITY;

  constructor(world: World, time: TimeBook, machine: Machine, waitMs: number) {
    this.#world = world;
    this.#time = time;
    this.#machine = machine;
    this.#unnoticedMs = Math.max(1_000, (waitMs + WAITS_DIFFER_MS) / 10) + 1_000;
  }

  /** The sorted `$alarms/` topics of the alarms that are currently raised. */
  get raised(): string[] {
    return [...this.rules.values()]
      .flatMap(({ name, episodes }) =>
        [...episodes].flatMap(([topic, { isRaised }]) => (isRaised ? [alarmOf(name, topic)] : [])),
      )
      .sort();
  }

  /** Records a leader change, which appears in the log as an entry without a batch. */
  leaderChanged(): void {
    this.troubledMs = this.#world.nowMs;
  }

  /** Checks a committed batch. The reference state machine and `TimeBook` must have applied it first. */
  applied({ commands, lacksCapacity }: Envelope, { results, effects }: Applied, { atMs }: Proposal): void {
    this.#proposedMs = atMs;
    this.outages.committed();
    this.#noteLostNodes();
    const ended = effects.flatMap((effect) => (effect.kind === "topic-ended" ? [effect.topic] : []));
    for (const [at, command] of commands.entries()) {
      if (command.kind !== "end-topics" && command.kind !== "evict-topics")
        this.#command(command, results[at]!);
      else
        for (const { id, name } of ended)
          if (command.topics.some((it) => it.id === id)) this.#last.delete(name);
    }
    for (const rule of this.rules.values()) rule.revision ??= this.#machine.alarms.get(rule.name)!.revision;
    for (const message of effects.flatMap((effect) => (effect.kind === "append" ? effect.messages : []))) {
      if (!message.topic.name.startsWith(ALARMS)) continue;
      this.#check(lacksCapacity !== true, () => `${message.topic.name} is published without room`);
      this.#published(message);
    }
    if (lacksCapacity) return;
    for (const [alarm, owed] of this.#owed) this.#check(owed.length === 0, () => `${alarm} lacks ${owed}`);
    const retained = this.#machine.retained.matching([`${ALARMS}#`], 0).map(({ topic }) => topic.name);
    this.#check(
      String(retained.sort()) === String(this.raised),
      () => `[${retained}] are retained where [${this.raised}] are raised`,
    );
  }

  #noteLostNodes(): void {
    const processes = this.#machine.nodes.up().map(({ node, incarnation }) => `${node}/${incarnation}`);
    if (this.#processes.some((process) => !processes.includes(process))) {
      this.#lostMs = Math.max(this.#lostMs, this.#proposedMs);
      this.troubledMs = this.#world.nowMs;
    }
    this.#processes = processes;
  }

  #command(command: Command, result: CommandResult): void {
    const rule = "name" in command ? this.rules.get(command.name) : undefined;
    if (command.kind === "publish" && result.kind === "published" && command.topic.startsWith(SENSORS))
      for (const [nth, message] of command.messages.entries())
        this.#reported(command.topic, result.firstPosition + nth, message);
    if (result.kind !== "done") return;
    if (command.kind === "set-alarm") this.#set(command.name, command.settings);
    else if (command.kind === "delete-topic") {
      this.#last.delete(command.topic);
      for (const each of this.rules.values()) this.#end(each, command.topic);
    } else if (rule !== undefined) this.#manage(rule, command);
  }

  #set(name: string, settings: AlarmSettings): void {
    const rule = this.rules.get(name);
    const anew = { settings, revision: null, isComplete: false, setMs: this.#proposedMs };
    if (rule === undefined) this.rules.set(name, { name, ...anew, mutedUntilMs: 0, episodes: new Map() });
    if (rule === undefined || JSON.stringify(rule.settings) === JSON.stringify(settings)) return;
    const isOtherKind = (rule.settings.when === "") !== (settings.when === "");
    for (const [topic, { isRaised, value }] of rule.episodes) {
      const isOutdated = !isRaised && value !== null && value <= thresholdOf(settings.when);
      if (isOtherKind || isOutdated || !filterMatches(settings.filter, topic)) this.#end(rule, topic);
    }
    Object.assign(rule, anew);
  }

  #manage(rule: Rule, command: Command): void {
    if (command.kind === "forget-topic") this.#end(rule, command.topic);
    else if (command.kind === "mute-alarm")
      rule.mutedUntilMs = command.forMs === 0 ? 0 : this.#time.begins("a muting", command.forMs);
    else if (command.kind === "remove-alarm") {
      for (const topic of rule.episodes.keys()) this.#end(rule, topic);
      this.rules.delete(rule.name);
    } else if (command.kind === "watch-topics" && command.revision === rule.revision && !rule.isComplete) {
      for (const reading of command.readings) this.#found(rule, reading);
      rule.isComplete = command.isLast;
    }
  }

  #reported(
    topic: string,
    position: number,
    message: Pick<StoredMessage, "payload" | "retain" | "properties">,
  ): void {
    const text = Buffer.from(message.payload).toString();
    const value = Number.parseFloat(/"t":(\d+)/.exec(text)?.[1] ?? "");
    const takenMs = Number(/\d{12,}$/.exec(Buffer.from(message.properties).toString())?.[0]) || undefined;
    const report = { position, sentMs: this.#proposedMs, value: Number.isNaN(value) ? null : value, takenMs };
    this.#last.set(topic, report);
    if (text === "" && message.retain) return;
    // The readings of a backlog have their times as numbers. Any other property marks a late reading.
    const isLate = message.properties.length > 0 && takenMs === undefined;
    for (const rule of this.rules.values()) {
      if (!filterMatches(rule.settings.filter, topic)) continue;
      if (rule.settings.when !== "") {
        if (!isLate) this.#judge(rule, topic, report);
      } else {
        this.#end(rule, topic);
        this.#begin(rule, topic, null, report.sentMs);
      }
    }
  }

  /** Applies a new rule to a topic that already exists. The model evaluates the topic's last message, if that is still stored. */
  #found(rule: Rule, { topic, position, verdict }: LastReading): void {
    const last = this.#last.get(topic);
    const isCurrent = position === last?.position;
    if (rule.settings.when !== "") {
      if (isCurrent && verdict !== "none") this.#judge(rule, topic, last);
    } else if (!rule.episodes.has(topic) && (last !== undefined || topic === rule.settings.filter))
      this.#begin(rule, topic, null, isCurrent ? last.sentMs : rule.setMs);
  }

  #judge(rule: Rule, topic: string, { value, sentMs, takenMs }: Report): void {
    const { counts } = this.#world;
    const { when, until } = rule.settings;
    const episode = rule.episodes.get(topic);
    if (value === null) counts["unreadable values under an alarm"] += Number(episode?.isRaised === true);
    else if (value > thresholdOf(when)) {
      if (episode === undefined) this.#begin(rule, topic, value, sentMs);
      else episode.value = value;
      if (takenMs !== undefined) this.#lasts(rule, topic, takenMs);
    } else if (episode?.isRaised && until !== "" && value >= thresholdOf(until))
      counts["values between thresholds"] += 1;
    else this.#end(rule, topic, value);
  }

  /** Raises an alarm at once if its wait has passed between the own times of its readings. */
  #lasts(rule: Rule, topic: string, takenMs: number): void {
    const episode = rule.episodes.get(topic)!;
    episode.takenMs ??= takenMs;
    const isMuted = rule.mutedUntilMs > this.#machine.timeMs;
    if (episode.isRaised || isMuted || takenMs - episode.takenMs < rule.settings.forMs) return;
    episode.isRaised = true;
    this.#world.counts["alarms raised by a backlog"] += 1;
    this.#owe(rule, topic, `raised ${episode.value}`);
  }

  #begin(rule: Rule, topic: string, value: number | null, beganMs: number): void {
    const isRaised = rule.settings.forMs === 0 && rule.mutedUntilMs <= this.#machine.timeMs;
    rule.episodes.set(topic, { beganMs, foundMs: this.#proposedMs, value, isRaised });
    if (isRaised) this.#owe(rule, topic, `raised ${value}`);
  }

  #end(rule: Rule, topic: string, value: number | null = null): void {
    if (rule.episodes.get(topic)?.isRaised) this.#owe(rule, topic, `cleared ${value}`);
    rule.episodes.delete(topic);
  }

  #owe({ name }: Rule, topic: string, change: string): void {
    const owed = this.#owed.getOrInsert(alarmOf(name, topic), []);
    if (owed.length < CHANGES_MAX) owed.push(change);
    else owed.pop();
  }

  #published({ topic: { name: alarm }, payload, retain }: StoredMessage): void {
    const { state, topic, value } = JSON.parse(Buffer.from(payload).toString());
    const change = `${state} ${value}`;
    const name = alarm.split("/")[1]!;
    this.#world.tell("alarm", `${alarm} ${change}`);
    const counted = value === null ? "silences raised" : "excesses raised";
    this.#world.counts[state === "raised" ? counted : "alarms cleared"] += 1;
    this.#check(
      alarm === alarmOf(name, topic) && retain === (state === "raised"),
      () => `${alarm} has ${change} of ${topic}, ${retain ? "" : "not "}retained`,
    );
    const owed = this.#owed.get(alarm)?.shift();
    const rule = this.rules.get(name);
    const episode = rule?.episodes.get(topic);
    const due = owed ?? (episode?.isRaised === false ? `raised ${episode.value}` : "nothing");
    this.#check(change === due, () => `${alarm} has ${change} where ${due} is due`);
    if (owed === undefined && rule !== undefined && episode !== undefined) this.#raise(alarm, rule, episode);
  }

  #raise(alarm: string, { settings: { forMs }, mutedUntilMs }: Rule, episode: Episode): void {
    const { nowMs, counts } = this.#world;
    const { beganMs, foundMs } = episode;
    const troubleMs = Math.max(this.#lostMs, this.outages.leaderlessMs(this.#proposedMs));
    episode.isRaised = true;
    if (beganMs < foundMs) counts["alarms older than their rule"] += 1;
    if (beganMs < troubleMs) counts["alarms put off by trouble"] += 1;
    this.#check(mutedUntilMs <= this.#machine.timeMs, () => `${alarm} is raised while it is muted`);
    // Outages postpone an alarm. Add up those since the rule began to watch this topic; the next check covers earlier outages.
    const deafMs = Math.round(this.outages.totalMs(foundMs, this.#unnoticedMs));
    const earlyMs = Math.round(beganMs + forMs + deafMs - nowMs);
    this.#check(
      earlyMs <= this.#slackMs,
      () => `${alarm} is raised ${earlyMs} ms early; the cluster could not hear for ${deafMs} ms`,
    );
    this.#check(
      troubleMs + Math.min(forMs, GRACE_MS) - nowMs <= this.#slackMs,
      () => `${alarm} is raised ${Math.round(nowMs - troubleMs)} ms after trouble, and waits ${forMs} ms`,
    );
  }

  /** How early an alarm may be raised. The tolerance grows once most nodes have had wrong clocks, because log time may then jump. */
  get #slackMs(): number {
    return PRECISION_MS + (this.#time.isTrue ? 0 : this.#unnoticedMs);
  }

  #check(isTrue: boolean, otherwise: () => string): void {
    this.#world.check(isTrue, () => `alarms: ${otherwise()}`);
  }
}

export function alarmOf(rule: string, topic: string): string {
  return `${ALARMS}${rule}/${topic}`;
}

/** Parses the threshold of a simulated condition, which is `t > NUMBER` or `t < NUMBER`. */
function thresholdOf(condition: string): number {
  return Number(condition.split(" ")[2]);
}
