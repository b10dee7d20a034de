/**
 * Lets the code that delivers messages to subscribers look up topics in the state machine, through the
 * `TopicDirectory` interface.
 */
import type { TopicRef } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";
import type { TopicDirectory } from "../topics/topic-selection.js";
import type { PreSnapshotState } from "./client-events.js";

/**
 * Returns a `TopicDirectory` for the current state. `machine` is a getter because installing a snapshot
 * replaces the state machine.
 */
export function topicsOf(machine: () => Machine): TopicDirectory {
  return {
    byName: (name) => machine().topics.byName(name)?.ref,
    byId: (id) => machine().topics.byId(id)?.ref,
    all: (): Iterable<TopicRef> => machine().topics.all(),
    endedThrough: ({ filters }) => {
      const now = machine();
      return Math.max(now.pastTopics.forgottenThrough, now.pastThrough(filters.map(({ filter }) => filter)));
    },
  };
}

/**
 * Returns a lookup of the topics that existed before a snapshot was installed, for detecting which were
 * deleted. It omits topics that may only have been removed automatically for being empty. Their subscribers
 * should stay subscribed, and wait for the topic to be created again.
 */
export function topicsBefore(before: PreSnapshotState, now: Machine): Pick<TopicDirectory, "byName"> {
  return {
    byName(name) {
      const topic = before.topics.byName(name);
      if (topic === undefined || topic.isNamed || topic.newestPosition === 0) return topic?.ref;
      return Math.max(now.pastTopics.forgottenThrough, now.pastThrough([name])) >= topic.newestPosition
        ? undefined
        : topic.ref;
    },
  };
}
