/** Judges the conditions of a transaction, by the replicated state and the log's time alone. */
import type { CommandResult, StoredMessage } from "../../effects.js";
import { tagAt } from "../../records/records.js";
import type { State } from "../../state.js";
import type { HeldJob, TransactionCommand, VersionCondition } from "../commands.js";

/** The refusal for the first condition or receipt that does not hold; `null` if all do. */
export function firstUnmet(state: State, { conditions, done }: TransactionCommand): CommandResult | null {
  for (const [index, condition] of [...conditions, ...done].entries()) {
    if ("topic" in condition) {
      const position = retainedOf(state, condition.topic)?.position ?? 0;
      if (matches(state, condition, position) === condition.isNegated)
        return { kind: "failed", code: "precondition_failed", unmet: { index, position } };
    } else if (!isHeld(state, condition))
      return { kind: "failed", code: "lease_lost", unmet: { index, position: 0 } };
  }
  return null;
}

/** An expired message is absent, whether or not its room has been taken back. */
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
