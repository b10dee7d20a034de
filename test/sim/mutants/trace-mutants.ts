/** Deliberate bugs that make a trace claim too much. The simulator must detect each. */
import { PLENTY, type Profile } from "../profile.ts";
import { type Conditions, edit, type Mutant, SMALL_FILES } from "./mutant.ts";

const RULE = "docs/internals/delivery.md: a trace claims only what the state proves";
const NOT_ACKNOWLEDGED = /which never acknowledged it/;
const RECEIVED = /which has received it|receives it afterwards/;

/** Returns the conditions for runs with traces. A short `topicEmptyMs` speeds up the switch to the newest cluster version. */
function tracing(more: Partial<Profile>): Conditions {
  const others = { subscribers: 0, clients: 0, roamers: 0, members: 0, workers: 0, hasDelays: false };
  const pace = { hostileMs: 3_000, strokeMs: 400, topicEmptyMs: 20 };
  return { profile: { ...others, ...pace, publishers: 2, hasTraces: true, ...more } };
}

export const TRACED_DEVICES = tracing({ clients: 1, commandedDevices: 3 });
export const TRACED_QUEUES = tracing({ members: 2, workers: 2 });
export const TRACED_WORKERS = tracing({ members: 3, announcesClients: true });
const BRIDGED = { hasBridge: true, hasUsers: false, files: null, hostileMs: 6_000 };
export const TRACED_OUTAGES = tracing({ ...BRIDGED, bridgeLoss: "outage" });
export const TRACED_QOS_0_BRIDGE = tracing({ ...BRIDGED, bridgeLoss: "qos0" });
export const TRACED_UNDER_RETENTION = tracing({
  commandedDevices: 3,
  hasUsers: false,
  files: { ...SMALL_FILES, faultMs: 0, corruptionMs: 0 },
  thinkMs: 10,
  retentionBytes: 1_000,
  sessionBacklogBytes: 100,
  retentionPeriodMs: 50,
  // This member keeps everything, so it can trace the messages that the others have removed.
  memberSettings: { 1: { retentionBytes: PLENTY } },
});

export const TRACES: readonly Mutant[] = [
  {
    name: "traces: a drop is not recorded",
    rule: RULE,
    nodes: 3,
    conditions: TRACED_DEVICES,
    edits: edit(
      "src/protocols/mqtt/delivery/sender.ts",
      "this.exchanges.reporter.dropped({ source: progress.source, position }, reason, isCertain);",
      "",
    ),
    shows: NOT_ACKNOWLEDGED,
  },
  {
    name: "traces: a gap that retention left is not recorded",
    rule: RULE,
    nodes: 3,
    conditions: TRACED_UNDER_RETENTION,
    edits: edit(
      "src/protocols/mqtt/delivery/live-source.ts",
      "this.#sender.exchanges.reporter.noteDrop(LIVE, gapBetween(after, resumedAt, nowMs));",
      "",
    ),
    shows: NOT_ACKNOWLEDGED,
  },
  {
    name: "traces: a message that an earlier connection may have sent counts as dropped",
    rule: RULE,
    nodes: 3,
    conditions: TRACED_DEVICES,
    edits: edit("src/services/trace/session-trace.ts", "position > session.sentThrough", "true"),
    shows: RECEIVED,
  },
  {
    name: "traces: a consumer does not record the jobs that it skips",
    rule: RULE,
    nodes: 1,
    conditions: TRACED_QUEUES,
    edits: edit(
      "src/state-machine/consumers/job-outcomes.ts",
      'else if (outcome !== "done") {',
      "else if (false) {",
    ),
    shows: NOT_ACKNOWLEDGED,
  },
  {
    name: "traces: a message that a bridge sent on an earlier connection counts as dropped",
    rule: RULE,
    nodes: 1,
    conditions: TRACED_OUTAGES,
    edits: edit("src/services/consumers/sent-messages.ts", "lease.position > this.#through", "true"),
    shows: RECEIVED,
  },
  {
    name: "traces: a message that a bridge sent at QoS 0 counts as acknowledged",
    rule: RULE,
    nodes: 1,
    conditions: TRACED_QOS_0_BRIDGE,
    edits: edit("src/services/consumers/bridge/bridge.ts", "connection.terms?.isQos0 === true", "false"),
    shows: NOT_ACKNOWLEDGED,
  },
  {
    name: "traces: a worker has missed what it got through its shared subscription",
    rule: RULE,
    nodes: 1,
    conditions: TRACED_WORKERS,
    edits: edit("src/services/trace/client-trace.ts", "!mayBeShared(state, message)", "true"),
    shows: RECEIVED,
  },
];
