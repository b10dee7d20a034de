/** Deliberate bugs in the replacement of a leader that cannot commit, each of which the simulator must detect. */
import { type Conditions, edit, type Mutant } from "./mutant.ts";

const STALLED_LEADER = "cluster/stalled-leader.ts";
const RULE = "ARCHITECTURE: a leader is judged by its commits";
const NO_COMMIT = /a large write through node \d+ is committed beside the black hole/;

/** These runs have few clients and production ticks, so that many seconds beside a black hole take little time. */
export const BLACK_HOLES: Conditions = {
  mode: "black-holes",
  profile: {
    publishers: 1,
    subscribers: 1,
    clients: 0,
    roamers: 0,
    members: 0,
    tickMs: 50,
    thinkMs: 200,
    readMs: 200,
    calmFactor: 1,
    whimMs: 300,
    checkpointPeriodMs: 500,
    retentionPeriodMs: 500,
    goneAfterMs: 1_000,
  },
};

export const STALLED_LEADERS: readonly Mutant[] = [
  {
    name: "stalled leader: heartbeats count as progress",
    rule: RULE,
    nodes: 3,
    conditions: BLACK_HOLES,
    edits: edit("cluster/node.ts", "this.stalledLeader.tick();", ""),
    shows: NO_COMMIT,
  },
  {
    name: "stalled leader: the probe is small",
    rule: RULE,
    nodes: 3,
    conditions: BLACK_HOLES,
    edits: edit(STALLED_LEADER, "PROBE_BYTES = 48 * 1024", "PROBE_BYTES = 16"),
    shows: NO_COMMIT,
  },
  {
    name: "stalled leader: a learner's late writes are ignored",
    rule: RULE,
    nodes: 3,
    conditions: BLACK_HOLES,
    edits: edit(
      STALLED_LEADER,
      "isRested && canHelp()",
      "isRested && this.#options.voters().includes(id) && canHelp()",
    ),
    shows: NO_COMMIT,
  },
];
