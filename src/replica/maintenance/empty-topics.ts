/**
 * Finds the topics in which no member has messages. Each member applies its own retention settings, so a
 * topic that is empty on the leader may still have history elsewhere, and removing the topic would delete
 * that history.
 *
 * Near the topic limit, only the members that respond are considered. Otherwise, one offline member would let
 * empty topics fill the limit, and a cluster that has its majority would refuse publishes to new topics.
 */
import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.ts";
import { type TopicPool, topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import type { EmptyTopic } from "../../state-machine/command.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { ReadableStore } from "../../store/message-store.ts";
import { NodeQuery } from "../peers/node-query.ts";
import { peerLinks } from "../peers/peer-links.ts";

export interface EmptyTopicsOptions {
  readonly nodeId: string;
  readonly raft: Pick<RaftNode, "calls" | "peers">;
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Pick<Machine, "topics">;
  readonly store: Pick<ReadableStore, "stats">;
  /**
   * Returns whether this node's message counts can be trusted. They cannot while it has corrupt files or is
   * waiting for a snapshot, because a topic could then wrongly look empty.
   */
  readonly hasReliableCounts: () => boolean;
  /** The value of `--max-topics`. */
  readonly topicsMax: number;
}

/**
 * The share of `--max-topics` from which a member that does not respond no longer keeps empty topics. It leaves
 * room for a burst of new topics, and is below the share at which a user reaches its quota.
 */
const NEAR_LIMIT_SHARE = 0.5;

/**
 * The schema of the RPC that asks a member whether some topics are empty. Each topic is a pair of its id and
 * the stream position of its newest message.
 */
const request = z.object({ topics: z.array(z.tuple([z.number(), z.number()])) });
const response = z.object({ isEmpty: z.array(z.boolean()) });

/**
 * Returns a function with which the leader asks all members whether some topics are empty, and registers this
 * member's handler for that RPC. The function resolves with the topics that are empty everywhere. If a member
 * does not respond, it resolves only with topics whose limit is near, or with `null` if no limit is.
 */
export function createEmptyTopicsCheck(
  options: EmptyTopicsOptions,
): (topics: readonly EmptyTopic[]) => Promise<readonly EmptyTopic[] | null> {
  const { machine, store, hasReliableCounts, topicsMax } = options;
  // A topic counts as empty only if this member agrees with the leader on which message was its last. A
  // lagging member may look empty just because it has not stored that message yet.
  const isEmptyHere = ([id, newestPosition]: [number, number]): boolean =>
    hasReliableCounts() &&
    machine().topics.byId(id)?.newestPosition === newestPosition &&
    store.stats(id).messages === 0;
  const isNearLimit = (pool: TopicPool | null): boolean =>
    pool !== null && machine().topics.countIn(pool) >= NEAR_LIMIT_SHARE * topicsMax;
  const kind = { name: "empty-topics", question: request, answer: response };
  const query = new NodeQuery(peerLinks(options), kind, async ({ topics }) => ({
    isEmpty: topics.map(isEmptyHere),
  }));
  return async (topics) => {
    const { responses, unanswered } = await query.atAll({
      topics: topics.map(({ id, newestPosition }) => [id, newestPosition]),
    });
    const members = [...responses.values()];
    const empty = topics.filter((_, index) => members.every(({ isEmpty }) => isEmpty[index]));
    if (unanswered.length === 0) return empty;
    if (!isNearLimit("topics") && !isNearLimit("systemTopics")) return null;
    return empty.filter(({ id }) => {
      const topic = machine().topics.byId(id);
      return topic !== undefined && isNearLimit(topicPoolOf(topic.name));
    });
  };
}
