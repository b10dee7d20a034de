/**
 * The upgrade step of a consumer that names no workers. Before cluster version 12, the readers of its topics
 * could pull its jobs.
 */
import { quoted } from "../../../common/format.ts";
import { systemScheduler } from "../../../common/scheduler.ts";
import { isImpliedGroup } from "../../base/access/check.ts";
import { covers, expand } from "../../base/access/filters.ts";
import { ADMINS, ANONYMOUS, ANONYMOUS_IDENTITY, type Identity } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { type Consumer, pullsOnlyAsReader } from "../../state-machine/consumers/consumer-view.ts";
import type { UpgradeStep } from "../security/upgrade-steps.ts";

export type Step = Pick<UpgradeStep, "cause" | "command">;

/** Stands for the workers that only the operator knows, because the readers are too many to be all meant. */
const UNKNOWN_WORKER = " --worker USER";
const READERS_NAMED_MAX = 10;

export function workerCommand(consumer: string, worker: string): string {
  return `jangada consumer set ${consumer} --worker${worker.startsWith("-") ? "=" : " "}${quoted(worker)}`;
}

/** Returns the commands of `steps`, with one for all workers of a consumer, because each replaces the list. */
export function commandsOf(steps: readonly Step[]): string[] {
  const flagsByStart = new Map<string, Set<string>>();
  for (const { command } of steps) {
    const [start = command] = /^jangada consumer set \S+/.exec(command) ?? [];
    flagsByStart.getOrInsert(start, new Set()).add(command.slice(start.length));
  }
  return [...flagsByStart].map(([start, flags]) => {
    if (flags.size > 1) flags.delete(UNKNOWN_WORKER);
    return start + [...flags].sort().join("");
  });
}

/** Returns whether a consumer is from before cluster version 12, and nobody has decided on its workers since. */
export function lacksWorkers({ settings }: Consumer): boolean {
  return settings.destination === "" && settings.workers === undefined;
}

/** Returns a step for each user and group whose grants let it pull from one of these consumers as a reader. */
export async function readerSteps(access: AccessRules, consumers: readonly Consumer[]): Promise<Step[]> {
  const steps: Step[] = [];
  await systemScheduler.each(consumers, ({ name, settings }) => {
    const [first = ""] = settings.filters;
    const candidates = new Set<string>();
    for (const { to, right, filter } of access.grants())
      if (right === "read" && to !== ADMINS && covers(expand(filter, to, "") ?? filter, first))
        candidates.add(to);
    const readers = [...candidates].filter((to) =>
      pullsOnlyAsReader(access, identityOf(access, to), settings),
    );
    for (const reader of readers.slice(0, READERS_NAMED_MAX))
      steps.push({
        cause: `${reader} may pull from the consumer ${name}`,
        command:
          isImpliedGroup(reader) || readers.length > READERS_NAMED_MAX
            ? `jangada consumer set ${name}${UNKNOWN_WORKER}`
            : workerCommand(name, reader),
      });
  });
  return steps;
}

/** Returns the identity of a user, or of some member of a group. */
function identityOf(access: AccessRules, subject: string): Identity {
  if (subject === ANONYMOUS) return ANONYMOUS_IDENTITY;
  const member = { ...ANONYMOUS_IDENTITY, by: "certificate", revision: access.revision } as const;
  // No stored user can have this name, so none adds its own grants.
  if (subject.startsWith("@")) return { ...member, user: "\n", groups: [subject] };
  return { ...member, user: subject, ...(access.user(subject)?.password && { by: "password" }) };
}
