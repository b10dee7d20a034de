/** Handles what becomes of the messages that a shared subscription has assigned: responses and disconnects. */
import type { Drop } from "../drops.ts";
import type { EffectList } from "../effects.ts";
import type { SessionProgress } from "../sessions/commands.ts";
import { give } from "./dispatcher.ts";
import { siblingsOf } from "./group-members.ts";
import { trialPassed } from "./retries.ts";
import type { SharedGroup } from "./shared-group.ts";
import type { SharedMember } from "./shared-member.ts";
import { type HeldItem, keyedWaiting } from "./shared-records.ts";
import { STRIKES_MAX } from "./suspects.ts";

const CRASHES = `workers disconnected ${STRIKES_MAX} times while it was their only unacknowledged message, and other messages succeeded in between`;
const SESSION_ENDED = "its worker's session ended, and at QoS 2 it may not go to another worker";

/** Applies the responses that a member's node reports. Those for messages that it does not have are ignored. */
export function applyResponses(group: SharedGroup, member: SharedMember, entry: SessionProgress): void {
  const { members, outcomes } = group;
  const failed =
    entry.drops === undefined && entry.setAside === undefined
      ? undefined
      : noteFailures(group, member, entry);
  let isNews = false;
  let hadSuspect = false;
  for (const position of entry.received) isNews = member.receive(position) || isNews;
  let hasAcknowledged = isNews;
  for (const position of entry.done) {
    const item = member.itemAt(position);
    if (item === undefined) continue;
    hadSuspect ||= outcomes.suspects.isHeldBack(position);
    finish(group, member, item, item.qos > 0 && failed?.has(position) !== true);
    hasAcknowledged ||= item.qos > 0;
    isNews = true;
  }
  if (!isNews) return;
  // A worker that hangs may still read its socket, so sending it a QoS 0 message excuses no missing acknowledgement.
  if (hasAcknowledged || [...member.items()].every(({ qos }) => qos === 0)) members.restartTimeout(member);
  if (hadSuspect) trialPassed(group, member);
  if (group.tally.trials > 0) members.wakeSiblings(member);
  members.touch(member);
  members.updateTurn(member);
  members.removeIfDone(member);
}

/** Records the messages that a member refused or that its node could not send, and returns their positions. */
function noteFailures(
  { outcomes }: SharedGroup,
  member: SharedMember,
  { drops = [], setAside = [] }: SessionProgress,
): ReadonlySet<number> {
  const failed = new Set<number>();
  for (const { position, reason } of setAside) {
    const item = member.itemAt(position);
    // A message with a PUBREC was set aside by an earlier copy of this report.
    if (item?.received !== false) continue;
    outcomes.setAside(item, reason);
    failed.add(position);
  }
  // A message that was taken back from the member meanwhile is not lost, and is left out.
  for (const drop of drops)
    if (!drop.isCertain || member.holds(drop.through)) outcomes.history.noteDrop(drop);
  // An entry may be merged from several, or be reported again, so count only what the member still has.
  const held = [...member.items()];
  for (const drop of drops) {
    const covered = held.filter(({ position }) => drop.after < position && position <= drop.through);
    const redriven = covered.filter(({ position }) => outcomes.isRedriven(position));
    // A redrive must not discard a dead letter.
    if (drop.messages === 1) for (const item of redriven) outcomes.setAside(item, notRedriven(drop));
    outcomes.count("undeliverable", Math.min(drop.messages, covered.length - redriven.length));
    for (const { position } of covered) failed.add(position);
  }
  return failed;
}

function notRedriven({ reason }: Drop): string {
  return `not redriven, because ${reason === "expired" ? "it has expired or was erased" : "it could not be read"}`;
}

/** Takes a message from a member for good. */
function finish(
  { queue, outcomes }: SharedGroup,
  member: SharedMember,
  item: HeldItem,
  isSuccess: boolean,
): void {
  member.drop(item.position);
  queue.countHeld(member, item, -1);
  outcomes.finished(item.position, isSuccess);
}

/**
 * Takes a message from a member that is not connected. At QoS 2, the client may hold the packet identifier, so
 * the delivery goes on with PUBREL. The caller must mark the session's progress as changed.
 */
export function withdraw(group: SharedGroup, member: SharedMember, item: HeldItem): void {
  const { session, source } = member;
  const { position } = item;
  group.members.touch(member);
  if (item.qos < 2) {
    finish(group, member, item, false);
    group.members.updateTurn(member);
    group.members.removeIfDone(member);
    return;
  }
  member.receive(position);
  group.outcomes.suspects.finished(position, false);
  const exchanges = session.inflight?.filter((it) => it.source === source);
  if (exchanges === undefined) return;
  session.setInflight(
    source,
    exchanges.map((it) => (it.position === position ? { ...it, received: true } : it)),
  );
}

/** Returns whether a member's session has exactly one message in flight, in all its shared subscriptions. */
export function hasOneInFlight(member: SharedMember): boolean {
  return (
    member.count === 1 &&
    siblingsOf(member).every(({ source, count }) => count === 0 || source === member.source)
  );
}

/**
 * Counts a disconnect that the client may have caused against its unacknowledged messages, or against `only` those
 * at the given positions. See suspects.ts.
 */
