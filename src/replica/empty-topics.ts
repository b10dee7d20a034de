/**
 * Finds the topics in which no member has messages. Each member runs retention by its own settings, so a topic
 * that is empty at the leader may still have its history elsewhere, and ending it would delete that history.
 */
import * as z from "zod";
import type { RaftNode } from "../../cluster/node.js";
import type { EmptyTopic } from "../state-machine/command.js";
import type { Machine } from "../state-machine/machine.js";
import type { MessageStore } from "../store/message-store.js";
import { askingMembers } from "./ask-members.js";

export interface EmptyTopicsOptions {
  readonly nodeId: string;
  readonly raft: Pick<RaftNode, "calls" | "peers">;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "topics">;
  readonly store: Pick<MessageStore, "stats">;
  /** False while damage or a pending snapshot can make a topic look empty. */
  readonly hasReliableCounts: () => boolean;
}

/** Each topic is its id and the position of its newest message. */
const request = z.object({ topics: z.array(z.tuple([z.number(), z.number()])) });
const response = z.object({ isEmpty: z.array(z.boolean()) });

/**
 * Answers the leader's requests from now on, and returns the function that makes them. That function keeps the
 * topics that are empty on every member. It gives `null` if a member is down, or runs release 1.0.0 or older.
 */
export function createEmptyTopicsCheck(
  options: EmptyTopicsOptions,
): (topics: readonly EmptyTopic[]) => Promise<readonly EmptyTopic[] | null> {
  const { machine, store, hasReliableCounts } = options;
  // A member that is behind may be about to store the topic's newest message.
  const isEmptyHere = ([id, newestPosition]: [number, number]): boolean =>
    hasReliableCounts() &&
    machine().topics.byId(id)?.newestPosition === newestPosition &&
    store.stats(id).messages === 0;
  const ask = askingMembers(options, "empty-topics", response, async (params) => ({
    isEmpty: request.parse(params).topics.map(isEmptyHere),
  }));
  return async (topics) => {
    const { members, unanswered } = await ask({
      topics: topics.map(({ id, newestPosition }) => [id, newestPosition]),
    });
    if (unanswered.length > 0) return null;
    return topics.filter((_, index) => members.every(({ isEmpty }) => isEmpty[index]));
  };
}
