/**
 * Reads from the message store when topics had their last message. The state has that time only for messages
 * since cluster version 12, and eviction cannot rank a topic without it.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import type { PageStore } from "../../store/message-store.ts";
import { TOPICS_PER_STEP } from "./branches.ts";

export interface LastWritesOptions {
  readonly topics: Machine["topics"];
  readonly store: Pick<PageStore, "read">;
  readonly scheduler: Scheduler;
  readonly isWanted: () => boolean;
}

/** Sets `writtenAtMs` of every topic that lacks it, and resolves with their number. Rejects if the store cannot be read. */
export async function readLastWrites({
  topics,
  store,
  scheduler,
  isWanted,
}: LastWritesOptions): Promise<number> {
  const undated: Topic[] = [];
  await scheduler.each(topics.all(), (topic) => {
    if (topic.writtenAtMs === 0 && topic.newestPosition > 0) undated.push(topic);
  });
  undated.sort((a, b) => a.newestPosition - b.newestPosition);
  for (let at = 0; at < undated.length; at += TOPICS_PER_STEP) {
    let left = undated.slice(at, at + TOPICS_PER_STEP);
    while (isWanted()) {
      left = left.filter(({ writtenAtMs, id }) => writtenAtMs === 0 && topics.byId(id) !== undefined);
      const [first] = left;
      if (first === undefined) break;
      // Each page begins at a topic's last message, so it settles at least that topic.
      const { messages, next } = await store.read({
        topics: { ids: left.map(({ id }) => id) },
        after: first.newestPosition - 1,
        through: left.at(-1)?.newestPosition ?? 0,
        messagesMax: limits.catchUpPageMessagesMax,
        bytesMax: limits.catchUpPageBytesMax,
      });
      const times = new Map(messages.map(({ position, timestampMs }) => [position, timestampMs]));
      // A topic whose last message is gone has no history to lose, and ranks as if it had been used once.
      for (const { id, newestPosition, createdAtMs } of left)
        if (newestPosition <= next || id === first.id)
          topics.noteWrittenAt(id, times.get(newestPosition) ?? createdAtMs);
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
  }
  return undated.length;
}
