/**
 * Defines the read-only view of a consumer, and the validation and permission rules that the protocol servers
 * share with the state machine.
 */

import { ADMINS, type Identity } from "../../base/access/model.ts";
import type { Permissions } from "../../base/access/permissions.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { limits } from "../../base/limits/limits.ts";
import {
  ALARMS_PREFIX,
  CLIENTS_PREFIX,
  DEAD_PREFIX,
  isConsumerName,
  isTopicFilter,
} from "../../base/topic-names/topic-name.ts";
import type { DeadLetters, PositionRange } from "../dead-letters/dead-letters.ts";
import type { SessionOwner } from "../effects.ts";
import type { BacklogCursor } from "../holdings.ts";
import type { QueueHistoryView } from "../queue-history.ts";
import { SAFE_ACCESS_SINCE, STORED_GROUPS_SINCE } from "../replay-rules.ts";
import { SESSION_PUBLISHERS_MAX } from "../topics/publisher-ids.ts";
import type { ConsumerSettings, JobSource } from "./commands.ts";
import type { ConsumerPermissionsView } from "./consumer-permissions.ts";

/**
 * The states of a consumer's job. The order is part of the stored format, and the last two were added in
 * cluster version 7.
 *
 * - "resting": the job is waiting for its retry delay to pass.
 * - "dying": the job is waiting for its dead letter to be written.
 * - "held": a push failed and the endpoint may be down, so the job waits until the endpoint accepts another.
 * - "bookmark": not a real job. It records where the consumer stopped reading a topic whose queue was full,
 *   or that is withheld.
 */
export const JOB_STATES = ["waiting", "leased", "resting", "dying", "held", "bookmark"] as const;

/** A message that a consumer has yet to finish processing. The message body stays in the store. */
export interface ConsumerJob extends JobSource {
  /** The job's id, which increases within the consumer and is never reused. */
  readonly number: number;
  /** Whether the job redelivers one of the consumer's dead letters in place of the original message. */
  readonly isRedriven: boolean;
  readonly state: (typeof JOB_STATES)[number];
  /** A counter that distinguishes the job's current lease from earlier ones. */
  readonly lease: number;
  /** The number of delivery attempts so far, including the current one. */
  readonly attempt: number;
  /** The reason for the job's last failure, or "" if it has not failed. */
  readonly reason: string;
  /**
   * A time on the cluster's replicated clock, whose meaning depends on what the job is waiting for:
   *
   * - A worker that pulled it: when the worker's time runs out.
   * - A retry: when the retry is due.
   * - The recovery of a failing push endpoint: when the wait began.
   * - Anything else, including the response to a push: 0.
   */
  readonly dueMs: number;
  /**
   * Whether the job must be leased on its own. This is set when its last lease expired, because its message
   * may be crashing workers.
   */
  readonly isAlone: boolean;
  /** Whether the job waits for a permission, and is not leased until then. See withholding.ts. */
  readonly isWithheld: boolean;
}

export interface ConsumerCounts {
  /** The number of jobs that were acknowledged as done. */
  done: number;
  /** The number of attempts that failed or timed out and were retried. */
  retried: number;
  /** The number of jobs that could not be processed because retention had already deleted their message. */
  lost: number;
  /** The number of waiting messages that an operator skipped, with a seek or by changing the filters. */
  skipped: number;
  /**
   * The total number of dead letters written. `dead` counts only those that have not been redriven or
   * discarded.
   */
  buried: number;
  dead: number;
  /** The number of incoming messages that a bridge stored. `refused` counts those that it could not store. */
  received: number;
  refused: number;
}

