/**
 * Decides whether retention was allowed to remove a message, and under which rule of docs/storage/retention.md.
 *
 * This code cannot know exact sizes, because it does not see the files, and new messages arrive while retention runs.
 * It therefore computes upper and lower bounds, and reports a removal only if it is wrong for every value between them.
 */
import type { RetentionRule } from "../../../src/state-machine/command.ts";
import type { RetentionSettings } from "../profile.ts";
import { backlogLimitMin, type DiskRound, objectionToEviction, type Sizes } from "./default-limits.ts";
import {
  type Cursor,
  type LogModel,
  type Message,
  matches,
  messagesBetween,
  OVERHEAD_BYTES_MAX,
  type Policy,
  ruleOf,
  type Topic,
} from "./log-model.ts";

/** Each eviction pass covers the topics that use more than this fraction of the capacity. See docs/storage/retention.md#eviction. */
const PASS_SHARES = [1 / 4, 1 / 32, 0];
const SECOND_PASS_SHARE_MIN = 1 / 3;
const EXEMPT_SHARE = 1 / 8;
const DEAD_SHARE_MAX = 1 / 8;
const SECOND_POOL_SHARE_MIN = 1 / 10;
/** The store estimates sizes within a block of messages, so they may be off by this factor. */
const ESTIMATE_FACTOR = 1.25;
/** Log time may run this many times faster than true time while it catches up. */
const CLOCK_RATE_MAX = 1.05;
const CLOCK_SLACK_MS = 2_000;

/** By topic id, the position through which a member has removed the topic's messages. */
export type Floors = ReadonlyMap<number, number>;

/** How far a member has applied the log. */
export interface Progress {
  readonly index: number;
  readonly head: number;
}

/** What the simulator has observed of one round of retention on one member. */
export interface Round {
  readonly settings: RetentionSettings;
  /** The member's disk if it has the default size limits, and otherwise `null`. */
  readonly disk: DiskRound | null;
  /** Whether the member uses file stores. The in-memory store is simpler: it counts only payloads, and treats all topics alike. */
  readonly hasFiles: boolean;
  /** An upper bound for the size of a block, which is a run of one topic's messages that are written together. */
  readonly blockBytesMax: number;
  readonly start: Progress;
  end: Progress;
  /** The log index at which the member's previous round began. Its search for old dead letters came after that. */
  readonly searchedAt: number;
  /** Whether the cluster version keeps the unhandled letters of refused publishes. */
  readonly keepsRefused: boolean;
  /** The member's own reading of the log's time. */
  readonly clockMs: number;
  /** Whether a full disk has paused the member although the quorum needs it. Such a member still removes old messages. */
  readonly isPausedAndNeeded: boolean;
  /** The true time in the simulator. It is Infinity if most nodes have had wrong clocks, because log time can then be far ahead. */
  readonly trueMs: number;
  /** The messages above this position are not compressed. */
  readonly packedThrough: number;
  /** Whether QoS 0 messages count towards backlogs. */
  readonly backlogsCountQos0: boolean;
  /** Every cursor that sessions, shared subscriptions and consumers may have held during the round. */
  readonly cursors: Cursor[];
  readonly before: Floors;
  /** How far each topic was removed after the round. It is `null` if the round did not finish, or files were awaiting a repair. */
  after: Floors | null;
}

export type Reason =
  | "the node's age"
  | "a rule's age"
  | "a topic's age"
  | "a rule's last"
  | "a topic's bytes"
  | "a rule's budget"
  | "the node's bytes"
  | "the default limits"
  | "the backlog limit";

export type Verdict = { readonly reason: Reason } | { readonly objection: string };

export class RemovalRules {
  readonly #log: LogModel;
  readonly #round: Round;
  /** The settings at the start of the round. A round keeps these rules, but may see later changes to a topic's own settings. */
  readonly #first: Policy;
  readonly #policies: readonly Policy[];

  constructor(log: LogModel, round: Round) {
    this.#log = log;
    this.#round = round;
    this.#policies = log.policiesBetween(round.start.index, round.end.index);
    this.#first = this.#policies[0]!;
  }

