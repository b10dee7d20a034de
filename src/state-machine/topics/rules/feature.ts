/** Declares the topics feature: topics, publishing, retained messages and idempotency keys. */

import { limits } from "../../../base/limits/limits.ts";
import { SYSTEM_TOPICS } from "../../../base/topic-names/topic-pool.ts";
import type { Marks, PublishCommand } from "../../command.ts";
import { type Feature, FREES_DISK, isAdmin, NO_GROWTH } from "../../feature.ts";
import type { StoredMessage } from "../../message.ts";
import { isPermitted } from "../../refusals/permitted.ts";
import { FAIR_QUOTAS_SINCE, IDLE_TOPICS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import {
  CREATE_TOPIC_CODEC,
  DELETE_TOPIC_CODEC,
  END_TOPICS_CODEC,
  EVICT_TOPICS_CODEC,
  PUBLISH_CODEC,
  UPDATE_TOPIC_CODEC,
} from "../codec.ts";
import type { EmptyTopic, TopicCommand } from "../commands.ts";
import type { Topic, Topics } from "../topics.ts";
import { applyEvictTopics, evictableAmong, evictionTest } from "./eviction.ts";
import { CREATE_TOPIC_GROWTH, PUBLISH_GROWTH } from "./growth.ts";
import { topicLoader } from "./load.ts";
import { applyPublish, isOfSession } from "./publish.ts";
import { applyCreate, applyDelete, applyEndTopics, applyUpdate, mayEnd } from "./topic-commands.ts";

interface TopicQueries {
  readonly topics: Pick<
    Topics,
    | "size"
    | "countIn"
    | "expectedCount"
    | "all"
    | "page"
    | "matching"
    | "inOrder"
    | "noteWrittenAt"
    | "publishedUnder"
    | "nextId"
    | "retentionVersion"
  > & {
    byName(name: string): Topic | undefined;
    byId(id: number): Topic | undefined;
  };
  /** Read access to the retained messages. `count` and `bytes` include expired messages. */
  readonly retained: Pick<State["retained"], "count" | "bytes" | "get" | "matching" | "watch">;
  readonly idempotency: { readonly size: number };
  /**
   * Topics are removed automatically when they become empty, and only the recent ones are remembered by name.
   * None of the older ones had a message after the stream position `forgottenThrough`.
   */
  readonly pastTopics: Pick<State["pastTopics"], "forgottenThrough" | "forgottenThroughOf" | "positionMax">;
  /** Returns a topic's retained message, or `undefined` if there is none or it has expired at `nowMs`. */
  retainedOf(topic: string, nowMs: number): StoredMessage | undefined;
  /** Returns whether a publish to the topic with this idempotency key would be a duplicate. */
  knowsKey(topic: string, key: string): boolean;
  /** Returns whether a topic is removed automatically once retention has deleted all its messages. */
  mayEnd(topic: Topic): boolean;
  /** Builds a function that tells whether a topic may be evicted. The caller may pause at each `yield`. */
  evictionTest(): Generator<void, (topic: Topic) => boolean>;
  /** Returns the listed topics that `evict-topics` would remove now. */
  evictableAmong(listed: readonly EmptyTopic[]): readonly Topic[];
  /**
   * Looks up the topics that match `filters` and were removed automatically for being empty. Returns the
   * stream position of the last message ever published to any of them, or 0 if none is found.
   * Those that match `except` are left out.
   *
   * Wildcards find only recently removed topics, because the names of the others are kept only as hashes.
   */
  pastThrough(filters: readonly string[], except?: readonly string[]): number;
}

const DELETE_TOPICS = "Delete unused topics (`jangada topics delete --prefix PREFIX`)";
const RAISE_TOPICS = `${DELETE_TOPICS}, or raise \`--max-topics\`.`;
const CLEAR_RETAINED = `${DELETE_TOPICS}, or clear their retained messages with empty ones.`;

export const TOPICS = {
  commands: {
    publish: {
      codec: PUBLISH_CODEC,
      isAuthorized: (
        { access, hooks },
        identity,
        { topic, cannotBeTold }: PublishCommand & Marks,
        clientId,
      ) => {
        const permissions = access.permissionsOf(identity, clientId);
        if (permissions.mayWrite(topic, clientId)) return true;
        if (cannotBeTold && isPermitted(permissions, topic, clientId)) return true;
        return (
          !permissions.denialOf("write", topic) &&
          hooks.allowsPublish.some((allows) => allows(identity, topic))
        );
      },
      growth: PUBLISH_GROWTH,
      outlivesStall: isOfSession,
      outlivesDeadline: () => false,
      apply: applyPublish,
    },
    "create-topic": {
      codec: CREATE_TOPIC_CODEC,
      isAuthorized: isAdmin,
      growth: CREATE_TOPIC_GROWTH,
      outlivesDeadline: () => false,
      apply: applyCreate,
    },
    "update-topic": {
      codec: UPDATE_TOPIC_CODEC,
      isAuthorized: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyUpdate,
    },
    "delete-topic": {
      codec: DELETE_TOPIC_CODEC,
      isAuthorized: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyDelete,
    },
    "end-topics": {
      codec: END_TOPICS_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyEndTopics,
    },
    "evict-topics": {
      since: () => IDLE_TOPICS_SINCE,
      codec: EVICT_TOPICS_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyEvictTopics,
    },
  },
  stored: ["topics", "pastTopics", "forgottenNames", "retained", "idempotency"],
  loader: topicLoader,
  isAlwaysActive: true,
  memoryBytes: ({ topics, pastTopics, forgottenNames, retained, idempotency }) =>
    topics.memoryBytes +
    pastTopics.memoryBytes +
    forgottenNames.memoryBytes +
    retained.memoryBytes +
    idempotency.memoryBytes,
  outsideBytes: ({ forgottenNames, retained }) => forgottenNames.outsideBytes + retained.outsideBytes,
  expire: ({ clusterVersion, retained, idempotency, timeMs }) => {
    if (clusterVersion >= FAIR_QUOTAS_SINCE) retained.expire(timeMs);
    idempotency.expire(timeMs);
  },
  queries(state): TopicQueries {
    const { topics, retained, idempotency, pastTopics, forgottenNames } = state;
    return {
      topics,
      retained,
      idempotency,
      pastTopics,
      retainedOf(name, nowMs) {
        const topic = topics.byName(name);
        return topic && retained.get(topic.id, nowMs);
      },
      knowsKey(name, key) {
        const topic = topics.byName(name);
        return topic !== undefined && idempotency.find(topic.id, key, state.timeMs) !== undefined;
      },
      mayEnd: (topic) => mayEnd(state, topic),
      evictionTest: () => evictionTest(state),
      evictableAmong: (listed) => evictableAmong(state, listed),
      pastThrough(filters, except) {
        let through = pastTopics.newestOf(filters, except);
        if (pastTopics.forgottenThrough > through)
          for (const name of filters) through = Math.max(through, forgottenNames.positionOf(name));
        return through;
      },
    };
  },
  metrics(metrics, view) {
    metrics.gauge("topics", "Topics in the cluster", () => view().topics.size);
    metrics.gauge("retained_messages", "Retained messages in the cluster", () => view().retained.count);
  },
  ceilings: ({ topics, retained }, { topicsMax }) => [
    ["topics", topics.countIn("topics"), topicsMax, RAISE_TOPICS],
    [SYSTEM_TOPICS, topics.countIn("systemTopics"), topicsMax, RAISE_TOPICS],
    ["retained messages", retained.count, limits.retainedMessagesMax, CLEAR_RETAINED],
    ["bytes of retained messages", retained.bytes, limits.retainedBytesMax, CLEAR_RETAINED],
  ],
} satisfies Feature<TopicCommand, TopicQueries>;
