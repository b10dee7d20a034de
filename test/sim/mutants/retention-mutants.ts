/** Deliberate bugs in retention rules, each of which the simulator must detect. */
import { edit, type Mutant, SMALL_FILES, withRules } from "./mutant.ts";

const FEATURE = "src/state-machine/retention";
const STORE = "src/store";
const REMOVED = /which its rule keeps/;
/** In these runs, the members' files are corrupted while retention rules remove messages. */
export const REPAIRS_UNDER_RULES = withRules({
  files: { ...SMALL_FILES, faultMs: 0, corruptionMs: 100 },
  hostileMs: 3_000,
});

export const RETENTION: readonly Mutant[] = [
  {
    name: "rules: a member that is cut off goes on ageing its messages",
    rule: "a member removes nothing that a newer rule keeps",
    nodes: 3,
    conditions: withRules({ files: null, strokeMs: 1_000, hostileMs: 5_000 }),
    edits: edit("src/services/retention/service.ts", "contact.currentAtMs", "clock.nowMs()"),
    shows: REMOVED,
  },
  {
    name: "rules: a refusing rule drops its oldest messages too",
    rule: "a refusing rule removes nothing early",
    nodes: 1,
    conditions: withRules({}),
    edits: edit(`${STORE}/retention/retention.ts`, 'account.rule.whenFull === "refuse"', "false"),
    shows: REMOVED,
  },
  {
    name: "rules: the node's limit takes from a budget",
    rule: "no other topic can take the bytes of a rule",
    nodes: 1,
    conditions: withRules({ retentionBytes: 1_000 }),
    edits: edit(
      `${STORE}/retention/retention.ts`,
      "tierOf(account) === tier",
      "tierOf(account) === tier || isBudgeted(account)",
    ),
    shows: REMOVED,
  },
  {
    name: "rules: a topic keeps the rule that it matched first",
    rule: "the most specific rule holds",
    nodes: 1,
    conditions: withRules({}),
    edits: edit(`${FEATURE}/rule-set.ts`, "topic.ruleMatch?.set !== this.#none.set", "!topic.ruleMatch"),
    shows: /retention:|another state/,
  },
  {
    name: "rules: only the node that takes a publish checks the budget",
    rule: "a burst does not pass a budget",
    nodes: 1,
    conditions: withRules({ retentionPeriodMs: 1_000 }),
    edits: edit(
      "src/state-machine/topics/rules/publish.ts",
      "checkRetentionBudgets(state, needsOf(state, command))",
      "null",
    ),
    shows: /beyond its budget/,
  },
  {
    name: "rules: a lost packed file is repaired unpacked",
    rule: "a repair takes no room from a budget",
    nodes: 3,
    conditions: REPAIRS_UNDER_RULES,
    edits: edit(
      `${STORE}/repair/segment-repairs.ts`,
      "const compressor = isCompressed",
      "const compressor = false",
    ),
    shows: /unpacked/,
  },
  {
    name: "rules: a damaged index ends the round",
    rule: "only a damaged file waits",
    nodes: 3,
    conditions: REPAIRS_UNDER_RULES,
    edits: edit(
      `${STORE}/retention/trim-plan.ts`,
      "await this.#catalog.suspects.unlessDamaged(reading)",
      "await reading",
    ),
    shows: /stops a whole round/,
  },
];
