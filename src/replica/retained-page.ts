/** A page of the retained messages that match some filters, in the order of their topics' names. */
import type { Scheduler } from "../../common/scheduler.js";
import { stemsOf } from "../base/topic-names/topic-name.js";
import type { RetainedPage, RetainedQuery } from "../broker.js";
import { bodyBytes, type StoredMessage } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";

const TOPICS_PER_STEP = 256;

/** Looks only at the topics that begin as a filter does. `replica.machine` is another object after a snapshot. */
export async function retainedPage(
  replica: { readonly machine: Machine },
  { filters, after, limit }: RetainedQuery,
  bytesMax: number,
  nowMs: number,
  scheduler: Scheduler,
): Promise<RetainedPage> {
  const messages: StoredMessage[] = [];
  let bytes = 0;
  const names = filters.filters.map(({ filter }) => filter);
  for (const stem of stemsOf(names, "")) {
    for (let last: string | null | undefined = after; last !== undefined; ) {
      const { machine } = replica;
      const step = machine.listTopics(stem, last, TOPICS_PER_STEP);
      for (const { name } of step) {
        const message = filters.matches(name) ? machine.retained(name, nowMs) : undefined;
        if (message === undefined) continue;
        if (messages.length === limit || bytes >= bytesMax) return { messages, hasMore: true };
        messages.push(message);
        bytes += bodyBytes(message);
      }
      last = step.at(TOPICS_PER_STEP - 1)?.name;
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
  }
  return { messages, hasMore: false };
}
