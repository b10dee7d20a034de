/** Deliberate bugs in the handling of publishes whose publisher cannot be told. The simulator must detect each. */
import { withDefaults } from "./default-limit-mutants.ts";
import { edit, type Mutant, withRules } from "./mutant.ts";

const RULE = "docs/protocols/refused.md";
const WITH_REFUSALS = withRules({ hasRules: false, hasRefusals: true });
const WITH_FULL_BACKLOG = withDefaults({ hasAbandonedQueue: true, hasRefusals: true });

export const REFUSALS: readonly Mutant[] = [
  {
    name: "refusals: an invalid publish is acknowledged and dropped",
    rule: `${RULE}: it becomes a dead letter`,
    nodes: 1,
    conditions: WITH_REFUSALS,
    edits: edit("src/protocols/mqtt/publisher.ts", 'this.#whenInvalid(qos) === "refuse" ||', "true ||"),
    shows: /is acknowledged, and is not stored with 0 dead letters/,
  },
  {
    name: "refusals: the state machine refuses a publisher that cannot be told",
    rule: `${RULE}: it becomes a dead letter`,
    nodes: 1,
    conditions: WITH_REFUSALS,
    edits: edit("src/state-machine/apply-command.ts", "command.cannotBeTold === undefined ||", "true ||"),
    shows: /is refused with topic_not_found, and nobody is told/,
  },
  {
    name: "refusals: a full backlog refuses a publisher that cannot be told",
    rule: `${RULE}: the message is stored`,
    nodes: 1,
    conditions: WITH_FULL_BACKLOG,
    edits: edit("src/state-machine/retention/rules/budgets.ts", "write.cannotBeTold ?", "false ?"),
    shows: /is refused with retention_full, and nobody is told/,
  },
];
