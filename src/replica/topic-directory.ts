/** The topics of a machine, as the topic brokers ask for them. */
import type { TopicRef } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";
import type { TopicDirectory } from "../topics/topic-selection.js";
import type { Remnant } from "./client-events.js";

/** `machine` is a getter because a snapshot replaces the machine. */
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

/** The topics from before a snapshot, without those that may have ended by themselves since: their subscribers wait for the name to come back. */
export function topicsBefore(before: Remnant, now: Machine): Pick<TopicDirectory, "byName"> {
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
