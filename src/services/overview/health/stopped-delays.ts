/**
 * Finds the scheduled and delayed messages that cannot be published when they are due, because their topic
 * was deleted or their publisher lost permission. They still show a normal next due time, so an operator
 * would not notice otherwise.
 */
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { type DelayedView, STOP_REASONS, type StopReason } from "../../../state-machine/delays/delay-view.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { OverviewProblem } from "../base/report.ts";
import { problem, whole } from "./problems.ts";

/**
 * How long the list of delayed messages that cannot be published is cached. Building it may scan a million
 * messages. A change to the access rules invalidates it immediately, but a deleted topic is noticed only
 * after this time.
 */
const SEARCH_MS = 60_000;
const TOPICS_NAMED_MAX = 5;

const WORDS: Readonly<Record<StopReason, { readonly cause: string; readonly remedy: string }>> = {
  not_authorized: {
    cause:
      "the publisher has lost the permission to write the topic, or was anonymous and the cluster now requires authentication",
    remedy:
      "Grant the permission (`jangada grant`) or remove the deny rule (`jangada deny ls`), or send them again as a user who has it",
  },
  topic_not_found: {
    cause: "the topic was deleted, and topics are not created automatically",
    remedy: "Create the topics again",
  },
};

interface Search {
  readonly machine: Machine;
  readonly revision: number;
  readonly atMs: number;
  readonly found: Promise<readonly DelayedView[]>;
}

const reasonOf = (machine: Machine, waiting: DelayedView): StopReason | null =>
  waiting.stopReason(machine.access, machine.topics.byName(waiting.topic) !== undefined);

async function search(machine: Machine): Promise<readonly DelayedView[]> {
  const found: DelayedView[] = [];
  await systemScheduler.each(machine.delayed(), (waiting) => {
    if (reasonOf(machine, waiting) !== null) found.push(waiting);
  });
  return found;
}

export class StoppedDelays {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #last: Search | null = null;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  async problems(machine: Machine): Promise<OverviewProblem[]> {
    const groups = STOP_REASONS.map((reason) => ({ reason, count: 0, topics: new Set<string>() }));
    await systemScheduler.each(await this.#candidates(machine), (waiting) => {
      const now = reasonOf(machine, waiting);
      const group = groups.find(({ reason }) => reason === now);
      if (group === undefined) return;
      group.count += 1;
      if (group.topics.size < TOPICS_NAMED_MAX) group.topics.add(waiting.topic);
    });
    return groups
      .filter(({ count }) => count > 0)
      .map(({ reason, count, topics }) =>
        problem("delayed_stopped", false, {
          subject: reason,
          topics: [...topics],
          cause: `${count === 1 ? "1 schedule or delayed message" : `${whole(count)} schedules or delayed messages`} cannot be published: ${WORDS[reason].cause}.`,
          remedy: `List them with \`jangada delayed ls --stopped\`. ${WORDS[reason].remedy}, or cancel them (\`jangada delayed rm TOPIC KEY\`).`,
        }),
      );
  }

  #candidates(machine: Machine): Promise<readonly DelayedView[]> {
    const last = this.#last;
    const atMs = this.#clock.monotonicMs();
    const { revision } = machine.access;
    if (last?.machine === machine && last.revision === revision && atMs < last.atMs + SEARCH_MS)
      return last.found;
    this.#last = { machine, revision, atMs, found: search(machine) };
    return this.#last.found;
  }
}