/** A read-only view of a consumer. It is valid only until the next log entry is applied. */
export interface Consumer {
  /** The consumer's id, which is never reused. */
  readonly number: number;
  readonly name: string;
  /** A number that changes with each `put-consumer` command. */
  readonly revision: number;
  readonly settings: ConsumerSettings;
  readonly createdAtMs: number;
  readonly isPaused: boolean;
  /** Whether the consumer's backlog has reached its limit, so that publishes to its topics are refused. */
  readonly isFull: boolean;
  /**
   * The last positions of the jobs and dead letters that a full backlog keeps beyond their retention. These are the
   * ones that it had when it became full, and the dead letters that are made of them. It is `null` unless the backlog
   * is full, and before cluster version 13.
   */
  readonly kept: { readonly jobsThrough: number; readonly lettersThrough: number } | null;
  readonly letters: Readonly<Pick<DeadLetters, "cursor" | "settled">>;
  /**
   * Whether the user that the consumer runs as may read none of the consumer's topic filters. The undelivered
   * messages are kept until a permission is granted.
   */
  readonly isUnauthorized: boolean;
  /**
   * The broker process that pushes the consumer's messages to its endpoint. It is `null` if workers pull the
   * messages instead, or if the Raft leader has not taken on the pushing yet.
   */
  readonly owner: SessionOwner | null;
  /**
   * When the endpoint that the consumer pushes to went down, on the cluster's replicated clock, or 0 if it is
   * not down.
   */
  readonly downSinceMs: number;
  /** Since when the endpoint has rejected every push, on the same clock, or 0. The time to give up counts from it. */
  readonly failingSinceMs: number;
  /** A bridge's connection to the remote broker, or `null` while it is disconnected. */
  readonly link: { readonly sinceMs: number; readonly protocol: string } | null;
  readonly lastError: { readonly message: string; readonly atMs: number } | null;
  /** When the consumer last found that retention had removed undelivered messages, or 0 if it never has. */
  readonly lostAtMs: number;
  readonly counts: Readonly<ConsumerCounts>;
  /** Whether messages that may not be read wait for a permission. It is true from cluster version 12. */
  readonly withholds: boolean;
  readonly permissions: ConsumerPermissionsView;

  /**
   * The stream position up to which the consumer has read messages into its work queue. A topic with too many
   * queued jobs may lag behind this position; `bookmarks` records where each such topic resumes.
   */
  readonly cursor: number;
  /**
   * The range of stream positions that the consumer has yet to read and create jobs for, or `null` if it is
   * caught up.
   */
  readonly backlog: PositionRange | null;
  /**
   * The range of stream positions with dead letters that an operator asked to deliver again, and for which no
   * jobs have been created yet. It is `null` if there are none.
   */
  readonly redrive: PositionRange | null;
  /**
   * The number of the consumer's unfinished jobs, except `withheldJobs`. Its total lag also includes the
   * messages that have no job yet; see `backlog`, `redrive` and `bookmarks`.
   */
  readonly size: number;
  readonly withheldJobs: number;
  readonly open: Iterable<ConsumerJob> & { readonly size: number };
  readonly dying: ReadonlySet<ConsumerJob>;
  /** Returns whether a bridge's user may write `topic`. */
  mayWrite(topic: string): boolean;
  job(number: number): ConsumerJob | undefined;
  /** Returns the unfinished jobs, including the placeholders in `bookmarks`. */
  jobs(): Iterable<ConsumerJob>;
  /** Returns the unfinished job for the message at `position`, if there is one. It scans the whole table. */
  jobAt(position: number): ConsumerJob | undefined;
  readonly history: QueueHistoryView;
  /**
   * The number of stored messages that the leader should now read from disk and turn into jobs for this
   * consumer.
   */
  readonly wanted: number;
  /**
   * The topics that the consumer stopped reading because their job queue was full, keyed by topic id. Each
   * value is a placeholder job with the stream position at which to resume.
   */
  readonly bookmarks: ReadonlyMap<number, ConsumerJob>;
  /**
   * The topics for which the leader should now read more messages from disk, up to `laneMax` each. A consumer
   * stops reading a topic that has too many queued jobs, and the topic appears here once nearly all are done.
   * Each entry gives the topic and the stream position at which to resume.
   */
  readonly hungry: ReadonlySet<ConsumerJob>;
  readonly laneMax: number;
  /**
   * The id that the consumer's next job will get. Ids can have gaps, because this counter doubles as a
   * version number of the job queue, and is sometimes incremented only to signal a change.
   */
  readonly nextNumber: number;
  /**
   * Whether the consumer has reached its normal limit on jobs that wait in memory for delivery. The leader
   * adds jobs beyond that limit only if the nodes have spare memory.
   */
  readonly isPastWindow: boolean;
  /** The estimated memory use of the consumer's jobs, in bytes. See footprint.ts. */
  readonly memoryBytes: number;
  /**
   * Yields the unfinished jobs that have failed, in order of job number. It scans the whole table, and log
   * entries may be applied during the iteration.
   */
  failing(): Iterable<ConsumerJob>;
  /**
   * Returns the stream position of the oldest message in a topic that an MQTT bridge still has to forward, or
   * `Infinity` if there is none. It includes messages that were skipped because the topic's job queue was
   * full.
   */
  oldestOf(topicId: number): number;
  /**
   * Returns whether an MQTT bridge is forwarding a message ahead of its turn, while the previous message of
   * the same topic still waits to be sent. Retries of failed messages do not count. It scans the bridge's
   * whole queue.
   */
  hasJobOutOfTurn(): boolean;
  /**
   * The stream position up to which all of the consumer's dead letters have been queued for redelivery or
   * discarded.
   */
  readonly lettersAfter: number;
  /**
   * Returns whether the dead letter at this stream position is still unhandled: nobody has discarded it or
   * asked for its redelivery.
   */
  isDead(position: number): boolean;
  /** Returns whether the dead letter at this stream position was redriven, and has no job yet. */
  awaitsRedrive(position: number): boolean;

