/** Applies the commands that manage consumers and their jobs. */

import { ERROR_CODES } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { CommandActor } from "../../access/commands.ts";
import {
  BASE_FORMAT_VERSION,
  LATER_JOBS_SINCE,
  SKIP_COUNTS_SINCE,
  TRACKED_FILTERS_SINCE,
} from "../../cluster-version.ts";
import type { Marks } from "../../command.ts";
import { publishLetter } from "../../dead-letters/rules/publish-letter.ts";
import { redriveLetters } from "../../dead-letters/steering.ts";
import { dropAt, gapBetween } from "../../drops.ts";
import {
  type CommandResult,
  DONE,
  type EffectList,
  INVALID_PAYLOAD,
  isSameOwner,
  ownerOf,
  type SessionOwner,
  UPGRADE_PENDING,
} from "../../effects.ts";
import type { CommandRules } from "../../feature.ts";
import { BROKER_PUBLISHER, bridgePublisher } from "../../publisher.ts";
import { isPermitted } from "../../refusals/permitted.ts";
import { isLasting, keepRefused } from "../../refusals/rules/keep-refused.ts";
import { FULL_BACKLOGS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import { applyPublish, type Publishing } from "../../topics/rules/publish.ts";
import { applyDelete } from "../../topics/rules/topic-commands.ts";
import type {
  AckCommand,
  BuryCommand,
  ClaimPushCommand,
  ConsumerCommand,
  FillCommand,
  FillLanesCommand,
  JobAcknowledgement,
  MarkBacklogCommand,
  OfConsumer,
  PullCommand,
  PutConsumerCommand,
  ReceiveCommand,
  ReportPushCommand,
} from "../commands.ts";
import { NO_FILTERS } from "../consumer-permissions.ts";
import type { ConsumerState } from "../consumer-state.ts";
import {
  describeRejectedMessage,
  problemOfName,
  problemOfSettings,
  sessionNumberOf,
} from "../consumer-view.ts";
import { acknowledge, finish, tryNow } from "../job-outcomes.ts";
import { leaseJobs } from "../leasing.ts";
import { followUser, notePull, reviewJobs } from "../withholding.ts";
import { newlyCoveredAlarms, queueAlarms } from "./raised-alarms.ts";
import { deniedTo } from "./workers.ts";

const NOT_FOUND: CommandResult = Object.freeze({ kind: "failed", code: "consumer_not_found" });
const CHANGED: CommandResult = Object.freeze({ kind: "failed", code: "consumer_changed" });
const PUSHED: CommandResult = Object.freeze({ kind: "failed", code: "consumer_pushed" });
const NOT_RETAINED =
  "a message that came in was stored without its retain flag, because retained messages are at their limit: clear some";

interface OfActor {
  readonly actor?: CommandActor;
}

/**
 * The definition of a command that acts on an existing consumer. `origin` is the process that submitted the
 * command.
 */
interface ConsumerRules<Kind extends OfConsumer> extends Omit<CommandRules<Kind>, "apply"> {
  readonly apply: (
    state: State,
    consumer: ConsumerState,
    command: Kind & OfActor,
    origin: SessionOwner,
    effects: EffectList,
  ) => CommandResult;
}

/**
 * Wraps a command's `apply` function so that it is passed the consumer that the command names.
 *
 * Afterwards, the wrapper completes a postponed deletion of the consumer's dead-letter topic. That topic
 * cannot be deleted while its messages are being redelivered, and the command may have finished the last one.
 */
export function withConsumer<Kind extends Extract<ConsumerCommand, OfConsumer>>(
  rules: ConsumerRules<Kind>,
): CommandRules<Kind> {
  return {
    ...rules,
    apply(state, command, effects, envelope) {
      const consumer = state.consumers.byNumber(command.consumer);
      if (consumer === undefined) return NOT_FOUND;
      state.consumers.touch(consumer);
      const result = rules.apply(state, consumer, command, ownerOf(envelope), effects);
      if (consumer.letters.isDoomed && (!consumer.needsLetters || command.kind === "delete-consumer")) {
        consumer.letters.isDoomed = false;
        applyDelete(state, { kind: "delete-topic", topic: consumer.deadTopic }, effects);
      }
      return result;
    },
  };
}

export function sinceOfPut({ settings, skipped }: PutConsumerCommand): number {
  if (skipped !== undefined) return SKIP_COUNTS_SINCE;
  return settings.dropsWhenFull ? FULL_BACKLOGS_SINCE : BASE_FORMAT_VERSION;
}

export function applyPut(state: State, command: PutConsumerCommand): CommandResult {
  if (command.settings.dropsWhenFull && state.clusterVersion < FULL_BACKLOGS_SINCE) return UPGRADE_PENDING;
  if (command.skipped !== undefined && state.clusterVersion < SKIP_COUNTS_SINCE) return UPGRADE_PENDING;
  const { name, settings, revision, seek, isPaused, redrives } = command;
  const { consumers, head } = state;
  const detail = problemOfName(name) ?? problemOfSettings(settings);
  if (detail !== null) return { kind: "failed", code: "invalid_request", detail };
  let consumer = consumers.byName(name);
  if ((consumer?.revision ?? 0) !== revision) return CHANGED;
  const alarms = newlyCoveredAlarms(state, consumer?.settings, settings);
  if (consumer === undefined) {
    if (consumers.size >= limits.consumersMax) return { kind: "failed", code: "too_many_consumers" };
    consumer = consumers.create({ number: state.takeSource(), name, createdAtMs: state.timeMs, settings });
    consumer.letters.advance(head);
    consumer.seek(head, head);
    consumers.add(consumer);
  }
  consumers.touch(consumer);
  if (consumer.isPushed !== (settings.destination !== "")) {
    consumer.disown();
    consumer.pulls = [];
  }
  if (settings.destination !== consumer.settings.destination) consumer.endFailing();
  if (settings.destination !== consumer.settings.destination || isPaused === true) consumer.link = null;
  // A consumer that is behind reads stored messages up to `newest`, the last one that matched its topic
  // filters. The filters may be changing now, so make it read to the end of the stream (`head`).
  if (consumer.backlog !== null) consumer.newest = head;
  const hasOtherFilters = settings.filters.join("\0") !== consumer.settings.filters.join("\0");
  const { permissions } = consumer;
  const before = permissions.ofUser;
  const hasOtherUser = settings.user !== consumer.settings.user;
  consumers.configure(consumer, settings);
  if (consumer.refreshPermissions(state.access) || hasOtherFilters) consumer.history.beginAfter(head);
  if (hasOtherFilters || consumer.isPushed) permissions.deniedToWorkers = NO_FILTERS;
  if (hasOtherUser && consumers.withholds) {
    // The new user gets what has waited. The topics of the former user need not be tracked any longer.
    followUser(consumer, before, state);
    if (!consumer.isUnauthorized) permissions.tracked = null;
  } else if (
    hasOtherFilters &&
    permissions.tracked !== null &&
    state.clusterVersion >= TRACKED_FILTERS_SINCE
  ) {
    // What the user was granted while it could read none of the former filters is not tracked yet.
    followUser(consumer, before, state);
  }
  consumer.revision = state.takeSource();
  if (seek !== null) consumer.seek(Math.min(seek, head), head);
  consumer.counts.skipped += command.skipped ?? 0;
  queueAlarms(consumer, alarms);
  // A consumer that now drops, or that has moved, accepts publishes at once. The leader checks it again.
  if (consumer.isFull) consumers.setFull(consumer, seek === null);
  reviewJobs(consumer);
  if (isPaused !== null) consumer.isPaused = isPaused;
  if (redrives) redriveLetters(consumer, head);
  tryNow(consumer, state.timeMs);
  return DONE;
}

export function applyDeleteConsumer({ consumers }: State, consumer: ConsumerState): CommandResult {
  consumers.delete(consumer);
  return DONE;
}

export function sinceOfMark({ lost }: MarkBacklogCommand): number {
  return lost === undefined ? FULL_BACKLOGS_SINCE : LATER_JOBS_SINCE;
}

export function applyMarkBacklog(
  { clusterVersion, consumers, head, timeMs }: State,
  consumer: ConsumerState,
  command: MarkBacklogCommand,
): CommandResult {
  if (clusterVersion < sinceOfMark(command)) return UPGRADE_PENDING;
  const { isFull, lost } = command;
  consumers.setFull(consumer, isFull);
  if (consumer.isFull && clusterVersion >= LATER_JOBS_SINCE)
    consumer.kept ??= { jobsThrough: head, lettersThrough: head };
  consumer.counts.lost += lost ?? 0;
  if (lost !== undefined) consumer.noteLoss(timeMs);
  return DONE;
}

export function applyPull(
  state: State,
  consumer: ConsumerState,
  { pull, max, waitMs, actor }: PullCommand & OfActor,
  owner: SessionOwner,
): CommandResult {
  if (max === 0) {
    consumer.pulls = consumer.pulls.filter((it) => it.pull !== pull || !isSameOwner(it.owner, owner));
    return DONE;
  }
  if (consumer.isPushed) return PUSHED;
  const { timeMs } = state;
  const denied = deniedTo(state, consumer, actor);
  notePull(consumer, denied, timeMs);
  const leases = leaseJobs(consumer, max, timeMs, denied);
  if (leases.length > 0 || waitMs === 0) return { kind: "leased", leases };
  if (consumer.pulls.length >= limits.waitingPullsMax)
    consumer.pulls = consumer.pulls.filter(({ untilMs }) => untilMs > timeMs);
  if (consumer.pulls.length >= limits.waitingPullsMax) {
    const detail = `${limits.waitingPullsMax} pulls wait at this consumer already: use fewer workers, or pull without waiting`;
    return { kind: "failed", code: "overloaded", detail };
  }
  consumer.pulls.push({
    owner,
    pull,
    max,
    untilMs: timeMs + state.stretched(Math.min(waitMs, limits.pullWaitMsMax)),
    denied,
  });
  return { kind: "leased", leases };
}

export function applyAck(
  state: State,
  consumer: ConsumerState,
  { acks, actor }: AckCommand & OfActor,
  origin: SessionOwner,
): CommandResult {
  const isFenced = consumer.isPushed && !isSameOwner(consumer.owner, origin);
  const stale: number[] = [];
  const denied = deniedTo(state, consumer, actor);
  acks.forEach((ack, index) => {
    const isDenied = denied.length > 0 && takeBack(consumer, ack, denied);
    if (isFenced || isDenied || !acknowledge(consumer, ack, state.timeMs)) stale.push(index);
  });
  return { kind: "acked", stale };
}

/**
 * Returns whether an acknowledgement may be for one of the topics that are `denied` to its worker. If the worker
 * leased the job before the deny rule, the job returns to the queue without using up an attempt.
 */
function takeBack(consumer: ConsumerState, ack: JobAcknowledgement, denied: readonly string[]): boolean {
  const job = consumer.table.get(ack.job);
  // A late acknowledgement could discard a dead letter, whose topic the state machine does not know.
  if (job === undefined) return true;
  if (!consumer.isDenied(job, denied)) return false;
  if (job.state === "leased" && job.lease === ack.lease && !consumer.isPushed) consumer.release(job);
  return true;
}

/**
 * Adds jobs to a consumer for stored messages that the leader has read. The command is rejected if the
 * consumer's settings or read position have changed since, so a repeated command adds no job twice.
 */
export function applyFill(
  { head, timeMs, topics }: State,
  consumer: ConsumerState,
  command: FillCommand,
): CommandResult {
  const { revision, isRedrive, after, through } = command;
  const range = isRedrive ? consumer.redrive : consumer.backlog;
  if (revision !== consumer.revision || range?.after !== after || consumer.capacity === 0) return CHANGED;
  if (through <= after || through > head || (command.asOf ?? consumer.nextNumber) !== consumer.nextNumber)
    return CHANGED;
  // Skip the jobs of topics that were deleted after the leader read them.
  consumer.fill({ ...command, jobs: command.jobs.filter(({ topicId }) => topics.byId(topicId)) }, timeMs);
  return DONE;
}

/**
 * Adds jobs for topics that a consumer had stopped reading because too many of their jobs were queued. The
 * command is safe to repeat. It refers to each topic's saved read position by an id that is valid only once,
 * so a second copy adds no jobs.
 */
export function applyFillLanes(
  { timeMs, topics }: State,
  consumer: ConsumerState,
  command: FillLanesCommand,
): CommandResult {
  if (command.revision !== consumer.revision || consumer.isUnauthorized) return CHANGED;
  for (const lane of command.lanes) {
    const bookmark = consumer.table.get(lane.bookmark);
    if (bookmark?.state !== "bookmark" || lane.through < bookmark.position || lane.through > consumer.cursor)
      continue;
    if (bookmark.isWithheld) continue;
    if (command.hasLoss) consumer.history.noteDrop(gapBetween(bookmark.position - 1, lane.through, timeMs));
    consumer.fillLane(bookmark, lane, topics.byId(bookmark.topicId)?.newestPosition ?? 0);
  }
  if (command.hasLoss) consumer.noteLoss(timeMs);
  return DONE;
}

/**
 * Publishes a failed job's dead letter and removes the job in one step, so that each failed job has exactly
 * one dead letter.
 */
export function applyBury(
  state: State,
  consumer: ConsumerState,
  { job: number, letter }: BuryCommand,
  _: SessionOwner,
  effects: EffectList,
): CommandResult {
  const job = consumer.table.get(number);
  if (job?.state !== "dying") return DONE;
  if (letter === null) {
    finish(consumer, job, "lost", state.timeMs);
    return DONE;
  }
  const after = state.topics.byName(consumer.deadTopic)?.newestPosition ?? 0;
  const result = publishLetter(state, consumer.deadTopic, letter, effects);
  if (result.kind !== "published") return result;
  consumer.table.remove(job);
  if (!job.isRedriven)
    consumer.history.noteDrop({
      ...dropAt(job.position, "dead_letter", true, state.timeMs),
      letter: result.firstPosition,
    });
  const { kept } = consumer;
  if (kept !== null && job.position <= (job.isRedriven ? kept.lettersThrough : kept.jobsThrough))
    consumer.kept = { ...kept, lettersThrough: result.firstPosition };
  consumer.letters.isDoomed = false;
  if (job.isAlone)
    consumer.letters.expectLate(number, { lease: job.lease, after, through: result.firstPosition });
  consumer.counts.buried += 1;
  consumer.counts.dead += 1;
  return DONE;
}

/**
 * Stores a message that a bridge received. A message that can never be stored is counted as refused but
 * returns success, so that it does not block later messages. From cluster version 13, it becomes a dead letter.
 */
export function applyReceive(
  state: State,
  consumer: ConsumerState,
  command: ReceiveCommand & Marks,
  origin: SessionOwner,
  effects: EffectList,
): CommandResult {
  // Accept a bridge's incoming message only from the process that now runs the bridge. A late message from a
  // former leader would be stored after newer messages that its successor received.
  if (!isSameOwner(consumer.owner, origin)) return CHANGED;
  const refuse = (problem: string): CommandResult => {
    consumer.counts.refused += 1;
    consumer.note(describeRejectedMessage(command.topic, problem).toWellFormed(), state.timeMs);
    return DONE;
  };
  // Reject the remote broker's message if this MQTT bridge has lost its permissions.
  //
  // There is deliberately no such check for a paused bridge. A brief pause could reject message 1 but accept
  // message 2, and the resent message 1 would then be stored out of order.
  if (consumer.isUnauthorized) return CHANGED;
  const { topic, cannotBeTold } = command;
  const mayWrite = cannotBeTold ? isPermitted(consumer.permissions.ofUser, topic) : consumer.mayWrite(topic);
  if (!mayWrite) return refuse("the bridge's user may not write it; grant the right");
  if (command.violation !== undefined) {
    refuse(command.violation.reason);
    return INVALID_PAYLOAD;
  }
  let result = applyPublish(state, bridgePublishOf(command, consumer.name), effects);
  if (result.kind === "failed" && result.code === "retained_full") {
    consumer.note(NOT_RETAINED, state.timeMs);
    result = applyPublish(
      state,
      bridgePublishOf({ ...command, message: { ...command.message, retain: false } }, consumer.name),
      effects,
    );
  }
  if (result.kind !== "failed") consumer.counts.received += 1;
  else if (command.cannotBeTold && isLasting(result)) {
    refuse(result.detail ?? ERROR_CODES[result.code]);
    return keepRefused(state, bridgePublishOf(command, consumer.name), result, effects);
  } else if (result.code === "invalid_topic") return refuse("that is no topic's name");
  else if (result.code === "topic_not_found")
    return refuse("there is no such topic; create it, or turn on --auto-create");
  return result;
}

export function bridgePublishOf(command: ReceiveCommand & Marks, bridgeName: string): Publishing {
  const { consumer, topic, message, autoCreate, isStateReport, cannotBeTold } = command;
  const sessionNumber = sessionNumberOf({ number: consumer });
  return {
    kind: "publish",
    topic,
    messages: [message],
    autoCreate,
    idempotency: null,
    sessionNumber,
    receipt: null,
    cannotBeTold,
    publisher: isStateReport ? BROKER_PUBLISHER : bridgePublisher(bridgeName),
  };
}

export function applyClaim(
  _state: State,
  consumer: ConsumerState,
  _command: ClaimPushCommand,
  origin: SessionOwner,
): CommandResult {
  if (!consumer.isPushed) return CHANGED;
  consumer.disown();
  consumer.owner = origin;
  return DONE;
}

export function applyReport(
  { timeMs }: State,
  consumer: ConsumerState,
  command: ReportPushCommand,
  origin: SessionOwner,
): CommandResult {
  if (!isSameOwner(consumer.owner, origin)) return CHANGED;
  const { endpoint, reason, revision } = command;
  if (endpoint === "refused") consumer.counts.refused += 1;
  // Ignore an endpoint status that was reported before the consumer's settings last changed. The consumer may
  // push to a different endpoint now.
  else if (revision !== consumer.revision) return CHANGED;
  if (endpoint !== "up" && endpoint !== "linked") consumer.note(reason, timeMs);
  if (endpoint === "refused" || endpoint === "note") return DONE;
  // Reset the timer for giving up on a failing message, because an unreachable endpoint is not the message's
  // fault. Do not reset it for an MQTT bridge that has just lost its connection (`link`), since the message
  // may have caused that disconnect.
  if (endpoint === "down" && consumer.link === null) consumer.failingSinceMs = 0;
  const isLinked = endpoint === "linked" && reason !== "" && !consumer.isUnauthorized;
  consumer.link = isLinked ? { sinceMs: timeMs, protocol: reason } : null;
  if (endpoint === "gone") consumer.isPaused = true;
  consumer.downSinceMs = endpoint === "down" ? consumer.downSinceMs || timeMs : 0;
  return DONE;
}
