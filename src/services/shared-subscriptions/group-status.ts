/** Derives the facts about a shared subscription that its listing, its health checks and traces have in common. */
import type { StoredMessage } from "../../state-machine/message.ts";
import type {
  SharedGroupView,
  SharedMemberView,
} from "../../state-machine/shared-subscriptions/group-view.ts";

/** The disconnects that a message may cause among other messages, before it is sent alone. */
const BATCH_DISCONNECTS = 2;

/** How long a worker may hold up messages before it is reported, unless half of the group's timeout is shorter. */
const STALLED_MS = 60_000;

/** How many of a group's topics a connected worker may get. */
export const READABLE_PARTS = ["all", "some", "none"] as const;
export type ReadablePart = (typeof READABLE_PARTS)[number];

/** Returns a group's name as clients subscribe to it. */
export function nameOfGroup({ share, filter }: Pick<SharedGroupView, "share" | "filter">): string {
  return `$share/${share}/${filter}`;
}

export function connectedWorkers({ members }: SharedGroupView): SharedMemberView[] {
  return [...members.all()].filter(({ isSubscribed, session }) => isSubscribed && session.owner !== null);
}

export function readablePart({ isBarred, restriction }: SharedMemberView): ReadablePart {
  if (isBarred) return "none";
  return restriction === null ? "all" : "some";
}

/** Returns how many messages are known to wait because workers are connected, and none of them may read them. */
export function withheldIn(group: SharedGroupView): number {
  const workers = connectedWorkers(group);
  if (workers.length === 0) return 0;
  return workers.every(({ isBarred }) => isBarred) ? group.waiting : group.unreadable;
}

/** Returns whether workers are connected, and none of them may read a topic. */
export function isWithheld(group: SharedGroupView, topic: string): boolean {
  const workers = connectedWorkers(group);
  return workers.length > 0 && workers.every((it) => it.isBarred || it.restriction?.mayRead(topic) === false);
}

/**
 * Returns whether workers keep disconnecting while no message succeeds. That shows when several messages wait
 * for a success, or when one has had more attempts than a bad message gets among good ones.
 */
export function isStuck({ outcomes: { suspects } }: SharedGroupView): boolean {
  const resting = suspects.heldBack().filter((suspect) => suspects.awaitsSuccess(suspect));
  return (
    resting.length > 1 ||
    resting.some(({ disconnects, strikes }) => disconnects - strikes > BATCH_DISCONNECTS)
  );
}

/**
 * Returns the workers that have long acknowledged nothing while another is idle, longest first. One that has a
 * single message, with none waiting, holds up nothing, and may just have a long job.
 */
export function stalledWorkers(group: SharedGroupView, nowMs: number): SharedMemberView[] {
  const silentMsMax = Math.min(STALLED_MS, group.timeoutMs / 2 || STALLED_MS);
  const waiting = group.waiting - withheldIn(group);
  return group.busyBesideIdle
    .filter(({ count, silentSinceMs }) => count + waiting > 1 && nowMs - silentSinceMs >= silentMsMax)
    .sort((one, other) => one.silentSinceMs - other.silentSinceMs);
}

export function droppedBy({ outcomes }: SharedGroupView): number {
  return Object.values(outcomes.dropped).reduce((sum, count) => sum + count);
}

/** Returns whether a message that matches the group's filter waits for a worker, in memory or on disk. */
export function isInBacklog({ queue, stored }: SharedGroupView, message: StoredMessage): boolean {
  const { position, topic, qos } = message;
  const isDue = qos > 0 || stored.includesQos0At(position);
  return queue.backlog.has(position) || (isDue && stored.has({ position, topicId: topic.id }));
}
