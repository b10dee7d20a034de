/** Deliberate bugs in transactions, each of which the simulator must detect. */
import { consuming, edit, type Mutant } from "./mutant.ts";

const RULES = "src/state-machine/transactions/rules";

export const TRANSACTING = consuming({
  hasTransactions: true,
  // The simulator sends JSON patches only in runs with browser tabs.
  tabs: 1,
  hostileMs: 3_000,
  ceilings: { jobsMax: 10_000, delayedMessagesMax: 8 },
});

function planted(name: string, rule: string, file: string, from: string, to: string, shows: RegExp): Mutant {
  const edits = edit(`${RULES}/${file}.ts`, from, to);
  return { name: `transactions: ${name}`, rule, nodes: 1, conditions: TRANSACTING, edits, shows };
}

export const TRANSACTIONS: readonly Mutant[] = [
  planted(
    "an expired value is still there",
    "an expired value is absent",
    "conditions",
    "retained.get(topic.id, timeMs)",
    "retained.get(topic.id, 0)",
    /first unmet condition/,
  ),
  planted(
    "a version is only its position",
    "a version never comes again",
    "conditions",
    "one.tag === tagAt(state, position)",
    "true",
    /first unmet condition/,
  ),
  planted(
    "a repeat is judged by its conditions",
    "a repeated key is answered first",
    "transact",
    "first !== undefined",
    "first !== undefined && firstUnmet(state, command) === null",
    /a repeat gets another answer/,
  ),
  planted(
    "the quota of delays is not checked in advance",
    "all or nothing",
    "../../topics/rules/capacity",
    "!delaysFit(state, needs)",
    "!needs.hasParts && !delaysFit(state, needs)",
    /delayed: /,
  ),
  planted(
    "any lease of a job will do",
    "a replaced worker publishes nothing",
    "conditions",
    "job.lease === held.lease",
    "true",
    /without holding its job/,
  ),
];
