/** Deliberate bugs in how a member handles a data directory that was restored from a copy. The simulator must detect each. */
import { CHANGING_MEMBERS, type Conditions, edit, type Mutant } from "./mutant.ts";

const COPY_GUARD = "cluster/copy-guard.ts";
const RULE = "docs/operations/cluster.md: a copy does not vote until the others show that this is safe";
const LOST_ENTRIES = /has committed log entries|applies another entry/;

/** These runs have short ticks and few other faults, so that the fault phase has time to revert several data directories. */
export const REVERTING: Conditions = {
  profile: {
    ...CHANGING_MEMBERS.profile,
    revertChance: 1,
    tickMs: 10,
    hostileMs: 4_000,
    strokeMs: 300,
    thinkMs: 80,
  },
};

export const COPIES: readonly Mutant[] = [
  {
    name: "copy: the copy votes",
    rule: RULE,
    nodes: 3,
    conditions: REVERTING,
    edits: edit(
      COPY_GUARD,
      "const end = {",
      "if (kind === MSG_VOTE || kind === MSG_PRE_VOTE) return true;\nconst end = {",
    ),
    shows: LOST_ENTRIES,
  },
  {
    name: "copy: the copy waits for only one other voter",
    rule: RULE,
    nodes: 3,
    conditions: REVERTING,
    edits: edit(COPY_GUARD, "this.#missingVoters().length > 0", "this.#reports.size === 0"),
    shows: LOST_ENTRIES,
  },
];
