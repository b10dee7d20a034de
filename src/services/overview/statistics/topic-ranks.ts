/** Finds the topics with the highest rates or stored sizes, without measuring those that cannot be among them. */

import { systemScheduler } from "../../../../common/scheduler.ts";
import { RANKED_PER_CHECK } from "../../../../common/top-n.ts";
import { isImportedTopic } from "../../../base/topic-names/imported-topic.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { TopicRef } from "../../../state-machine/message.ts";
import type { ReadableStore, SizeFigure } from "../../../store/message-store.ts";
import type { Meters } from "./meters.ts";

export interface TopicSearch {
  readonly figure: "messagesIn" | "bytesIn" | SizeFigure;
  /** Only the topics whose names start with this matter. */
  readonly prefix: string;
  /** Returns false once a topic with this name and value, and so any that ranks lower, is of no interest. */
  readonly isWanted: (name: string, value: number) => boolean;
  /** Receives a topic and its value. It may be called twice for a topic. */
  readonly visit: (name: string, value: number) => void;
}

interface Sources {
  readonly machine: () => { readonly topics: Pick<Machine["topics"], "page" | "byId"> };
  readonly meters: Pick<Meters, "topics">;
  readonly store: Pick<ReadableStore, "stats" | "visitLargest">;
}

/** The number of topics that are listed at once. A prefix with fewer is measured topic by topic. */
const LISTED_PER_STEP = 1_000;

/** Visits at least the topics that the search wants. Higher values rank first, and equal ones by name. */
export async function searchTopics({ machine, meters, store }: Sources, search: TopicSearch): Promise<void> {
  const { figure, prefix, isWanted, visit } = search;
  const isStored = figure === "messages" || figure === "bytes";
  const listAfter = (name: string | null) => machine().topics.page(prefix, name, LISTED_PER_STEP);
  const visitId = (id: number, value: number): void => {
    const name = machine().topics.byId(id)?.name;
    if (name !== undefined && !isImportedTopic(name)) visit(name, value);
  };
  const isNarrow = prefix !== "" && listAfter(null).length < LISTED_PER_STEP;
  const hasShortcut = !isNarrow && (!isStored || store.visitLargest !== undefined);
  if (hasShortcut) {
    if (isStored)
      await store.visitLargest?.({
        figure,
        isWanted,
        visit: ({ id, name }: TopicRef, value) => isWanted(name, value) && visitId(id, value),
      });
    else await systemScheduler.each(meters.topics, ([id, it]) => visitId(id, it[figure]), RANKED_PER_CHECK);
  }
  // After the shortcut, only the topics with a value of 0 are missing. They are wanted in the order of their names.
  const isDone = (name: string): boolean => hasShortcut && !isWanted(name, 0);
  for (let after: string | null = null; !isDone(after ?? prefix);) {
    const topics = listAfter(after);
    for (const { id, name } of topics) {
      if (isDone(name)) return;
      visit(name, isStored ? store.stats(id)[figure] : (meters.topics.get(id)?.[figure] ?? 0));
      after = name;
    }
    if (topics.length < LISTED_PER_STEP) return;
    if (systemScheduler.isDue()) await systemScheduler.nextTurn();
  }
}
