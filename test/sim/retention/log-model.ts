/**
 * Builds a model of retention from the committed log: each topic's messages, and the retention settings that applied at
 * each entry. The model follows docs/storage/retention.md, and imports only types from the product.
 */
import type { Command, Envelope, RetentionRule } from "../../../src/state-machine/command.ts";
import type { Applied, Effect } from "../../../src/state-machine/effects.ts";
import { isLetterOfRefusal, originsOf } from "../checkers/ledger.ts";
import type { World } from "../world/world.ts";

/** The filters of the simulated rules, most specific first, so that the model needs none of the product's ranking. */
export const RULE_FILTERS = ["audit/b", "audit/#", "keep/b/#", "keep/+", "+/a", "#"] as const;
/** The client ids of the persistent sessions that never reconnect begin with this. */
export const OFFLINE_PREFIX = "offline-";
/** The name of the consumer that no worker pulls from. */
export const ABANDONED_QUEUE = "abandoned";

/** An upper bound for a message's size on disk beyond its payload and properties, even alone in a file. */
export const OVERHEAD_BYTES_MAX = 500;

export interface Message {
  readonly position: number;
  readonly qos: number;
  readonly payloadBytes: number;
  readonly propertyBytes: number;
  readonly timestampMs: number;
  /** The simulator time at which the message's entry was proposed. */
  readonly proposedAtMs: number;
  /** Whether the backlog of the consumer that no worker pulls from may have been full when it came. */
  readonly isAfterFull: boolean;
  /** For the dead letter of a refused publish, the topic that it was meant for. */
  readonly refusedFor: string | undefined;
}

export interface Topic {
  readonly id: number;
  readonly name: string;
  readonly messages: Message[];
  /** The index of the log entry that removed the topic, or Infinity while the topic exists. */
  goneAt: number;
}

export interface OwnRetention {
  readonly ageMs?: number | undefined;
  readonly bytes?: number | undefined;
}

/** The replicated retention settings that apply from one change until the next. */
export interface Policy {
  readonly fromIndex: number;
  readonly rules: ReadonlyMap<string, RetentionRule>;
  /** The topics' own retention settings, by topic name. */
  readonly own: ReadonlyMap<string, OwnRetention>;
  /** The latest time that any member's clock showed before the next change. */
  untilMs: number;
}

/** A subscription that waits for the matching messages above a position. */
export interface Cursor {
  readonly filter: string;
  readonly above: number;
}

export class LogModel {
  readonly topics = new Map<number, Topic>();
  /** The subscriptions at QoS 1 or 2 of the sessions that never reconnect. */
  readonly offlineCursors: Cursor[] = [];
  /** The filters of the consumer that no worker pulls from. */
  readonly queueCursors: Cursor[] = [];
  /** Whether that consumer's backlog is marked as full. */
  isQueueFull = false;
  /** The newest position at the time when it last became full. */
  queueFullAt = 0;
  /** How often leaders have reported that it lost jobs, and how many they have counted. */
  queueLosses = { reports: 0, jobs: 0 };
  head = 0;
  /** An upper bound for the disk space of all messages so far. */
  diskBytesMax = 0;
  readonly #world: World;
  #policy: Policy = { fromIndex: 0, rules: new Map(), own: new Map(), untilMs: 0 };
  readonly #policies: Policy[] = [this.#policy];
  readonly #offlineSessions = new Set<number>();
  /** By filter, the payload bytes accepted under a rule that refuses publishes when full. It restarts at 0 when the rule is set or measured. */
  readonly #accepted = new Map<string, number>();

  constructor(world: World) {
    this.#world = world;
  }

  noteTime(nowMs: number): void {
    this.#policy.untilMs = Math.max(this.#policy.untilMs, nowMs);
  }

  /** The policies in force from one entry to another, oldest first. There is at least one. */
  policiesBetween(fromIndex: number, toIndex: number): Policy[] {
    const first = this.#policies.findLastIndex((policy) => policy.fromIndex <= fromIndex);
    return this.#policies.slice(first).filter((policy, at) => at === 0 || policy.fromIndex <= toIndex);
  }

  apply(envelope: Envelope, { results, effects }: Applied, index: number, proposedAtMs: number): void {
    this.noteTime(envelope.timeMs);
    const isAfterFull = this.isQueueFull || envelope.commands.some(({ kind }) => kind === "mark-backlog");
    for (const effect of effects) this.#applyEffect(effect, index, { proposedAtMs, isAfterFull });
    for (const [at, command] of envelope.commands.entries()) {
      const result = results[at];
      if (result === undefined || result.kind === "failed") continue;
      if (result.kind === "published" && result.replayed) continue;
      if (command.kind === "open-session" && result.kind === "opened") {
        if (command.clientId.startsWith(OFFLINE_PREFIX)) this.#offlineSessions.add(result.session);
      } else this.#applyCommand(command, index);
    }
  }

