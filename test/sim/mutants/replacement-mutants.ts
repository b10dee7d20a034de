/** Deliberate bugs in the automatic replacement of members, each of which the simulator must detect. */
import { CHANGING_MEMBERS, type Conditions, edit, type Mutant } from "./mutant.ts";

const EMPTY_NODE = "src/node/empty-node.ts";
const ONE_DIRECTORY = "ARCHITECTURE: a node id belongs to one data directory";

/** These runs have short ticks and few other faults, so that a replacement can finish within the fault phase. */
export const REPLACING: Conditions = {
  profile: { ...CHANGING_MEMBERS.profile, tickMs: 10, hostileMs: 4_000, strokeMs: 200, thinkMs: 80 },
};

export const REPLACEMENTS: readonly Mutant[] = [
  {
    name: "replacement: a wiped member votes under its old identity when its peers are silent",
    rule: ONE_DIRECTORY,
    nodes: 3,
    conditions: REPLACING,
    edits: edit(
      EMPTY_NODE,
      "every(({ id }) => this.#confirmsNew(id))",
      "every(({ id }) => !this.#resultOf(id))",
    ),
    shows: /under its old identity/,
  },
  {
    name: "replacement: a member that is wiped again votes under its old identity",
    rule: ONE_DIRECTORY,
    nodes: 3,
    conditions: REPLACING,
    edits: edit(EMPTY_NODE, "toTag !== tag", "to === config.nodeId"),
    shows: /under its old identity/,
  },
  {
    name: "replacement: the old member is removed although its disk has returned",
    rule: "a replacement never displaces a member that is alive",
    nodes: 3,
    conditions: REPLACING,
    edits: edit("cluster/member-replacements.ts", "id: successor,", "id: hasReturned ? old : successor,"),
    shows: /which has its disk/,
  },
];
