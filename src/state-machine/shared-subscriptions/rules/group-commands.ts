/** Applies the commands with which operators and the leader act on a shared subscription. */
import { limits } from "../../../base/limits/limits.ts";
import { groupOfDeadTopic, isShareName, isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import { SKIP_COUNTS_SINCE, WORKER_TIMEOUTS_SINCE } from "../../cluster-version.ts";
import { publishLetter } from "../../dead-letters/rules/publish-letter.ts";
import { discardLetters, JOB_NOT_FOUND, redriveLetters, settleLetter } from "../../dead-letters/steering.ts";
import { dropAt } from "../../drops.ts";
import { type CommandResult, DONE, type EffectList, UPGRADE_PENDING } from "../../effects.ts";
import { STORED_GROUPS_SINCE } from "../../replay-rules.ts";
import { displace, loseConnections } from "../../sessions/rules/session-lifecycle.ts";
import { CHANGED_PROGRESS } from "../../sessions/session-state.ts";
import type { State } from "../../state.ts";
import type {
  BuryGroupCommand,
  FillGroupCommand,
  FillLettersCommand,
  FoundLetter,
  OfGroup,
  PutGroupCommand,
  SteerGroupCommand,
} from "../commands.ts";
import { giveReserved, withdraw } from "../deliveries.ts";
import type { SharedGroup } from "../shared-group.ts";
import { keyedWaiting } from "../shared-records.ts";

const NOT_FOUND: CommandResult = Object.freeze({ kind: "failed", code: "share_not_found" });
/** The result of a read that no longer fits the group. The leader then reads again. */
const OUTDATED: CommandResult = Object.freeze({ kind: "failed", code: "consumer_changed" });
const IN_FLIGHT: CommandResult = Object.freeze({
  kind: "failed",
  code: "job_queued",
  detail:
    "the message is in flight to a connected worker, so it was not discarded; try again, or stop that worker",
});
const ENDED = invalid("the group has ended, so nothing can be redriven; start a worker, or create the group");

type Apply<Kind> = (state: State, group: SharedGroup, command: Kind, effects: EffectList) => CommandResult;

/** Wraps the function that applies a command, so that it is passed the group that the command names. */
export function withGroup<Kind extends OfGroup>(
  apply: Apply<Kind>,
): (state: State, command: Kind, effects: EffectList) => CommandResult {
  return (state, command, effects) => {
    if (state.clusterVersion < STORED_GROUPS_SINCE) return UPGRADE_PENDING;
    const group = state.shares.byNumber.get(command.group);
    if (group === undefined) return NOT_FOUND;
    const result = apply(state, group, command, effects);
    state.shares.touch(group);
    return result;
  };
}

export function sinceOfPutGroup({ timeoutMs, skipped }: PutGroupCommand): number {
  if (timeoutMs !== undefined) return WORKER_TIMEOUTS_SINCE;
  return skipped === undefined ? STORED_GROUPS_SINCE : SKIP_COUNTS_SINCE;
}

export function applyPutGroup(
  { clusterVersion, shares, head }: State,
  command: PutGroupCommand,
): CommandResult {
  if (clusterVersion < sinceOfPutGroup(command)) return UPGRADE_PENDING;
  const { share, filter, workers, seek, timeoutMs, skipped = 0 } = command;
  if (!isShareName(share) || !isTopicFilter(filter))
    return invalid("a group has a share name and a topic filter");
  if ((workers?.length ?? 0) > limits.consumerWorkersMax)
    return invalid(`a group names at most ${limits.consumerWorkersMax} workers`);
  const group = shares.keep(command);
  if (workers !== null) shares.setWorkers(group, workers);
  if (timeoutMs !== undefined) group.timeoutMs = timeoutMs;
  if (seek !== null) group.seek(Math.min(seek.after, head), seek.messages, skipped, head);
  return DONE;
}

/**
 * Runs the groups' timers, and disconnects the workers that hang. That counts against their messages like a crash,
 * or a message that makes workers hang would go round for ever.
 */
export function runGroupTimers(state: State, effects: EffectList): void {
  const hung = state.shares.runDue(state.timeMs);
  for (const session of hung) {
    state.shares.blame(session);
    displace(state, session, "ack_timeout", effects);
  }
  loseConnections(state, hung, effects);
}

export function applyDeleteGroup({ shares }: State, group: SharedGroup): CommandResult {
  shares.remove(group);
  return DONE;
}

export function applyFillGroup(_: State, { stored }: SharedGroup, command: FillGroupCommand): CommandResult {
  const { revision, topics, after, through, messages } = command;
  if (revision !== stored.revision || through <= after || (messages.at(-1)?.position ?? 0) > through)
    return OUTDATED;
  return (topics === null ? stored.fill(command) : stored.fillTopics(command, topics)) ? DONE : OUTDATED;
}

export function applyFillLetters(
  _: State,
  group: SharedGroup,
  { after, through, letters }: FillLettersCommand,
): CommandResult {
  const { dead } = group.outcomes;
  const range = dead?.letters.redrive;
  if (
    dead === null ||
    !group.isCollecting ||
    range?.after !== after ||
    through <= after ||
    through > range.through
  )
    return OUTDATED;
  for (const letter of letters)
    if (after < letter.position && letter.position <= through && !dead.letters.isSettled(letter.position))
      requeue(group, letter);
  dead.letters.advance(through);
  return DONE;
}

/** Queues a dead letter for delivery. A dead letter has QoS 1, whatever its message had. */
function requeue({ outcomes, queue }: SharedGroup, { position, topicId, topic }: FoundLetter): void {
  if (outcomes.isRedriven(position)) return;
  outcomes.dead?.redriven.set(position, topic);
  queue.add(keyedWaiting({ position, topicId, qos: 1, holder: 0 }, queue.keyHashOf(topic)));
}

/** Publishes a message's dead letter and forgets the message in one step, so that it gets exactly one. */
export function applyBuryGroup(
  state: State,
  group: SharedGroup,
  { position, letter }: BuryGroupCommand,
  effects: EffectList,
): CommandResult {
  const { outcomes } = group;
  const { dead } = outcomes;
  const dying = dead?.dying.get(position);
  if (dead === null || dying === undefined) return DONE;
  if (letter === null) outcomes.drop(position, "undeliverable", "removed", false);
  else {
    const result = publishLetter(state, group.deadTopic, letter, effects);
    if (result.kind !== "published") return result;
    const drop = { ...dropAt(position, "dead_letter", true, state.timeMs), letter: result.firstPosition };
    if (!dying.isRedriven) outcomes.history.noteDrop(drop);
    dead.counts.buried += 1;
    dead.counts.dead += 1;
  }
  dead.dying.delete(position);
  return DONE;
}

export function applySteerGroup(
  state: State,
  group: SharedGroup,
  { action, target }: SteerGroupCommand,
  effects: EffectList,
): CommandResult {
  if (typeof target === "number") return steerFailing(state, group, target, action, effects);
  const { dead } = group.outcomes;
  if (dead === null) return target === "letters" ? DONE : JOB_NOT_FOUND;
  if (action === "redrive" && !group.isCollecting) return ENDED;
  if (target === "letters") {
    if (action === "redrive") redriveLetters(dead, state.head);
    else discardLetters(dead, state.head);
    return DONE;
  }
  const result = settleLetter(dead, state.topics.byName(group.deadTopic), target);
  if (result === DONE && action === "redrive") requeue(group, target);
  return result;
}

/** Retries a message at which workers have disconnected without further delay, or discards it. */
function steerFailing(
  { sessions, head }: State,
  group: SharedGroup,
  position: number,
  action: SteerGroupCommand["action"],
  effects: EffectList,
): CommandResult {
  const { outcomes, members, queue } = group;
  const reservedFor = sessions.byNumber(outcomes.suspects.sessionOf(position));
  const holder = members.holderOf(position) ?? (reservedFor && members.of(reservedFor));
  if (!queue.backlog.has(position) && holder?.itemAt(position)?.received !== false) return JOB_NOT_FOUND;
  if (action === "redrive") {
    outcomes.suspects.hurry(position);
    return DONE;
  }
  if (holder?.session.owner) return IN_FLIGHT;
  if (!outcomes.isRedriven(position)) outcomes.drop(position, "undeliverable", "discarded", false);
  if (holder !== undefined) giveReserved(group, holder, head, effects, position);
  const held = holder?.itemAt(position);
  if (holder !== undefined && held !== undefined) {
    withdraw(group, holder, held);
    sessions.touch(holder.session, CHANGED_PROGRESS);
  } else {
    queue.removeAll((item) => item.position === position);
    outcomes.finished(position, false);
  }
  return DONE;
}

/** Discards a group's dead letters if `topic`, which a client is deleting, is where they are stored. */
export function forgetGroupLetters({ shares, head }: State, topic: string): void {
  const group = shares.byNumber.get(groupOfDeadTopic(topic) ?? 0);
  const dead = group?.outcomes.dead;
  if (group?.deadTopic !== topic || !dead) return;
  discardLetters(dead, head);
  dead.letters.advance(head);
  shares.touch(group);
}

function invalid(detail: string): CommandResult {
  return { kind: "failed", code: "invalid_request", detail };
}
