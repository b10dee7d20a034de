/** Deliberate bugs that reorder writes, make the cluster's time wrong, or leave clients waiting. The simulator must detect each. */
import type { Profile } from "../profile.ts";
import { type Conditions, edit, type Mutant, withLulls } from "./mutant.ts";

const MACHINE = "src/state-machine";
const CLOCK = "src/commands/log-clock.ts";
const SUBMITTER = "src/replica/submitting/submitter.ts";
const ORDER = "guarantees: a command that was given up does not overtake a later one";
const TIME = "guarantees: nothing happens early";
const SERVED = "guarantees: a node that looks well serves";
const EARLY = /^time: /;

/** Returns the conditions for runs with the given faults. The idle periods are very short, because these bugs do not depend on them. */
function struckBy(...mishaps: Profile["lulls"]["mishaps"]): Conditions {
  return withLulls({ mishaps, quietMs: [500], count: 6 });
}

export const PROMISES: readonly Mutant[] = [
  {
    name: "order: a batch has no deadline",
    rule: ORDER,
    nodes: 3,
    edits: edit(`${MACHINE}/machine.ts`, "state.timeMs > deadline.atMs", "false"),
    conditions: struckBy("cut"),
    shows: /^order: (the \S+ of \S+ takes effect|h\d)/,
  },
  {
    name: "order: a caller is answered before the deadline has passed",
    rule: ORDER,
    nodes: 3,
    // The second edit removes another safeguard that would hide the bug: an overdue batch is marked as late when it is resent.
    edits: [
      ...edit(SUBMITTER, "const DEADLINE_RATIO = 0.9;", "const DEADLINE_RATIO = 2;"),
      ...edit("src/replica/submitting/batch.ts", "markOverdue(batch.payload)", "batch.payload"),
    ],
    conditions: struckBy("cut"),
    shows: /^order: h\d/,
  },
  {
    name: "order: a publish does not name its connection",
    rule: ORDER,
    nodes: 3,
    edits: edit(`${MACHINE}/topics/rules/publish.ts`, "if (epoch === undefined)", "if (receipt === null)"),
    conditions: struckBy("freeze"),
    shows: /^order: v\d\S+ is stored behind/,
  },
  {
    name: "order: last words count after the next connection has published",
    rule: ORDER,
    nodes: 3,
    edits: edit(`${MACHINE}/topics/rules/publish.ts`, "endedConnections.recordPublish(connection);", ""),
    conditions: struckBy("cut", "freeze"),
    shows: /^order: v\d\S+ is stored behind/,
  },
  {
    name: "order: the last words of a connection that was taken over are dropped",
    rule: "guarantees: the last words of a client count",
    nodes: 3,
    edits: edit(
      `${MACHINE}/sessions/rules/session-lifecycle.ts`,
      "state.endedConnections.displaced(session, storedOwner, publisher, state.timeMs);",
      ";",
    ),
    conditions: struckBy("none"),
    shows: /the last words of/,
  },
  {
    name: "order: a late CONNECT takes over a newer connection",
    rule: ORDER,
    nodes: 3,
    edits: edit(`${MACHINE}/sessions/rules/session-commands.ts`, "return OVERTAKEN;", ";"),
    conditions: struckBy("cut"),
    shows: /^order: the CONNECT/,
  },
  {
    name: "order: a CONNECT that waited at a frozen node counts as new",
    rule: ORDER,
    nodes: 3,
    edits: edit("src/replica/local-broker.ts", "Math.ceil(this.#options.stalls?.unreadMs() ?? 0)", "0"),
    conditions: struckBy("freeze"),
    shows: /^order: the CONNECT/,
  },
  {
    name: "order: a request that waited at a frozen node counts as new",
    rule: ORDER,
    nodes: 3,
    edits: edit("src/replica/admission/process-checks.ts", "unreadMs() > limits.submitTimeoutMs", "false"),
    conditions: struckBy("freeze"),
    shows: /^order: h\d/,
  },
  {
    name: "time: an entry keeps the date of its origin",
    rule: TIME,
    nodes: 3,
    edits: edit("cluster/engine/raft-core.ts", "dating.dated(payload, time)", "payload"),
    conditions: withLulls({ mishaps: ["cut", "outage"] }, { movers: 0, writers: 0 }),
    shows: EARLY,
  },
  {
    name: "time: a node that starts takes the last entry's time for the present",
    rule: TIME,
    nodes: 3,
    edits: edit(CLOCK, "#term: number | null = null;", "#term = Infinity;"),
    conditions: withLulls({ mishaps: ["restart", "outage"] }),
    shows: EARLY,
  },
  {
    name: "time: a node's own wall clock slows its time down",
    rule: TIME,
    nodes: 3,
    edits: edit(
      CLOCK,
      "this.#timeMs += monotonicMs - this.#monotonicMs;",
      "this.#timeMs += (monotonicMs - this.#monotonicMs) * (this.#options.clock.nowMs() < this.#timeMs + this.#offsetMs - SLACK_MS ? 0.5 : 1);",
    ),
    conditions: withLulls({ mishaps: ["none"], quietMs: [45_000] }),
    shows: EARLY,
  },
  {
    name: "time: entries do not tell that the log's time lags",
    rule: TIME,
    nodes: 3,
    edits: edit("src/commands/patch-header.ts", "hasDeadline && lagMs > 0", "false"),
    conditions: struckBy("outage"),
    shows: EARLY,
  },
  {
    name: "time: an edge does not take its member's time",
    rule: TIME,
    nodes: 3,
    edits: edit(CLOCK, "this.heard({ ...report, ageMs, term: 0 });", ""),
    conditions: withLulls({ mishaps: ["restart", "outage", "cut"] }, { hasEdges: true }),
    shows: EARLY,
  },
  {
    name: "time: a follower's uptime moves the time of the cluster",
    rule: TIME,
    nodes: 3,
    edits: [
      ...edit(
        CLOCK,
        "this.#lookedUptimeMs = upMs;",
        "this.#lookedUptimeMs = upMs; if (uptimeGainMs > SLACK_MS && !this.#options.isReadyLeader()) this.#timeMs += uptimeGainMs;",
      ),
      ...edit("src/commands/patch-header.ts", "!== timeMs", "< timeMs"),
    ],
    conditions: struckBy("none"),
    shows: /^time: |the date is \S+ ms ahead/,
  },
  {
    name: "time: downtime that the clocks show only after the start does not count",
    rule: "outages: downtime of the whole cluster counts",
    nodes: 1,
    edits: edit("src/replica/maintenance/timekeeper.ts", "clock.missedDowntime(command)", "null"),
    conditions: withLulls({ count: 0 }),
    shows: /ended during the downtime/,
  },
  {
    name: "time: a schedule forgets its last occurrence",
    rule: "schedules: an occurrence is published once",
    nodes: 1,
    edits: edit(`${MACHINE}/delays/rules/recur.ts`, "waiting.lastDateMs = dateMs;", ""),
    conditions: withLulls(
      { count: 0 },
      { wrongClocks: "any", hasDelays: true, hasSchedules: true, hostileMs: 30_000, strokeMs: 1_000 },
    ),
    shows: /^delayed: /,
  },
  {
    name: "time: a schedule with a wildcard stops when the clocks are set back",
    rule: "schedules: an occurrence is published once",
    nodes: 1,
    edits: edit(`${MACHINE}/delays/rules/recur.ts`, "!hasFixedTime(schedule)", "false"),
    conditions: withLulls(
      { count: 0 },
      { wrongClocks: "any", hasDelays: true, hasSchedules: true, hostileMs: 30_000, strokeMs: 1_000 },
    ),
    shows: /^delayed: /,
  },
  {
    name: "served: a pull is not made anew after its node counted as down",
    rule: SERVED,
    nodes: 3,
    edits: edit("src/node/serving.ts", "consumers.pulls.askAgain();", ""),
    conditions: withLulls({ mishaps: ["freeze"], quietMs: [500] }, { hasEdges: true }),
    shows: /a pull at \S+ waits on/,
  },
  {
    name: "served: a node that is cut off keeps its subscribers",
    rule: SERVED,
    nodes: 3,
    edits: edit("src/replica/watches/contact-watch.ts", "lifecycle.cutOffIs(true);", ";"),
    conditions: struckBy("cut"),
    shows: /is cut off, and keeps/,
  },
  {
    name: "served: a node backs off although the way is open again",
    rule: SERVED,
    nodes: 3,
    edits: [
      ...edit("src/replica/submitting/commit-progress.ts", "this.#probe(incarnation);", ";"),
      ...edit("src/node/serving.ts", "submitter.leaderFound()", "submitter.proposeAgain()"),
    ],
    conditions: struckBy("cut", "one-way cut"),
    shows: /is ready, and commits/,
  },
];
