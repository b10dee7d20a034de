/** Assigns the messages of one shared subscription to its workers, by key or in turn. */
import { limits } from "../../base/limits/limits.ts";
import type { EffectList } from "../effects.ts";
import type { Audience } from "./audiences.ts";
import { type GroupMembers, siblingsOf } from "./group-members.ts";
import type { Outcomes } from "./outcomes.ts";
import type { Acceptance, SharedMember } from "./shared-member.ts";
import { type HeldItem, keyedHeld, type UnassignedMessage } from "./shared-records.ts";
import type { SharedTally } from "./shared-tally.ts";
import type { WaitingQueue } from "./waiting-queue.ts";

/**
 * Each shared subscription may always have this many unacknowledged messages, even when the limit for all of
 * them together is reached. Otherwise a few stalled subscriptions could use up that limit and block the rest.
 * It applies from cluster version 7.
 */
const HELD_ALWAYS = 16;

/** The parts of one shared subscription. */
export interface GroupParts {
  readonly number: number;
  readonly tally: SharedTally;
  readonly members: GroupMembers;
  readonly queue: WaitingQueue;
  readonly outcomes: Outcomes;
}

/** Returns whether no shared subscription of the member's session keeps it free for a suspect. */
function isOffTrial(member: SharedMember): boolean {
  return !siblingsOf(member).some(({ isOnTrial }) => isOnTrial);
}

/**
 * Gives a new message to a subscriber without queuing it. Returns false if none can take it now. `mayWait` tells
 * whether the message would then be queued.
 */
export function giveNew(
  parts: GroupParts,
  item: UnassignedMessage,
  audience: Audience,
  mayWait: boolean,
  effects: EffectList,
): boolean {
  const member = mayWait ? receiverOf(parts, item, audience) : receiverAtQos0(parts, item, audience);
  if (member !== undefined) give(parts, member, item, item.position, false, effects);
  return member !== undefined;
}

/** A QoS 0 message that cannot wait also goes to a subscriber that is at its own limit. */
function receiverAtQos0(
  { members, queue }: GroupParts,
  { keyHash = 0 }: UnassignedMessage,
  audience: Audience,
): SharedMember | undefined {
  const { order } = queue.index;
  if (order !== null) return order.currentOf(keyHash, audience);
  const mayRead = audience.id === 0 ? undefined : (member: SharedMember) => !audience.excluded.has(member);
  return members.ring.next(false, mayRead) ?? members.ring.nextBusy(mayRead);
}

/** All working members must be in the audience. */
function receiverOf(
  parts: GroupParts,
  { keyHash = 0 }: UnassignedMessage,
  audience: Audience,
): SharedMember | undefined {
  const { members, queue, tally } = parts;
  const { order } = queue.index;
  if (isHeldFull(parts)) return undefined;
  if (order === null) return members.ring.next(false, tally.trials > 0 ? isOffTrial : undefined);
  const member = order.receiverOf(keyHash, audience);
  const mayTake = member !== undefined && members.placeOf(member) === "in";
  return mayTake && (tally.trials === 0 || isOffTrial(member)) ? member : undefined;
}

/** Returns whether a member is below all limits on unacknowledged messages, and so can take a queued one. */
export function hasRoom(parts: GroupParts, member: SharedMember): boolean {
  const { members, tally } = parts;
  if (members.placeOf(member) !== "in" || isHeldFull(parts)) return false;
  return member.qos > 0 || !tally.isStored() || member.count < members.limitOf(member);
}

/**
 * Assigns the queued messages other than suspects, oldest first, until no subscriber can take more. `head` is
 * the position of the newest message in the stream, and `wants` may limit the subscribers further.
 */
export function drainQueue(parts: GroupParts, head: number, effects: EffectList, wants?: Acceptance): void {
  const { members, queue, tally } = parts;
  const { order, audiences } = queue.index;
  const mayTake: Acceptance = (member) =>
    hasRoom(parts, member) && (tally.trials === 0 || isOffTrial(member)) && wants?.(member) !== false;
  if (order !== null) {
    order.drain((member, item) => {
      const isTaken = mayTake(member);
      if (isTaken) giveQueued(parts, member, item, head, effects);
      return isTaken;
    });
    return;
  }
  // The audiences of which no member can take a message. The queue is searched past their messages.
  let full: Set<Audience> | undefined;
  for (let item = queue.backlog.first; item !== undefined; item = queue.backlog.after(item.position)) {
    const audience = queue.audienceOf(item);
    if (audience.isEmpty || full?.has(audience) === true || queue.heldBack.has(item.position)) continue;
    const accepts: Acceptance =
      audience.id === 0 ? mayTake : (it) => !audience.excluded.has(it) && mayTake(it);
    const member = members.ring.next(members.acknowledging > 0, accepts);
    if (member !== undefined) giveQueued(parts, member, item, head, effects);
    else if (audience === audiences.everyone || ![...members.working].some(mayTake)) return;
    else full = (full ?? new Set()).add(audience);
  }
}

export function giveQueued(
  parts: GroupParts,
  member: SharedMember,
  item: UnassignedMessage,
  head: number,
  effects: EffectList,
): void {
  give(parts, member, item, head, parts.tally.isStored(), effects);
  parts.queue.remove(item);
}

/**
 * Assigns a message to a subscriber. `asOf` is the newest stream position, which records when that happened.
 * With `holdsQos0`, a message that is sent at QoS 0 stays assigned until the subscriber's node has sent it.
 */
export function give(
  { number: source, members, queue, outcomes }: GroupParts,
  member: SharedMember,
  item: UnassignedMessage,
  asOf: number,
  holdsQos0: boolean,
  effects: EffectList,
): void {
  const { position, topicId, qos: messageQos } = item;
  const { session } = member;
  const again = item.holder === session.number;
  // A delivery that has begun at QoS 2 stays there, even if the member has since subscribed with another QoS.
  const isReserved = again && outcomes.suspects.sessionOf(position) !== 0;
  const qos = isReserved ? 2 : (Math.min(messageQos, member.qos) as 0 | 1 | 2);
  if (qos === 0 && messageQos !== 0) outcomes.history.noteUnconfirmed(position);
  if (qos === 0 && !holdsQos0) {
    effects.assigned(session, { source, topicId, position, asOf, received: false, again, qos });
    return;
  }
  // List the fields explicitly, because V8 uses a slow path for an object spread that is followed by more
  // fields.
  const plain: HeldItem = { source, topicId, position, asOf, received: false, again, qos, messageQos };
  const held = item.keyHash === undefined ? plain : keyedHeld(plain, item.keyHash);
  if (member.count === 0) members.restartTimeout(member);
  member.hold(held);
  queue.countHeld(member, held, 1);
  members.touch(member);
  if (member.count >= members.limitOf(member)) members.updateTurn(member);
  effects.assigned(session, held);
}

/**
 * Returns whether the limit on the unacknowledged messages of all shared subscriptions stops this one. Too many
 * unwritten dead letters stop it too, as happens on a full disk.
 */
function isHeldFull({ tally, members, outcomes }: GroupParts): boolean {
  if (outcomes.dead !== null && outcomes.dead.dying.size >= limits.sharedDyingMax) return true;
  if (tally.held < tally.heldMax) return false;
  if (!tally.isFair()) return true;
  let held = 0;
  for (const { count } of members.all()) {
    held += count;
    if (held >= HELD_ALWAYS) return true;
  }
  return false;
}
