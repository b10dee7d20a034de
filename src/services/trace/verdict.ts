/**
 * The states and reasons with which a trace says what became of a message, and their wording. Read this folder
 * in the following order:
 *
 * - trace.ts finds the message, and pages through its readers.
 * - client-trace.ts finds the session that a client had when the message was published.
 * - session-trace.ts and shared-trace.ts derive the state from a session or a shared subscription.
 *
 * A state other than "unknown" is a claim, and must be provable from the replicated state.
 */
import type { NodeBroker } from "../../replica/broker.ts";
import { type Drop, findDrop } from "../../state-machine/drops.ts";
import type { StoredMessage } from "../../state-machine/message.ts";

export const TRACE_STATES = ["pending", "acknowledged", "dropped", "not_subscribed", "unknown"] as const;
export type TraceState = (typeof TRACE_STATES)[number];

export const USE_PERSISTENT_SESSION =
  "Connect with Clean Start (Clean Session) off and, in MQTT 5, with a Session Expiry Interval above 0.";

/**
 * The explanation and the remedy, if there is one, for each reason. A client report quotes the explanation of a
 * loss after sentences about the client, so that explanation must name its subject.
 */
const REASONS = {
  acknowledged: ["The receiver acknowledged it."],
  offline: [
    "The client is offline, and gets it when it resumes its session.",
    "`jangada clients show ID` says why the client left.",
  ],
  unacknowledged: [
    "It has been sent or is about to be, and no acknowledgement has been recorded yet.",
    "If this lasts, check that the receiver acknowledges its messages and keeps up.",
  ],
  queued: [
    "It is waiting for a receiver that can take it.",
    "If this lasts, start more subscribers or workers.",
  ],
  retrying: [
    "Its delivery failed, and it is waiting for a retry or to become a dead letter.",
    "`jangada consumer show NAME` has the last error.",
  ],
  paused: [
    "The consumer is paused, or its user may not read its topics.",
    "See `jangada consumer show NAME`.",
  ],
  expired: [
    "The message's expiry interval (TTL) ran out before it was acknowledged.",
    "Publish with an expiry that is longer than the receiver stays offline, or with none.",
  ],
  packet_too_large: [
    "The message is larger than the Maximum Packet Size that the client gave in CONNECT.",
    "Publish a smaller message, or raise the client's Maximum Packet Size.",
  ],
  not_authorized: [
    "The client had no permission to read the topic.",
    "`jangada access why` shows whether a grant is missing or a deny rule applies.",
  ],
  rejected: [
    "The client responded to the message with a failure reason code.",
    "Look for the cause in the client's own log.",
  ],
  removed: [
    "Retention removed the message, or messages around it, before the receiver had caught up.",
    "Raise --session-backlog-bytes, or keep the topic's messages for longer.",
  ],
  backlog_full: ["The backlog of the shared subscription was full.", "Add subscribers to it."],
  session_ended: ["The session of the subscriber to which it was assigned ended."],
  skipped: ["The consumer skipped it, because its filters or its bridge's settings no longer included it."],
  discarded: ["An operator discarded its job."],
  dead_letter: [
    "Its delivery failed for good, and it became a dead letter.",
    "Fix the cause, and run `jangada consumer redrive NAME`.",
  ],
  qos0_publish: [
    "The message was published at QoS 0, which is neither acknowledged nor kept for an offline client.",
    "Publish at QoS 1.",
  ],
  qos0_subscription: [
    "The subscription has QoS 0, which is neither acknowledged nor kept for an offline client.",
    "Subscribe at QoS 1.",
  ],
  session_expired: [
    "The client's session expired while it was offline.",
    "Raise the client's Session Expiry Interval, and the node's --max-session-expiry if it is set.",
  ],
  clean_start: [
    "The client connected with Clean Start, which discarded its session.",
    "Connect with Clean Start (Clean Session) off.",
  ],
  session_removed: ["An operator removed the client's session, or its user."],
  clean_session: [
    "The client's session ends with its connection, so nothing is kept while it is offline, and its acknowledgements are not recorded.",
    USE_PERSISTENT_SESSION,
  ],
  no_session_expiry: [
    "The client has Clean Start off but no Session Expiry Interval, so its session ends with its connection, and nothing is kept while it is offline.",
    "Set a Session Expiry Interval above 0 in the client's CONNECT.",
  ],
  no_session: [
    "No persistent session of this client id is known for that time. It may have had a clean session or none, or its session ended too long ago.",
    USE_PERSISTENT_SESSION,
  ],
  event_stream: ["The client is an event stream, which does not acknowledge messages."],
  no_subscription: [
    "None of the session's subscriptions matches the topic.",
    "Compare the topic with the filters in `jangada clients show ID`.",
  ],
  subscribed_later: [
    "The client subscribed after the message was published.",
    "Subscribe before publishing, or publish with the retain flag.",
  ],
  no_local: ["The receiver published it itself, and does not get its own messages (No Local)."],
  subscription_changed: ["The subscription began or changed after the message was published."],
  shared_subscription: [
    "The client gets the topic through a shared subscription, which does not record which of its subscribers got a message.",
  ],
  retained: [
    "The client subscribed later, and may have got it as a retained message, which is not recorded.",
  ],
  aged_out: ["So many messages were dropped since then that the record for this one has aged out."],
  not_recorded: [
    "The message was published before the cluster began to record dropped messages, with cluster version 10.",
  ],
} as const satisfies Record<string, readonly [explanation: string, remedy?: string]>;

