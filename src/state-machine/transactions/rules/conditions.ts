/**
 * Evaluates the preconditions of a transaction: the versions of retained messages and the leases of jobs. It
 * reads only replicated state, including the time, so all nodes get the same result.
 */

import type { CommandActor } from "../../access/commands.ts";
import { isJobDenied } from "../../consumers/rules/workers.ts";
import type { CommandResult } from "../../effects.ts";
import type { StoredMessage } from "../../message.ts";
import { tagAt } from "../../records/records.ts";
import type { State } from "../../state.ts";
import type { HeldJob, TransactionCommand, VersionCondition } from "../commands.ts";

/** Returns the error for a transaction's first failed condition or lost lease, or `null` if all hold. */
export function firstUnmet(
  state: State,
  { conditions, done, actor }: TransactionCommand & { readonly actor?: CommandActor },
): CommandResult | null {
  for (const [index, condition] of [...conditions, ...done].entries()) {
    if ("topic" in condition) {
      const position = retainedOf(state, condition.topic)?.position ?? 0;
      if (matches(state, condition, position) === condition.isNegated)
        return { kind: "failed", code: "precondition_failed", unmet: { index, position } };
    } else if (!isHeld(state, condition) || isJobDenied(state, condition, actor))
      return { kind: "failed", code: "lease_lost", unmet: { index, position: 0 } };
  }
  return null;
}

/**
 * Returns a topic's retained message. An expired message counts as absent, whether or not it has been deleted
 * yet.
 */
export function retainedOf({ topics, retained, timeMs }: State, name: string): StoredMessage | undefined {
  const topic = topics.byName(name);
  return topic && retained.get(topic.id, timeMs);
}

function matches(state: State, { versions }: VersionCondition, position: number): boolean {
  if (position === 0) return false;
  return versions?.some((one) => one.position === position && one.tag === tagAt(state, position)) ?? true;
}

function isHeld({ consumers, streamTag }: State, held: HeldJob): boolean {
  const consumer = consumers.byNumber(held.consumer);
  if (consumer === undefined || consumer.isPushed || held.tag !== streamTag) return false;
  const job = consumer.table.get(held.job);
  return job?.state === "leased" && job.lease === held.lease;
}