export function blame(
  group: SharedGroup,
  member: SharedMember,
  isAlone: boolean,
  only?: ReadonlySet<number>,
): void {
  const { outcomes, members, tally } = group;
  const { suspects } = outcomes;
  let hasSuspect = false;
  for (const item of [...member.items()]) {
    if (item.received || item.qos === 0) continue;
    hasSuspect ||= suspects.isHeldBack(item.position);
    if (only?.has(item.position) === false) continue;
    const suspect = suspects.blame(member, item.position, item.topicId, tally.nowMs());
    if (isAlone) suspects.strike(suspect, members.all());
    hasSuspect ||= suspects.isHeldBack(item.position);
    if (suspect.strikes < STRIKES_MAX) continue;
    outcomes.setAside(item, CRASHES, suspect.disconnects);
    withdraw(group, member, item);
  }
  // Return the messages at once, or a connection that takes the session over would get them all again.
  if (hasSuspect) requeueAll(group, member);
}

/** Call this when a member resumes its session. Messages that it may no longer read must wait in the queue. */
export function requeueUnreadable(group: SharedGroup, member: SharedMember): void {
  const { isBarred, restriction } = member;
  if (!isBarred && restriction === null) return;
  const mayRead = (item: HeldItem): boolean =>
    restriction?.mayRead(group.outcomes.topicOf(item) ?? "") === true;
  if ([...member.items()].some((item) => !item.received && !mayRead(item))) requeueAll(group, member);
}

/**
 * Returns a member's messages to the queue, while no connection of it is sending them. Those at QoS 2 stay
 * reserved for the member (MQTT-4.8.2-4), and its session's in-flight table keeps their packet identifiers.
 */
function requeueAll(group: SharedGroup, member: SharedMember): void {
  if (!member.isSubscribed || member.session.inflight === null) {
    releaseAll(group, member, true);
    return;
  }
  const { suspects, history } = group.outcomes;
  const items = member.takeUnreceived();
  for (const { position, topicId, qos } of items) {
    history.noteReturned(position);
    if (qos === 2) suspects.reserve(member, position, topicId);
  }
  putBack(group, member, items, () => true);
}

/**
 * Assigns a member the queued messages that are reserved for it, or only the one at `position`. Call it before
 * the member leaves, so that they end like its other QoS 2 messages.
 */
export function giveReserved(
  group: SharedGroup,
  member: SharedMember,
  head: number,
  effects: EffectList,
  position?: number,
): void {
  const { suspects } = group.outcomes;
  if (suspects.size === 0) return;
  const isWanted = (at: number): boolean =>
    suspects.sessionOf(at) === member.session.number && at === (position ?? at);
  for (const item of group.queue.removeAll((it) => isWanted(it.position)))
    give(group, member, item, head, true, effects);
}

/** Drops a disconnected member's QoS 0 messages, which may have been sent and must not be sent twice. */
export function dropQos0(group: SharedGroup, member: SharedMember): void {
  for (const item of [...member.items()]) {
    if (item.qos > 0) continue;
    abandon(group, item);
    withdraw(group, member, item);
  }
}

function abandon({ outcomes }: SharedGroup, item: HeldItem): void {
  if (outcomes.isRedriven(item.position)) outcomes.setAside(item, "its worker left during the redrive");
  else outcomes.drop(item.position, "workerLeft", "session_ended", false);
}

/**
 * Returns a member's unacknowledged QoS 1 messages to the queue, so that others can receive them. Does nothing
 * if the group has ended. QoS 2 messages must not go to another subscriber (MQTT-4.8.2-4), so they stay.
 * `willSend` is false if the member will never be sent those.
 */
export function releaseAll(group: SharedGroup, member: SharedMember, willSend: boolean): void {
  if (!group.isCollecting) return;
  const items = member.takeReturnable(willSend);
  for (const { position } of items) group.outcomes.history.noteReturned(position);
  putBack(group, member, items, () => true);
}

/**
 * Queues the messages again that were assigned to a member but never sent, even at QoS 2. `begun` lists the
 * stream positions of those that were sent. Does nothing if the group has ended.
 */
export function takeBackUnsent(group: SharedGroup, member: SharedMember, begun: readonly number[]): void {
  if (!group.isCollecting) return;
  putBack(group, member, member.takeUnsent(begun, group.tally.isStored()), ({ again }) => again);
  group.members.updateTurn(member);
}

function putBack(
  group: SharedGroup,
  member: SharedMember,
  items: readonly HeldItem[],
  mayBeSent: (item: HeldItem) => boolean,
): void {
  if (items.length === 0) return;
  const { members, queue, outcomes, stored } = group;
  for (const item of items) {
    const { position, topicId, messageQos: qos, keyHash } = item;
    const holder = mayBeSent(item) ? member.session.number : 0;
    // After a seek, the message may be read from disk again, in its place among the others.
    const isOnDisk =
      stored.has(item) && !outcomes.isRedriven(position) && outcomes.suspects.sessionOf(position) === 0;
    if (!isOnDisk) queue.add(keyedWaiting({ position, topicId, qos, holder }, keyHash));
    queue.countHeld(member, item, -1);
    if (isOnDisk) outcomes.finished(position, false);
    else outcomes.suspects.returned(position);
  }
  members.touch(member);
  members.removeIfDone(member);
  if (group.tally.trials > 0) members.wakeSiblings(member);
}

/**
 * Removes a member whose session has ended. Its QoS 2 messages must not go to another member (MQTT-4.8.2-5),
 * so they become dead letters. If the group ends too, and below cluster version 12, they are dropped.
 */
export function endMember(group: SharedGroup, member: SharedMember): void {
  const { members, outcomes, tally } = group;
  members.setTerms(member, false, 0);
  releaseAll(group, member, false);
  const makesLetters = tally.isStored() && group.isCollecting;
  for (const item of [...member.items()]) {
    if (!item.received && makesLetters) outcomes.setAside(item, SESSION_ENDED);
    else if (!item.received) abandon(group, item);
    if (!makesLetters) tally.ended += 1;
    finish(group, member, item, false);
  }
  members.remove(member);
}
