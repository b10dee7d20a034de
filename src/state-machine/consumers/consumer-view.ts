/** A consumer as the rest of the node may read it, and the rules about it that protocol servers and the machine share. */

import { ADMINS, type Login } from "../../base/access/model.js";
import type { Rights } from "../../base/access/rights.js";
import type { AccessRules } from "../../base/access/rules.js";
import { limits } from "../../base/limits/limits.js";
import {
  ALARMS_PREFIX,
  CLIENTS_PREFIX,
  DEAD_PREFIX,
  isConsumerName,
  isTopicFilter,
} from "../../base/topic-names/topic-name.js";
import type { SessionOwner } from "../effects.js";
import type { BacklogCursor } from "../holdings.js";
import type { ConsumerSettings, JobSource } from "./commands.js";

/**
 * The order is part of the stored format. A "resting" job waits for its next attempt, a "dying" one for its dead letter to be written,
 * and a "held" one for the endpoint to take another job. A "bookmark" is no job: it stands for its topic's messages from its position
 * up to the consumer's cursor. The last two exist since behaviour 7.
 */
export const JOB_STATES = ["waiting", "leased", "resting", "dying", "held", "bookmark"] as const;

/** A message in a consumer's table. Its body stays in the store. */
export interface Job extends JobSource {
  /** Counts up within the consumer, and is never used again. */
  readonly number: number;
  /** The message is the consumer's own dead letter, and stands for the original. */
  readonly isRedriven: boolean;
  readonly state: (typeof JOB_STATES)[number];
  /** Tells the present lease from earlier ones. */
  readonly lease: number;
  /** The attempts so far, with the present one. */
  readonly attempt: number;
  /** Why it last failed; "" if it has not. */
  readonly reason: string;
  /** When its lease or its rest ends, or since when it is held; otherwise 0. */
  readonly dueMs: number;
  /** Its last lease ran out, so it may be what crashes workers. It is leased without other jobs. */
  readonly isAlone: boolean;
}

/** Positions above `after` and up to `through`. */
export interface Range {
  readonly after: number;
  readonly through: number;
}

export interface ConsumerCounts {
  /** Acknowledged jobs. */
  done: number;
  /** Attempts that failed or timed out and were followed by another. */
  retried: number;
  /** Jobs whose message retention had removed. */
  lost: number;
  /** All dead letters, and those since the last redrive. */
  buried: number;
  dead: number;
  /** Of a bridge: the messages that came in and were stored, and those that could not be. */
  received: number;
  refused: number;
}

/** Valid until the next entry is applied. */
export interface Consumer {
  /** Never used again. */
  readonly number: number;
  readonly name: string;
  /** Changes with each `put-consumer`. */
  readonly revision: number;
  readonly settings: ConsumerSettings;
  readonly createdAtMs: number;
  readonly isPaused: boolean;
  /** Its user may read nothing of its filters. The backlog waits for a grant. */
  readonly isUnauthorized: boolean;
  /** The process that pushes it; `null` for a consumer that is pulled, and until a leader has claimed it. */
  readonly owner: SessionOwner | null;
  /** Since when its endpoint is down; 0 while it is not. */
  readonly downSinceMs: number;
  /** A bridge's connection; `null` while it has none. */
  readonly link: { readonly sinceMs: number; readonly protocol: string } | null;
  readonly lastError: { readonly message: string; readonly atMs: number } | null;
  /** When it last found that retention had removed messages which it needed; 0 for never. */
  readonly lostAtMs: number;
  readonly counts: Readonly<ConsumerCounts>;
  /** Failed jobs are set aside, by the rule of blame. False while members of the release before take part. */
  readonly setsAside: boolean;

