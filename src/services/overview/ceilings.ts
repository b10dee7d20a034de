/** The ceilings of the replicated state and of one node, each with its remedy. */
import { limits } from "../../base/limits/limits.js";
import type { Machine } from "../../state-machine/machine.js";
import type { Ceiling } from "./problems.js";

const DELETE_TOPICS = "Delete unused topics (`jangada topics delete --prefix PREFIX`)";
const END_SESSIONS = "End unused sessions (`jangada sessions rm CLIENT-ID`), or set `--max-session-expiry`.";
const CLEAR_RETAINED = `${DELETE_TOPICS}, or clear their retained messages with empty ones.`;
const REMOVE_CONSUMERS = "Remove unused consumers (`jangada consumer rm NAME`).";
const CANCEL_DELAYED = "Cancel delayed messages (`jangada delayed clear FILTER`, or `--of USER`).";
const MORE_MEMBERS = "Start more members of the shares that lag.";

export function stateCeilings(machine: Machine, topicsMax: number): Ceiling[] {
  const { sessions, subscriptions } = machine.sessionCounts();
  const { held, waiting } = machine.sharedCounts();
  const delayed = machine.delayedCounts();
  const rows = [
    ["topics", machine.topicCount, topicsMax, `${DELETE_TOPICS}, or raise \`--max-topics\`.`],
    ["sessions", sessions, limits.sessionsInStateMax, END_SESSIONS],
    ["subscriptions in sessions", subscriptions, limits.subscriptionsInStateMax, END_SESSIONS],
    ["consumers", machine.consumers.size, limits.consumersMax, REMOVE_CONSUMERS],
    ["retained messages", machine.retainedCount, limits.retainedMessagesMax, CLEAR_RETAINED],
    ["bytes of retained messages", machine.retainedBytes, limits.retainedBytesMax, CLEAR_RETAINED],
    ["delayed messages", delayed.messages, limits.delayedMessagesMax, CANCEL_DELAYED],
    ["bytes of delayed messages", delayed.bytes, limits.delayedBytesMax, CANCEL_DELAYED],
    ["unacknowledged messages of shares", held, limits.sharedHeldInStateMax, MORE_MEMBERS],
    ["waiting messages of shares", waiting, limits.sharedWaitingInStateMax, MORE_MEMBERS],
  ] as const;
  return rows.map(([subject, used, max, remedy]) => ({ subject, used, max, remedy, isReplicated: true }));
}

const NODE_REMEDIES = {
  "MQTT clients": "Move clients to other nodes, or raise `--max-connections`.",
  "HTTP connections": "Move clients to other nodes, or raise `--max-connections`.",
  sockets: "Raise the limit of open files (`LimitNOFILE`, `ulimit -n`), and restart the node.",
  "commands waiting for commit": "Publish in batches, spread publishers over the nodes, and check the disks.",
  "bytes held for sessions":
    "Remove unused sessions (`jangada sessions ls --sort lag`) and consumers (`jangada consumer ls`), or raise `--session-backlog-bytes`.",
};

export function nodeCeiling(subject: keyof typeof NODE_REMEDIES, used: number, max: number): Ceiling {
  return { subject, used, max, remedy: NODE_REMEDIES[subject] };
}
