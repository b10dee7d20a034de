/**
 * Presents a shared subscription to the code that lists, redrives and discards failed jobs. A job's number is
 * the position of its message, and a job is failing once it is sent alone because workers have disconnected.
 */
import { formatCount } from "../../../common/format.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import type { JobQueue, QueuedJob } from "../queues/job-queue.ts";
import { expiryObstacle } from "../queues/obstacles.ts";
import { isInBacklog } from "./group-status.ts";

const NO_LETTERS = { buried: 0, dead: 0 } as const;

export function queueOfGroup({ topics }: Pick<NodeBroker, "topics">, group: SharedGroupView): JobQueue {
  const { deadTopic, members, outcomes } = group;
  const { dead, suspects } = outcomes;
  const jobAt = (position: number): QueuedJob | undefined =>
    jobOf(group, position, topics.get(deadTopic)?.id);
  return {
    command: "share",
    deadTopic,
    counts: dead?.counts ?? NO_LETTERS,
    lettersAfter: dead?.letters.floor ?? 0,
    isDead: (position) => dead?.letters.isDead(position) === true,
    awaitsRedrive(position) {
      const range = dead?.letters.redrive;
      return (
        !!range && range.after < position && position <= range.through && !dead.letters.isSettled(position)
      );
    },
    failing: () =>
      [...new Set([...suspects.heldBack().map(({ position }) => position), ...(dead?.dying.keys() ?? [])])]
        .sort((one, other) => one - other)
        .flatMap((position) => jobAt(position) ?? []),
    job: jobAt,
    jobAt,
    openAt: (position) => (members.holderOf(position) === undefined ? undefined : jobAt(position)),
    isWaiting: (message) => filterMatches(group.filter, message.topic.name) && isInBacklog(group, message),
    obstacleTo: expiryObstacle,
    steer: (action, target) => ({
      kind: "steer-group",
      group: group.number,
      action,
      target: typeof target === "object" ? { ...target.place, topic: target.topic.name } : target,
    }),
  };
}

/** Returns the job of a message that is in flight, has failed, or is a redriven dead letter. */
function jobOf(
  { members, outcomes: { dead, suspects } }: SharedGroupView,
  position: number,
  deadTopicId: number | undefined,
): QueuedJob | undefined {
  const job = { number: position, position, dueMs: 0 };
  const dying = dead?.dying.get(position);
  if (dying !== undefined) return { ...dying, ...job, state: "dying" };
  const holder = members.holderOf(position);
  const held = holder?.itemAt(position);
  // After the PUBREC of QoS 2, the message is no longer the group's to retry or discard.
  if (held?.received === true) return undefined;
  const suspect = suspects.at(position);
  const isRedriven = dead?.redriven.has(position) === true;
  const topicId = (held ?? suspect)?.topicId ?? (isRedriven ? deadTopicId : undefined);
  if (topicId === undefined) return undefined;
  const isOpen = holder !== undefined && holder.session.owner !== null;
  const isHeld = suspect !== undefined && suspects.awaitsSuccess(suspect);
  const disconnects = suspect?.disconnects ?? 0;
  return {
    ...job,
    topicId,
    isRedriven,
    state: isOpen ? "leased" : isHeld ? "held" : "waiting",
    attempt: disconnects + Number(isOpen),
    reason:
      disconnects === 0
        ? ""
        : `workers disconnected ${formatCount(disconnects, "time")} before acknowledging it`,
  };
}