  /** Every matching message up to here is finished, in the table, or behind a bookmark. */
  readonly cursor: number;
  /** Where its messages lie that are not in the table yet; `null` when there are none. */
  readonly backlog: Range | null;
  /** The same for dead letters that were redriven. */
  readonly redrive: Range | null;
  /** The number of jobs in the table, in any state. The lag is this and the messages of `backlog`, `redrive` and `bookmarks`. */
  readonly size: number;
  readonly open: ReadonlySet<Job>;
  readonly dying: ReadonlySet<Job>;
  job(number: number): Job | undefined;
  /** How many messages the leader should add to the table now. */
  readonly wanted: number;
  /** By the id of their topic. */
  readonly bookmarks: ReadonlyMap<number, Job>;
  /** The bookmarks from which the leader should read now, and how many messages of each. */
  readonly hungry: ReadonlySet<Job>;
  readonly laneMax: number;
  /** Changes whenever a job is added or a bookmark goes. */
  readonly nextNumber: number;
  /** Its jobs that are not open are more than its share. Further ones need memory to spare. */
  readonly isPastWindow: boolean;
  /** Of its jobs; see footprint.ts. */
  readonly memoryBytes: number;
  /** The unfinished jobs that have failed, by their numbers. It walks the whole table, and entries may be applied meanwhile. */
  failing(): Iterable<Job>;
  /** Of a bridge: the position of the topic's oldest message that is in the table or behind a bookmark; `Infinity` for none. */
  oldestOf(topicId: number): number;
  /** Of a bridge: whether a job that has never failed is open while the one before it in its topic waits. It walks the whole table. */
  hasJobOutOfTurn(): boolean;
  /** No dead letter up to this position counts any more. */
  readonly lettersAfter: number;
  /** Whether the letter at this position of its topic `$dead/NAME` has been neither redriven nor discarded. */
  isDead(position: number): boolean;

  /** Whether a filter matches the topic, and the consumer's user may read it. */
  reads(topic: string): boolean;
  waitingPulls(nowMs: number): number;
}

/** The user properties that end a dead letter. Stored letters are read by their place in this list. */
export const ORIGIN = ["topic", "id", "offset", "timestamp", "attempts", "reason"].map(
  (name) => `jangada-${name}`,
);

/** A request's expiry: its caller was told that it is not sent later. The letter itself has none, so that an operator can still read it. It stands before the others. */
export const EXPIRY = "jangada-expires-at";

export function deadTopicOf(consumer: string): string {
  return DEAD_PREFIX + consumer;
}

/** src/services/consumers/bridge/bridge-settings.ts has the format. */
export function isBridge(destination: string): boolean {
  return destination.startsWith('{"bridge":');
}

export const DEFAULT_RETRIES: Pick<ConsumerSettings, "maxAttempts" | "backoffMs"> = {
  maxAttempts: 5,
  backoffMs: [1_000, 5_000, 30_000, 120_000],
};

/** The last entry of the list stands for all later attempts. */
export function backoffMs(settings: ConsumerSettings, attempt: number): number {
  return settings.backoffMs[attempt - 1] ?? settings.backoffMs.at(-1) ?? 0;
}

/** Whether an operator has chosen the retries. Settings from before behaviour 7 show that only by differing from the defaults. */
export function hasOwnRetries(settings: ConsumerSettings): boolean {
  return (
    settings.hasOwnRetries === true ||
    settings.maxAttempts !== DEFAULT_RETRIES.maxAttempts ||
    settings.backoffMs.join() !== DEFAULT_RETRIES.backoffMs.join()
  );
}

/** Above the number of any session. */
export const BRIDGE_PUBLISHERS = 2 ** 48;

/** The `publisher` of the messages that came in by a bridge, which do not go out by it again. */
export function publisherOf({ number }: Pick<Consumer, "number">): number {
  return BRIDGE_PUBLISHERS + number;
}

/** Where a bridge's open jobs and its backlog begin; behind `head` if it has neither. A topic that waits begins earlier: see `oldestOf`. */
export function unsentFrom({ open, backlog }: Consumer, head: number): number {
  let from = (backlog?.after ?? head) + 1;
  for (const { position } of open) from = Math.min(from, position);
  return from;
}

export function refusalOf(topic: string, problem: string): string {
  return `a message that came in on ${JSON.stringify(topic.slice(0, 200))} was not stored: ${problem}`;
}