export type TraceReason = keyof typeof REASONS;
export const TRACE_REASONS = Object.keys(REASONS) as [TraceReason, ...TraceReason[]];

/** What became of one message at one reader. */
export interface Verdict {
  readonly state: TraceState;
  readonly reason: TraceReason;
  /** Replaces the reason's explanation. */
  readonly explanation?: string;
  /** A sentence to follow the reason's explanation. */
  readonly detail?: string;
  /** Replaces the reason's remedy. */
  readonly remedy?: string;
  /** When the message was dropped or the session ended, in log time. */
  readonly atMs?: number;
}

/** The parts of a node that a trace reads. */
export interface TraceSource extends Pick<NodeBroker, "state" | "messages" | "nowMs"> {
  /** A log time such that `state` has everything that was committed before it, or 0 if none is known. */
  readonly completeUntilMs: number;
}

const ACKNOWLEDGED: Verdict = { state: "acknowledged", reason: "acknowledged" };

const BRIDGED_AT_QOS_0: Verdict = {
  state: "unknown",
  reason: "qos0_subscription",
  explanation: "The other broker announced Maximum QoS 0, so it does not acknowledge what the bridge sends.",
  remedy: "Allow QoS 1 on the other broker.",
};

export function pending(reason: TraceReason): Verdict {
  return { state: "pending", reason };
}

export function unknown(reason: TraceReason): Verdict {
  return { state: "unknown", reason };
}

export function notSubscribed(reason: TraceReason): Verdict {
  return { state: "not_subscribed", reason };
}

/** Returns "dropped", or "unknown" with the same reason if the message may have arrived nevertheless. */
export function dropped(reason: TraceReason, isCertain: boolean, atMs: number): Verdict {
  if (isCertain) return { state: "dropped", reason, atMs };
  return { state: "unknown", reason, atMs, detail: "The message may have arrived all the same." };
}

export function wordingOf(verdict: Verdict): { explanation: string; remedy: string | null } {
  const [usualExplanation, usualRemedy = null] = REASONS[verdict.reason];
  const { explanation = usualExplanation, detail, remedy = usualRemedy } = verdict;
  return { explanation: detail === undefined ? explanation : `${explanation} ${detail}`, remedy };
}

export function verdictOfDrop({ reason, isCertain, atMs }: Drop): Verdict {
  if (reason === "unconfirmed") return BRIDGED_AT_QOS_0;
  return reason === "forgotten" ? unknown("aged_out") : dropped(reason, isCertain, atMs);
}

/** Returns whether a drop of this message would have been recorded. */
export function isRecorded({ state }: TraceSource, { position }: StoredMessage): boolean {
  return position > state.recordingStart.drops;
}

/** Returns whether the records that cluster version 11 added cover this message. */
export function isUnconfirmedRecorded(state: TraceSource["state"], { position }: StoredMessage): boolean {
  return position > state.recordingStart.unconfirmed;
}

/** Returns the verdict on a QoS 1 or 2 message that was due to a reader, and that the reader has passed. */
export function verdictOfPassed(
  source: TraceSource,
  message: StoredMessage,
  drops: readonly Drop[],
): Verdict {
  const drop = findDrop(drops, message.position);
  if (drop !== undefined) return verdictOfDrop(drop);
  return isRecorded(source, message) ? ACKNOWLEDGED : unknown("not_recorded");
}

/** How far another node's estimate of the log time may differ from this node's. */
export const CLOCK_SPREAD_MS = 1_000;

/** Returns whether a message has expired for every node, so that none will send it any more. */
export function hasExpiredEverywhere(source: TraceSource, { expiresAtMs }: StoredMessage): boolean {
  return expiresAtMs !== 0 && expiresAtMs + CLOCK_SPREAD_MS <= source.completeUntilMs;
}