  judge(topic: Topic, message: Message): Verdict {
    if (message.position > this.#round.end.head) return { objection: "it came after the round" };
    if (isKeptJob(this.#log, topic, message))
      return { objection: "a consumer that workers pull waits for it" };
    const { refusedFor } = message;
    if (refusedFor !== undefined) {
      const policies = this.#log.policiesBetween(this.#round.searchedAt, this.#round.end.index);
      const age = policies.map((policy) => this.#agePassed(policy, refusedFor, message)).find(Boolean);
      if (age !== undefined) return { reason: age };
      if (this.#round.keepsRefused) return { objection: "it is the unhandled letter of a refused publish" };
    }
    const reason = this.#policies.map((policy) => this.#limitPassed(policy, topic, message)).find(Boolean);
    const verdict = reason === undefined ? this.#judgeEviction(topic, message) : { reason };
    const isAwaited = message.qos > 0 && isAhead(this.#log.offlineCursors, topic, message);
    return "reason" in verdict && isAwaited ? this.judgeBacklog() : verdict;
  }

  /** Returns a lower bound for the disk space that the round left to topics without a rule and without a backlog. */
  ordinaryBytesKept(): number {
    const ordinary = this.#topics().filter((it) => !this.#budgetOf(it) && this.#poolOf(it) === "second");
    return this.#diskBytesMin(ordinary.flatMap((it) => this.#keptByEviction(it)));
  }

  #sizes(): Sizes {
    const bytesOf = (has: (topic: Topic) => boolean): number =>
      this.#diskBytesMax(this.#topics().flatMap((topic) => (has(topic) ? this.#storedBefore(topic) : [])));
    return {
      ordinary: bytesOf((it) => !this.#budgetOf(it) && this.#poolOf(it) !== "first"),
      ruled: bytesOf((it) => !this.#budgetOf(it) && this.#poolOf(it) !== "second"),
      budgeted: bytesOf((it) => this.#budgetOf(it) !== undefined),
    };
  }

  #agePassed(policy: Policy, topic: string, message: Message): Reason | undefined {
    const rule = ruleOf(policy, topic);
    const own = policy.own.get(topic);
    const ageMs = this.#ageOf(message);
    if (own?.ageMs !== undefined) return ageMs > own.ageMs ? "a topic's age" : undefined;
    if (rule !== undefined)
      return ageMs > (rule.ageMs ?? Number.POSITIVE_INFINITY) ? "a rule's age" : undefined;
    return ageMs > this.#round.settings.retentionAgeMs ? "the node's age" : undefined;
  }

  #limitPassed(policy: Policy, topic: Topic, message: Message): Reason | undefined {
    const { end } = this.#round;
    const rule = ruleOf(this.#first, topic.name);
    const own = policy.own.get(topic.name);
    const age = this.#agePassed({ ...policy, rules: this.#first.rules }, topic.name, message);
    if (age !== undefined) return age;
    const later = messagesBetween(topic, message.position, end.head);
    if (own?.bytes !== undefined && payloadOf(later) >= own.bytes) return "a topic's bytes";
    if (own === undefined && rule?.last !== undefined && later.length >= rule.last) return "a rule's last";
    return undefined;
  }

  /** Returns a message's age as this member may count it. It counts only until a settings change that it missed, and never beyond the true age. */
  #ageOf({ timestampMs, proposedAtMs }: Message): number {
    const { clockMs, isPausedAndNeeded, trueMs } = this.#round;
    const nowMs = isPausedAndNeeded ? clockMs : Math.min(clockMs, this.#first.untilMs);
    return Math.min(nowMs - timestampMs, CLOCK_RATE_MAX * (trueMs - proposedAtMs) + CLOCK_SLACK_MS);
  }

  #judgeEviction(topic: Topic, message: Message): Verdict {
    const { settings, hasFiles, disk } = this.#round;
    const budget = this.#budgetOf(topic);
    if (budget?.whenFull === "refuse") return { objection: "a budget that refuses evicts nothing" };
    if (budget === undefined && disk !== null) {
      const objection = objectionToEviction(disk, this.#sizes(), this.#poolOf(topic) === "first");
      return objection === null ? { reason: "the default limits" } : { objection };
    }
    const limit = budget?.bytes ?? settings.retentionBytes;
    // Outside a rule's size budget, file stores remove whole blocks and files. So compare with the topic's size before the round.
    const isRounded = hasFiles && budget === undefined;
    const own = this.#storedBefore(topic).filter(({ position }) => isRounded || position >= message.position);
    const neighbours = this.#topics().filter((other) => other !== topic && this.#budgetOf(other) === budget);
    const pool = this.#poolOf(topic);
    const counted = neighbours.filter(
      (other) => !hasFiles || pool !== "first" || this.#poolOf(other) !== "second",
    );
    const usedBytes = this.#diskBytesMax([...own, ...counted.flatMap((other) => this.#storedBefore(other))]);
    if (usedBytes <= limit) return { objection: `its pool has at most ${usedBytes} of ${limit} bytes` };
    const preferred = counted.filter(
      (other) => hasFiles && pool !== "first" && this.#poolOf(other) !== "second",
    );
    const preferredBytes = this.#diskBytesMax(preferred.flatMap((other) => this.#storedBefore(other)));
    const capacityMin = Math.max(limit - preferredBytes, SECOND_POOL_SHARE_MIN * limit);
    const newerBytes = this.#diskBytesMax(
      [topic, ...counted]
        .flatMap((it) => this.#storedBefore(it))
        .filter((it) => it.position > message.position),
    );
    if (newerBytes * ESTIMATE_FACTOR < EXEMPT_SHARE * capacityMin)
      return { objection: `it is among the newest ${newerBytes} of ${capacityMin} bytes` };
    const ownBytes = this.#diskBytesMax(own);
    const ownPass = passOf(ownBytes * ESTIMATE_FACTOR, capacityMin, true);
    const exemptBytesMax = EXEMPT_SHARE * limit + (isRounded ? this.#round.blockBytesMax : 0);
    const rivals = neighbours.filter((other) => pool !== "either" && this.#poolOf(other) === pool);
    const largeBytes = rivals
      .map((other) => this.#diskBytesMin(this.#keptByEviction(other)) / ESTIMATE_FACTOR)
      .reduce((sum, bytes) => (passOf(bytes, limit, true) < 2 ? sum + bytes : sum), 0);
    for (const other of rivals) {
      const kept = this.#keptByEviction(other);
      const bytes = this.#diskBytesMin(kept);
      const pass = passOf(bytes / ESTIMATE_FACTOR, limit, largeBytes > SECOND_PASS_SHARE_MIN * limit);
      const isEvictable = this.#diskBytesMin(kept.slice(1)) / ESTIMATE_FACTOR > exemptBytesMax;
      if (pass < ownPass && isEvictable)
        return { objection: `its topic has a size of ${ownBytes}, while ${other.name} keeps ${bytes}` };
      const older = (isRounded ? kept.at(-1) : kept[0])?.position ?? Number.POSITIVE_INFINITY;
      if (pass <= ownPass && older < message.position)
        return { objection: `${other.name} keeps the older message ${older}` };
    }
    return { reason: budget === undefined ? "the node's bytes" : "a rule's budget" };
  }

  /** Returns the messages of a topic that eviction chose to keep. Returns none if they may have been kept for another reason. */
  #keptByEviction(topic: Topic): Message[] {
    const { after, start, end, cursors } = this.#round;
    if (after === null || topic.goneAt <= end.index) return [];
    const rule = ruleOf(this.#first, topic.name);
    if (this.#policies.some((policy) => ruleOf(policy, topic.name) !== rule)) return [];
    const floor = after.get(topic.id) ?? 0;
    const newest = messagesBetween(topic, floor, end.head).at(-1)?.position ?? 0;
    if (cursors.some(({ filter, above }) => above < newest && matches(filter, topic.name))) return [];
    return messagesBetween(topic, floor, start.head);
  }

  #diskBytesMin(messages: readonly Message[]): number {
    return payloadOf(messages.filter(({ position }) => position > this.#round.packedThrough));
  }

  /** Decides whether the backlogs can have exceeded their limit in this round. */
  judgeBacklog(): Verdict {
    const { cursors, settings, backlogsCountQos0, disk } = this.#round;
    const unsent = this.#topics().flatMap((topic) =>
      this.#storedBefore(topic).filter((it) => isAhead(cursors, topic, it)),
    );
    const counted = unsent.filter(({ qos }) => qos > 0 || backlogsCountQos0);
    const bytes = this.#diskBytesMax([...counted, ...this.#topics().flatMap((it) => this.#inFirstBlock(it))]);
    const limit = disk === null ? settings.sessionBacklogBytes : backlogLimitMin(disk, this.#sizes());
    if (bytes > limit) return { reason: "the backlog limit" };
    return { objection: `a session waits for it, and the backlogs have at most ${bytes} of ${limit} bytes` };
  }

  /**
   * Returns the messages, already sent, that may share a block with the first message of a topic's backlog. File stores
   * remove whole blocks, so these stay on disk for the backlog and count towards its limit.
   */
  #inFirstBlock(topic: Topic): Message[] {
    const { cursors, hasFiles, blockBytesMax } = this.#round;
    const stored = this.#storedBefore(topic);
    const first = stored.findIndex((it) => isAhead(cursors, topic, it));
    if (!hasFiles || first === -1) return [];
    const sent = stored.slice(0, first);
    return sent.filter((_, at) => payloadOf(sent.slice(at + 1)) < blockBytesMax);
  }

  #topics(): Topic[] {
    return [...this.#log.topics.values()].filter(({ goneAt }) => goneAt > this.#round.start.index);
  }

  /** Returns a topic's messages before the round's removals, including those that arrived during the round. */
  #storedBefore(topic: Topic): Message[] {
    return messagesBetween(topic, this.#round.before.get(topic.id) ?? 0, this.#round.end.head);
  }

  #budgetOf({ name }: Topic): RetentionRule | undefined {
    const rule = ruleOf(this.#first, name);
    return rule?.bytes === undefined ? undefined : rule;
  }

  /** Returns which pool of topics this one competes with for space. The first pool has priority. "either" means that it changed in this round. */
  #poolOf({ name }: Topic): "first" | "second" | "either" {
    const rule = ruleOf(this.#first, name);
    if (rule !== undefined && rule.bytes === undefined) return "first";
    if (this.#policies.every(({ own }) => own.has(name))) return "first";
    return this.#policies.some(({ own }) => own.has(name)) ? "either" : "second";
  }

  #diskBytesMax(messages: readonly Message[]): number {
    if (!this.#round.hasFiles) return payloadOf(messages);
    const overhead = messages.reduce((sum, { propertyBytes }) => sum + propertyBytes + OVERHEAD_BYTES_MAX, 0);
    return Math.ceil((payloadOf(messages) + overhead) / (1 - DEAD_SHARE_MAX));
  }
}

/** Whether the consumer that no worker pulls from got the message before its backlog was full, and so must keep it. */
export function isKeptJob(log: LogModel, topic: Topic, message: Message): boolean {
  return !message.isAfterFull && isAhead(log.queueCursors, topic, message);
}

/** Whether any of the subscriptions has yet to reach the message. */
export function isAhead(cursors: readonly Cursor[], { name }: Topic, { position }: Message): boolean {
  return cursors.some(({ filter, above }) => above < position && matches(filter, name));
}

function payloadOf(messages: readonly Message[]): number {
  return messages.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0);
}

/** Returns in which pass eviction reaches a topic of this size. Larger topics are in earlier passes. */
function passOf(bytes: number, capacity: number, hasSecondPass: boolean): number {
  const pass = PASS_SHARES.findIndex((share) => share === 0 || bytes > share * capacity);
  return pass === 1 && !hasSecondPass ? 2 : pass;
}