  /** Whether a filter matches the topic, and the consumer's user may read it. */
  reads(topic: string): boolean;
  /** Whether a message of the topic gets a job or a bookmark when the consumer's cursor passes it. */
  queues(topic: string): boolean;
  /** Whether a filter matches the topic, but its messages wait because the user or the workers may not read it. */
  awaitsPermission(topic: string): boolean;
  /** Whether the consumer's user has the `publisher` permission for the topic. */
  maySeePublisher(topic: string): boolean;
  waitingPulls(nowMs: number): number;
}

export function deadTopicOf(consumer: string): string {
  return DEAD_PREFIX + consumer;
}

/**
 * Returns whether a consumer's destination is an MQTT bridge. The format is defined in
 * src/services/consumers/bridge/bridge-settings.ts.
 */
export function isBridgeDestination(destination: string): boolean {
  return destination.startsWith('{"bridge":');
}

export const DEFAULT_RETRIES: Pick<ConsumerSettings, "maxAttempts" | "backoffMs"> = {
  maxAttempts: 5,
  backoffMs: [1_000, 5_000, 30_000, 120_000],
};

/**
 * Returns the retry delay after a failed attempt. The last configured delay applies to all later attempts.
 */
export function backoffMs(settings: ConsumerSettings, attempt: number): number {
  return settings.backoffMs[attempt - 1] ?? settings.backoffMs.at(-1) ?? 0;
}

/**
 * Returns whether an operator configured the retries explicitly. Settings from before cluster version 7 have
 * no flag for this, so they are compared with the defaults.
 */
export function hasOwnRetries(settings: ConsumerSettings): boolean {
  return (
    settings.hasOwnRetries === true ||
    settings.maxAttempts !== DEFAULT_RETRIES.maxAttempts ||
    settings.backoffMs.join() !== DEFAULT_RETRIES.backoffMs.join()
  );
}

/**
 * An MQTT bridge's publisher id is this constant plus its consumer id. MQTT clients use their session id as
 * their publisher id. Session ids are always below this constant, so they cannot collide with a bridge's id.
 */
export const BRIDGE_PUBLISHERS = SESSION_PUBLISHERS_MAX;

/**
 * Returns the `sessionNumber` that marks messages received through a bridge, so that the bridge does not send
 * them back.
 */
export function sessionNumberOf({ number }: Pick<Consumer, "number">): number {
  return BRIDGE_PUBLISHERS + number;
}

/**
 * Returns how far an MQTT bridge has got: the stream position of the oldest message that it is sending or has
 * yet to read. If there is none, it returns `head + 1`, the position of the next message to be published.
 * Messages that wait behind a failed one are not considered; `oldestOf` finds those.
 */
export function unsentFrom({ open, backlog }: Consumer, head: number): number {
  let from = (backlog?.after ?? head) + 1;
  for (const { position } of open) from = Math.min(from, position);
  return from;
}

export function describeRejectedMessage(topic: string, problem: string): string {
  return `a message that came in on ${JSON.stringify(topic.slice(0, 200))} was not stored: ${problem}`;
}

/**
 * Returns the permissions of a consumer that runs as `user`. A consumer presents no token or certificate, so
 * it lacks the groups that the user gets only from those.
 */
export function permissionsOfUser(access: AccessRules, user: string): Permissions {
  const by = access.user(user)?.password ? "password" : "certificate";
  return access.permissionsOf({ by, user, groups: [], issuer: "", revision: 0, expiresAtMs: 0 }, "");
}

