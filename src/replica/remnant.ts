/** The little that a node keeps of its state while a snapshot replaces it, to tell its own clients what has changed. */
import type { SessionOwner } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";

export interface Watched {
  /** This process. */
  readonly owner: SessionOwner;
  /** The names that are the only filter of a subscriber. */
  readonly topics: Iterable<string>;
}

/** Answers only for what was watched. */
export type Remnant = Pick<Machine, "topicByName" | "sessionsAt">;

export function remnantOf(machine: Machine, watched: Watched | undefined): Remnant {
  const sessions = watched === undefined ? [] : machine.sessionsAt(watched.owner);
  const topics = new Map<string, ReturnType<Machine["topicByName"]>>();
  // No closure may mention the machine, or it would stay in memory.
  for (const name of watched?.topics ?? []) topics.set(name, machine.topicByName(name));
  return { topicByName: (name) => topics.get(name), sessionsAt: () => sessions };
}
