/**
 * Lets the code that delivers messages to subscribers look up topics in the state machine, through the
 * `TopicDirectory` interface.
 */

import type { Machine } from "../state-machine/machine.ts";
import type { TopicRef } from "../state-machine/message.ts";
import type { TopicDirectory } from "../topics/topic-selection.ts";
import type { PreSnapshotState } from "./client-events.ts";

/**
 * Returns a `TopicDirectory` for the current state. `machine` is a getter because installing a snapshot
 * replaces the state machine.
 */
export function topicsOf(machine: () => Machine): TopicDirectory {
  return {
    byName: (name) => machine().topics.byName(name)?.ref,
    byId: (id) => machine().topics.byId(id)?.ref,
    all: (): Iterable<TopicRef> => machine().topics.all(),
    matching: (filter, looksMax) => machine().topics.matching(filter, looksMax),
    *changedAfter(position) {
      for (const topic of machine().topics.all()) if (topic.newestPosition > position) yield topic;
    },
    newestPosition: (id) => machine().topics.byId(id)?.newestPosition ?? 0,
    retained: (id) => {
      const topic = machine().topics.byId(id);
      return topic && machine().retainedOf(topic.name, 0);
    },
    endedThrough: ({ filters, except }) => {
      const now = machine();
      const texts = filters.map(({ filter }) => filter);
      return Math.max(now.pastTopics.forgottenThroughOf(texts), now.pastThrough(texts, except));
    },
  };
}

/**
 * Returns a lookup of the topics that existed before a snapshot was installed. If one of them is missing
 * afterwards, its subscribers are told that it was deleted.
 *
 * A topic can also disappear automatically once it is empty, and that must not end its subscriptions. Topics
 * that may have disappeared in that way are therefore left out.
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