/**
 * Returns whether a client may pull and acknowledge a consumer's jobs. These clients may:
 *
 * - Administrators, and the user that the consumer runs as.
 * - Those listed in `settings.workers`.
 * - Before cluster version 12 and without that list, clients that may read all of the consumer's topic filters.
 *   If the consumer runs as a user, public read permissions do not count.
 *
 * A client may not if its deny rules cover all of the filters. Before cluster version 12, an overlap is enough,
 * because any job could be handed to it.
 */
export function mayPull(
  { access, clusterVersion }: { readonly access: AccessRules; readonly clusterVersion: number },
  identity: Identity,
  settings: ConsumerSettings,
): boolean {
  const { user, filters, workers } = settings;
  if (!access.admits(identity)) return false;
  const own = access.permissionsOf(identity, "");
  const isDenied =
    clusterVersion < STORED_GROUPS_SINCE
      ? filters.some((filter) => own.denialOf("read", filter) !== undefined)
      : filters.length > 0 && filters.every((filter) => own.hides(filter));
  if (isDenied) return false;
  if (user !== "" && identity.user === user) return true;
  if (workers !== undefined || clusterVersion >= SAFE_ACCESS_SINCE)
    return access.subjectsOf(identity).some((subject) => subject === ADMINS || workers?.includes(subject));
  const permissions = user === "" ? own : access.privatePermissionsOf(identity);
  return filters.length > 0 && permissions.mayReadAll(filters, own.denied.read);
}

/**
 * Returns whether a client may pull a consumer's jobs before cluster version 7. It must be the consumer's own
 * user, or have permission to read all of the consumer's topic filters. Unlike in `mayPull`, a permission
 * that is granted to everyone is enough.
 */
export function mayPullByAnyGrant(
  access: AccessRules,
  identity: Identity,
  { user, filters }: ConsumerSettings,
): boolean {
  if (!access.admits(identity)) return false;
  if (user !== "" && identity.user === user) return true;
  return filters.length > 0 && access.permissionsOf(identity, "").mayReadAll(filters);
}

/** Validates a consumer name. Returns an error message, or `null` if the name is valid. */
export function problemOfName(name: string): string | null {
  return isConsumerName(name)
    ? null
    : "a consumer's name has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or a digit";
}

/** Validates a consumer's topic filter. Returns an error message, or `null` if the filter is valid. */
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

/**
 * Validates consumer settings in the state machine, and returns an error message or `null`. Protocol servers
 * validate earlier, using the field names that their users know.
 */
export function problemOfSettings(settings: ConsumerSettings): string | null {
  const { filters, maxOpen, ackWaitMs, maxAttempts, backoffMs, destination } = settings;
  // Allow an empty filter list if there is a destination, because an inbound-only bridge has no filters.
  if ((filters.length === 0 && destination === "") || filters.length > limits.consumerFiltersMax)
    return `a consumer has 1 to ${limits.consumerFiltersMax} filters`;
  if ((settings.workers?.length ?? 0) > limits.consumerWorkersMax)
    return `a consumer names at most ${limits.consumerWorkersMax} workers`;
  if (maxOpen < 1 || maxOpen > limits.consumerOpenMax) return `maxOpen is 1 to ${limits.consumerOpenMax}`;
  if (maxAttempts < 1 || ackWaitMs < 1) return "maxAttempts and ackWaitSeconds must be above 0";
  if (settings.giveUpMs === 0) return "giveUpSeconds must be above 0";
  if (Math.max(ackWaitMs, ...backoffMs.slice(0, limits.consumerBackoffsMax)) > limits.consumerWaitMsMax)
    return `ackWaitSeconds and backoffSeconds are at most ${limits.consumerWaitMsMax / 1000} seconds`;
  if (backoffMs.length > limits.consumerBackoffsMax)
    return `backoffSeconds has at most ${limits.consumerBackoffsMax} entries`;
  return filters.map(problemOfFilter).find((problem) => problem !== null) ?? null;
}

export interface ConsumersView {
  readonly size: number;
  byName(name: string): Consumer | undefined;
  byNumber(number: number): Consumer | undefined;
  /** Returns all consumers, oldest first. */
  all(): Iterable<Consumer>;
  /** Returns up to `limit` consumers with a number above `after`, oldest first. */
  page(after: number, limit: number): readonly Consumer[];
  /** Returns whether a consumer's full backlog refuses publishes, instead of losing messages. */
  isLossless(consumer: Consumer): boolean;
  /** Returns the filters and start positions of the messages that retention must keep for consumers. */
  cursors(): Iterable<BacklogCursor>;
}
