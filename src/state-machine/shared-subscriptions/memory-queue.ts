/**
 * Limits the queues of shared subscriptions below cluster version 12, where they have no backlog on disk. A
 * full queue drops its oldest messages.
 */
import { maxMinFairCap } from "../../base/limits/limits.ts";
import type { GroupParts } from "./dispatcher.ts";
import type { UnassignedMessage } from "./shared-records.ts";

/**
 * When the queues of all shared subscriptions together reach their limit (`waitingMax`), this fraction of the
 * limit is dropped at once. Dropping one message at a time would be slow, because finding the longest queues
 * scans every shared subscription.
 */
const SHED_PART = 1 / 1_000;

/** Queues a message. If the queue is full, its oldest message is dropped to make space. */
export function queueOrDrop(group: GroupParts, item: UnassignedMessage): void {
  const { tally, queue } = group;
  const { backlog } = queue;
  if (tally.waiting >= tally.waitingMax && backlog.size < tally.backlogMax && tally.isFair())
    tally.shedLargest();
  if (backlog.size >= tally.backlogMax || tally.waiting >= tally.waitingMax) {
    if (backlog.size === 0) {
      lose(group, item);
      return;
    }
    shedTo(group, backlog.size - 1);
  }
  queue.add(item);
}

/**
 * Drops queued messages until all shared subscriptions together are below their limit, and returns those that
 * lost any. The users with the most queued messages are cut down to a common level, and users below that level
 * lose nothing. Within one user, the longest queues are cut first. The result does not depend on iteration order.
 */
export function shedLargest<Group extends GroupParts & { readonly user: string }>(
  all: Iterable<Group>,
  waitingMax: number,
): Group[] {
  const sizeOf = ({ queue }: Group): number => queue.backlog.size;
  const users = new Map<string, { size: number; readonly groups: Group[] }>();
  for (const group of all) {
    if (sizeOf(group) === 0) continue;
    const { user } = group;
    const ofUser = users.get(user) ?? { size: 0, groups: [] };
    ofUser.size += sizeOf(group);
    ofUser.groups.push(group);
    users.set(user, ofUser);
  }
  const sizes = Array.from(users.values(), ({ size }) => size);
  const userLevel = maxMinFairCap(sizes, Math.floor(waitingMax * (1 - SHED_PART)));
  const shortened: Group[] = [];
  for (const { size, groups } of users.values()) {
    if (size <= userLevel) continue;
    const level = maxMinFairCap(groups.map(sizeOf), userLevel);
    for (const group of groups.filter((it) => sizeOf(it) > level)) {
      shedTo(group, level);
      shortened.push(group);
    }
  }
  return shortened;
}

function shedTo(group: GroupParts, size: number): void {
  const { queue } = group;
  for (
    let oldest = queue.backlog.first;
    oldest !== undefined && queue.backlog.size > size;
    oldest = queue.backlog.first
  ) {
    queue.remove(oldest);
    lose(group, oldest);
  }
}

function lose({ tally, outcomes }: GroupParts, { position }: UnassignedMessage): void {
  tally.lost += 1;
  outcomes.drop(position, "backlogFull", "backlog_full", true);
}