  #applyEffect(effect: Effect, index: number, facts: Pick<Message, "proposedAtMs" | "isAfterFull">): void {
    if (effect.kind === "topic-deleted" || effect.kind === "topic-ended") {
      const topic = this.topics.get(effect.topic.id);
      if (topic !== undefined) topic.goneAt = index;
    }
    if (effect.kind !== "append") return;
    for (const message of effect.messages) {
      const { topic: ref, position, qos, payload, properties, timestampMs } = message;
      const refusedFor = isLetterOfRefusal(message) ? originsOf(message)[0]?.[0] : undefined;
      const topic = this.topics.get(ref.id) ?? { ...ref, messages: [], goneAt: Number.POSITIVE_INFINITY };
      const sizes = { payloadBytes: payload.length, propertyBytes: properties.length };
      topic.messages.push({ position, qos, ...sizes, timestampMs, refusedFor, ...facts });
      this.topics.set(ref.id, topic);
      this.head = position;
      this.diskBytesMax += payload.length + properties.length + OVERHEAD_BYTES_MAX;
    }
  }

  #applyCommand(command: Command, index: number): void {
    switch (command.kind) {
      case "set-retention":
        this.#setRule(index, command.rule.filter, command.rule);
        return;
      case "remove-retention":
        this.#setRule(index, command.filter, undefined);
        return;
      case "update-topic": {
        const { ageMs, bytes } = { ...this.#policy.own.get(command.topic), ...command.retention };
        const own = { ageMs: ageMs ?? undefined, bytes: bytes ?? undefined };
        this.#setOwn(index, command.topic, (own.ageMs ?? own.bytes) === undefined ? undefined : own);
        return;
      }
      case "delete-topic":
        if (this.#policy.own.has(command.topic)) this.#setOwn(index, command.topic, undefined);
        return;
      case "subscribe":
        if (!this.#offlineSessions.has(command.session)) return;
        for (const { filter } of command.subscriptions)
          this.offlineCursors.push({ filter, above: this.head });
        return;
      case "measure-budgets":
        this.#accepted.clear();
        return;
      case "put-consumer":
        if (command.name !== ABANDONED_QUEUE) return;
        for (const filter of command.settings.filters) this.queueCursors.push({ filter, above: this.head });
        return;
      case "mark-backlog":
        if (!this.isQueueFull) this.queueFullAt = this.head;
        this.isQueueFull = command.isFull;
        if (command.lost !== undefined)
          this.queueLosses = {
            reports: this.queueLosses.reports + 1,
            jobs: this.queueLosses.jobs + command.lost,
          };
        return;
      case "publish":
        this.#world.check(
          !this.isQueueFull ||
            command.cannotBeTold === true ||
            !this.queueCursors.some(({ filter }) => matches(filter, command.topic)),
          () => `retention: ${command.topic} takes a message although its backlog is full`,
        );
        this.#checkBudget(command.topic, command.messages[0]?.payload.length ?? 0);
        return;
      default:
    }
  }

  #setRule(fromIndex: number, filter: string, rule: RetentionRule | undefined): void {
    this.#policy = { ...this.#policy, fromIndex, rules: withEntry(this.#policy.rules, filter, rule) };
    this.#policies.push(this.#policy);
    this.#accepted.delete(filter);
  }

  #setOwn(fromIndex: number, topic: string, own: OwnRetention | undefined): void {
    this.#policy = { ...this.#policy, fromIndex, own: withEntry(this.#policy.own, topic, own) };
    this.#policies.push(this.#policy);
  }

  #checkBudget(topic: string, payloadBytes: number): void {
    const { filter = "", whenFull, bytes = 0 } = ruleOf(this.#policy, topic) ?? {};
    if (whenFull !== "refuse") return;
    const accepted = this.#accepted.get(filter) ?? 0;
    this.#world.check(accepted < bytes, () => `retention: ${filter} takes a message beyond its budget`);
    this.#accepted.set(filter, accepted + payloadBytes);
  }
}

export function ruleOf({ rules }: Policy, topic: string): RetentionRule | undefined {
  return rules.get(RULE_FILTERS.find((filter) => rules.has(filter) && matches(filter, topic)) ?? "");
}

/** Matches a topic name against a filter (MQTT 5.0, 4.7). */
export function matches(filter: string, topic: string): boolean {
  if (topic.startsWith("$") && !filter.startsWith("$")) return false;
  const levels = topic.split("/");
  for (const wanted of filter.split("/")) {
    if (wanted === "#") return true;
    const level = levels.shift();
    if (level === undefined || (wanted !== "+" && wanted !== level)) return false;
  }
  return levels.length === 0;
}

export function messagesBetween({ messages }: Topic, above: number, through: number): Message[] {
  return messages.filter(({ position }) => position > above && position <= through);
}

/** Returns a copy of the map with the key set to the value, or with the key removed if there is no value. */
function withEntry<Value>(
  map: ReadonlyMap<string, Value>,
  key: string,
  value: Value | undefined,
): Map<string, Value> {
  const copy = new Map(map);
  if (value === undefined) copy.delete(key);
  else copy.set(key, value);
  return copy;
}