/** The rights with which a consumer reads as this user. Groups that only a token or a certificate confers do not count. */
export function rightsOfUser(access: AccessRules, user: string): Rights {
  const by = access.user(user)?.password ? "password" : "certificate";
  return access.rightsOf({ by, user, groups: [], issuer: "", revision: 0, expiresAtMs: 0 }, "");
}

/**
 * The consumer's user and administrators may pull and acknowledge. So may the workers that it names, or else the logins that may
 * read all its filters. A public topic does not make a user's jobs public, because a worker takes a job away from the others.
 */
export function mayPull(access: AccessRules, login: Login, settings: ConsumerSettings): boolean {
  const { user, filters, workers } = settings;
  if (!access.admits(login)) return false;
  if (user !== "" && login.user === user) return true;
  if (workers !== undefined)
    return access.subjectsOf(login).some((subject) => subject === ADMINS || workers.includes(subject));
  const rights = user === "" ? access.rightsOf(login, "") : access.privateRightsOf(login);
  return filters.length > 0 && rights.mayReadAll(filters);
}

/** The machine's rule before behaviour 7. */
export function mayPullByAnyGrant(
  access: AccessRules,
  login: Login,
  { user, filters }: ConsumerSettings,
): boolean {
  if (!access.admits(login)) return false;
  if (user !== "" && login.user === user) return true;
  return filters.length > 0 && access.rightsOf(login, "").mayReadAll(filters);
}

/** Why a consumer cannot have this name; `null` if it can. */
export function problemOfName(name: string): string | null {
  return isConsumerName(name)
    ? null
    : "a consumer's name has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or a digit";
}

/** Why a consumer cannot have this filter; `null` if it can. */
export function problemOfFilter(filter: string): string | null {
  const quoted = JSON.stringify(filter.slice(0, 200));
  if (!isTopicFilter(filter))
    return `${quoted} is not a topic filter: '#' only as the last level, '+' only as a whole level, at most 1024 bytes`;
  if (
    filter.startsWith("$") &&
    ![ALARMS_PREFIX, DEAD_PREFIX, CLIENTS_PREFIX].some((prefix) => filter.startsWith(prefix))
  )
    return `${quoted} names no stored topics: of the names under '$', a consumer reads only $alarms/, $dead/ and $clients/`;
  return null;
}

/** The machine's own check. A protocol server checks first, with the names that its users know. */
export function problemOfSettings(settings: ConsumerSettings): string | null {
  const { filters, maxOpen, ackWaitMs, maxAttempts, backoffMs, destination } = settings;
  // A bridge may only bring messages in.
  if ((filters.length === 0 && destination === "") || filters.length > limits.consumerFiltersMax)
    return `a consumer has 1 to ${limits.consumerFiltersMax} filters`;
  if ((settings.workers?.length ?? 0) > limits.consumerWorkersMax)
    return `a consumer names at most ${limits.consumerWorkersMax} workers`;
  if (maxOpen < 1 || maxOpen > limits.consumerOpenMax) return `maxOpen is 1 to ${limits.consumerOpenMax}`;
  if (maxAttempts < 1 || ackWaitMs < 1) return "maxAttempts and ackWaitSeconds must be above 0";
  if (settings.giveUpMs === 0) return "giveUpSeconds must be above 0";
  if (Math.max(ackWaitMs, ...backoffMs.slice(0, limits.consumerBackoffsMax)) > limits.consumerWaitMsMax)
    return `a time is at most ${limits.consumerWaitMsMax / 1000} seconds`;
  if (backoffMs.length > limits.consumerBackoffsMax)
    return `backoffSeconds has at most ${limits.consumerBackoffsMax} entries`;
  return filters.map(problemOfFilter).find((problem) => problem !== null) ?? null;
}

export interface ConsumersView {
  readonly size: number;
  byName(name: string): Consumer | undefined;
  byNumber(number: number): Consumer | undefined;
  /** Oldest first. */
  all(): Iterable<Consumer>;
  /** The messages that retention must keep for them. */
  cursors(): Iterable<BacklogCursor>;
}
