/** Deliberate bugs in bridges, each of which the simulator must detect. */
import { bridging, edit, type Mutant } from "./mutant.ts";

const BRIDGE = "src/services/consumers/bridge";
const OF_ONE_NODE = { nodes: 1, conditions: bridging() } as const;

export const BRIDGES: readonly Mutant[] = [
  {
    name: "bridges: a message is acknowledged before its commit",
    rule: "what comes in is acknowledged after its commit",
    ...OF_ONE_NODE,
    edits: edit(`${BRIDGE}/inbound.ts`, "this.#waiting.add(waiting);", "acknowledge();"),
    shows: /before its commit/,
  },
  {
    name: "bridges: a message that could not be stored is acknowledged",
    rule: "what comes in is acknowledged after its commit",
    nodes: 1,
    conditions: bridging({ hasFullDisks: true }),
    edits: edit(`${BRIDGE}/inbound.ts`, 'if (result.kind === "failed")', "if (false)"),
    shows: /before its commit/,
  },
  {
    name: "bridges: what came in goes out again from a backlog",
    rule: "nothing echoes",
    nodes: 1,
    conditions: bridging({ ceilings: { jobsMax: 3, delayedMessagesMax: 8 } }),
    edits: edit(
      "src/services/consumers/fills.ts",
      "message.sessionNumber === sessionNumberOf(consumer)",
      "false",
    ),
    shows: /never to read|echoes/,
  },
  {
    name: "bridges: a message is done once it is sent",
    rule: "the other broker's PUBACK moves the cursor",
    ...OF_ONE_NODE,
    edits: edit(
      `${BRIDGE}/outbound.ts`,
      "this.#queue.pop();",
      'this.#queue.pop(); if (message !== null) this.#parts.acks.add(ackOf(taken.lease, "done"));',
    ),
    shows: /which its endpoint never said|which it has finished/,
  },
  {
    name: "bridges: the newest open message is sent first",
    rule: "each topic is sent in order",
    ...OF_ONE_NODE,
    edits: edit(`${BRIDGE}/outbound.ts`, "one.number - other.number", "other.number - one.number"),
    shows: /after a later one/,
  },
  {
    name: "bridges: the window outgrows the Receive Maximum",
    rule: "MQTT-3.3.4-7",
    ...OF_ONE_NODE,
    edits: edit(
      `${BRIDGE}/outbound.ts`,
      "this.#window < this.#parts.sendMax",
      "this.#window <= this.#parts.sendMax",
    ),
    shows: /exceeds the Receive Maximum/,
  },
  {
    name: "bridges: one lost connection makes a dead letter",
    rule: "an outage is a backlog",
    ...OF_ONE_NODE,
    edits: edit(`${BRIDGE}/poison-message-detector.ts`, "Math.max(ENDS_MIN, settings.maxAttempts)", "1"),
    shows: /as dead, which its endpoint never said/,
  },
];
