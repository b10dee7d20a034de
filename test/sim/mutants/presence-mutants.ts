/** Deliberate bugs in presence tracking and in the `$clients/` announcements, each of which the simulator must detect. */
import { edit, type Mutant, withTabs } from "./mutant.ts";

const MACHINE = "src/state-machine";
const TABLE = `${MACHINE}/presence/presences.ts`;
const NODE_COMMANDS = `${MACHINE}/sessions/rules/node-commands.ts`;
const SERVICE = "src/services/presences.ts";
const NOT_OUTLIVED = "no presence outlives its connections";
const HELD = "a live holder at a connected node is present";
const AGREES = "$clients/ID says whether the client is connected";
/** These runs have few other faults, so that a node survives a partition that is long enough to have it declared dead. */
const CUT_OFF = withTabs({ strokeMs: 2_000, thinkMs: 100, goneAfterMs: 20, hostileMs: 4_000 });
/** With these limits, the node often refuses commands because it is overloaded. */
const TIGHT_SUBMITTER = {
  proposalBytesTarget: 80,
  proposalsInFlightMax: 1,
  submitBytesMax: 1_000,
  submitCommandsMax: 5,
  submitTimeoutMs: 1_000,
};
const ANNOUNCED = withTabs({ announcesClients: true, roamers: 3 });

export const PRESENCE: readonly Mutant[] = [
  {
    name: "presence: the holds of a dead node stay",
    rule: NOT_OUTLIVED,
    nodes: 3,
    conditions: CUT_OFF,
    edits: edit(NODE_COMMANDS, "state.presences.releaseAll(command.node, state.timeMs)", "false"),
    shows: /appear where|outlives/,
  },
  {
    name: "presence: the holds of a node's last process stay",
    rule: NOT_OUTLIVED,
    nodes: 1,
    conditions: withTabs(),
    edits: edit(NODE_COMMANDS, "state.presences.releaseAll(node.owner.node, state.timeMs);", ""),
    shows: /appear where|outlives/,
  },
  {
    name: "presence: a release that fails is not repeated",
    rule: NOT_OUTLIVED,
    nodes: 3,
    conditions: withTabs({ strokeMs: 400, submit: TIGHT_SUBMITTER }),
    edits: edit(SERVICE, 'if (result.kind === "failed") this.#retry(hold, RETRY_MS);', "if (false) {}"),
    shows: /outlives its connection/,
  },
  {
    name: "presence: the leader does not tick for the end of a grace",
    rule: NOT_OUTLIVED,
    nodes: 1,
    conditions: withTabs(),
    edits: edit(`${MACHINE}/machine.ts`, "active.nextDueMs(hasCapacity)", "active.nextDueMs(false)"),
    shows: /outlives its connections/,
  },
  {
    name: "presence: a revocation leaves the hold",
    rule: "a presence needs the right to write its topic",
    nodes: 1,
    conditions: withTabs({ hasUsers: true, strokeMs: 1_000 }),
    edits: edit(SERVICE, "isTouched(request.identity) && !this.#mayHold(request)", "false"),
    shows: /outlives the right/,
  },
  {
    name: "presence: a short grace cuts a longer one short",
    rule: "a presence lasts for the grace of each holder",
    nodes: 1,
    conditions: withTabs(),
    edits: edit(TABLE, "if (endsAtMs > presence.endsAtMs)", "if (true)"),
    shows: /appear where/,
  },
  {
    name: "presence: a return within the grace does not call the end off",
    rule: "a reload is no event",
    nodes: 1,
    conditions: withTabs(),
    edits: edit(
      TABLE,
      "presence.holders.add(holder);",
      "presence.holders.add(holder); const { dueMs } = presence;",
    ).concat(edit(TABLE, "this.#holders += 1;", "this.#holders += 1; presence.dueMs = dueMs;")),
    shows: /appear where/,
  },
  {
    name: "presence: every holder arrives",
    rule: "several tabs are one presence",
    nodes: 1,
    conditions: withTabs(),
    edits: edit(`${MACHINE}/presence/rules/presence-commands.ts`, "present === undefined ||", "true ||"),
    shows: /arrives twice in a row/,
  },
  {
    name: "presence: a node that was taken for dead does not hold again",
    rule: HELD,
    nodes: 3,
    conditions: CUT_OFF,
    edits: edit("src/node/serving.ts", "isSameOwner(effect.of, sessions.owner)", "false"),
    shows: /is open, and not present/,
  },
  {
    name: "presence: a node does not hold again after a snapshot",
    rule: HELD,
    nodes: 3,
    conditions: { profile: { ...CUT_OFF.profile, snapshotLogBytes: 300 } },
    edits: edit("src/node/serving.ts", "onForgotten();\n    },\n    onLeader", "}, onLeader"),
    shows: /is open, and not present/,
  },
  {
    name: "presence: a checkpoint keeps a presence that has ended",
    rule: "a snapshot equals replay",
    nodes: 1,
    conditions: withTabs(),
    edits: edit(TABLE, "this.#changed.set(presence.number, null);", ""),
    shows: /another state|was seen before|two presences/,
  },
  {
    name: "presence of clients: those of a node's last process stay connected",
    rule: AGREES,
    nodes: 1,
    conditions: ANNOUNCED,
    edits: edit(NODE_COMMANDS, 'state.presences.noteClient(session, "node_down");', ";"),
    shows: /are retained where|comes twice in a row/,
  },
  {
    name: "presence of clients: a connection that is taken over does not go",
    rule: "a client's announcements alternate",
    nodes: 1,
    conditions: ANNOUNCED,
    edits: edit(
      `${MACHINE}/sessions/rules/session-lifecycle.ts`,
      "state.presences.noteClient(session, announced);",
      'if (reason !== "taken_over") state.presences.noteClient(session, announced);',
    ),
    shows: /comes twice in a row/,
  },
  {
    name: "presence of clients: turning it off leaves the retained messages",
    rule: AGREES,
    nodes: 1,
    conditions: ANNOUNCED,
    edits: edit(`${MACHINE}/presence/rules/presence-commands.ts`, "retained.delete(topic.id);", ";"),
    shows: /are retained where/,
  },
];
