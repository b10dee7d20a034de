/** Derives a client's state, and the summary at the top of its report, from what is known about it. */
import { formatSpan } from "../../../../common/format.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { type TraceReason, unknown, wordingOf } from "../../trace/verdict.ts";
import { isRefusalEvent, mostRelevantEvent } from "./advice.ts";
import type { ClientAdvice, ClientReport, ExplainedEvent } from "./shapes.ts";

/**
 * A client is in a reconnect loop after `count` disconnects with the same cause within `withinMs`, until it
 * has had none for `quietMs`.
 */
const LOOP = { count: 3, withinMs: 15 * 60_000, quietMs: 5 * 60_000 };

/** For how long after its publish a missed message is part of the diagnosis. */
const MISSED_MS = 24 * 3_600_000;

const NEVER_SEEN =
  "Check the spelling of the id, the host and the port on the device, and any firewall in between. A node listens only on its own machine unless it is started with `--host`. A client that fails at TLS or sends no id is listed by its address.";

const NO_SESSION: ClientAdvice = {
  reason: "It has no session, so no messages are kept for it.",
  remedy:
    "They are kept only with Clean Start (Clean Session) off and, in MQTT 5, until the Session Expiry Interval has passed.",
};

/** A client's subscriptions end with its session, so its report cannot list the messages that it misses. */
const SEE_TRACE = "`jangada trace TOPIC --client ID` shows whether it has missed a topic's messages.";

interface Findings extends Pick<ClientReport, "connection" | "session" | "events" | "history" | "messages"> {
  /** Set if several devices use the client's id. */
  readonly sharedId?: ClientAdvice | undefined;
}

function loopOf(events: readonly ExplainedEvent[], nowMs: number): ClientAdvice | null {
  const last = events.find(({ kind }) => kind === "disconnected");
  if (last === undefined || last.remedy === "" || nowMs - last.lastAt > LOOP.quietMs) return null;
  const count = events
    .filter(({ kind, reason }) => kind === "disconnected" && reason === last.reason)
    .filter(({ lastAt }) => nowMs - lastAt <= LOOP.withinMs).length;
  if (count < LOOP.count) return null;
  return {
    reason: `It has lost its connection at least ${count} times in the last ${formatSpan(LOOP.withinMs)}. ${last.reason}`,
    remedy: last.remedy,
  };
}

function neverSeen(history: Findings["history"]): ClientAdvice {
  if (history?.durable === false)
    return {
      reason:
        "No node remembers a client with this id. It has not reached the cluster, or its node has restarted since.",
      remedy: NEVER_SEEN,
    };
  return {
    reason: "No node remembers a client with this id, so it has probably not reached the cluster.",
    remedy: NEVER_SEEN,
  };
}

/** Determines a client's state and explains any problem, such as a refused connection or a missed message. */
export function diagnose(findings: Findings, nowMs: number): Pick<ClientReport, "state" | "diagnosis"> {
  const { state, diagnosis } = diagnoseConnection(findings, nowMs);
  const missed = findings.messages?.find((row) => row.state !== "pending");
  if (missed === undefined || nowMs - missed.timestamp > MISSED_MS) return { state, diagnosis };
  const loss = `The client ${missed.state === "unknown" ? "may have" : "has"} missed a message. ${missed.explanation}`;
  return {
    state,
    diagnosis: {
      reason: `${diagnosis.reason} ${loss}`,
      remedy: joinRemedies(diagnosis.remedy, missed.remedy ?? ""),
      isProblem: true,
    },
  };
}

function joinRemedies(forClient: string, forMessage: string): string {
  if (forClient === "" || forMessage === "") return forClient + forMessage;
  return `${forClient} For the missed message: ${forMessage}`;
}

function adviceFor(reason: TraceReason): ClientAdvice {
  const { explanation, remedy } = wordingOf(unknown(reason));
  return { reason: explanation, remedy: remedy ?? "" };
}

/** Explains why messages are not kept for a client while it is offline. Returns `undefined` if they are. */
export function deliveryWarning(
  state: ClientReport["state"],
  session: Session | undefined,
  subscriptions: ClientReport["subscriptions"],
  lacksExpiry: boolean,
): ClientAdvice | undefined {
  if (session === undefined) {
    const { reason, remedy } = lacksExpiry ? adviceFor("no_session_expiry") : NO_SESSION;
    return state === "left" ? { reason, remedy: `${remedy} ${SEE_TRACE}` } : undefined;
  }
  if (!subscriptions.some(({ qos }) => qos === 0 || !session.isPersistent)) return undefined;
  const notPersistent = lacksExpiry ? "no_session_expiry" : "clean_session";
  return adviceFor(session.isPersistent ? "qos0_subscription" : notPersistent);
}

function diagnoseConnection(
  { connection, session, events, history, sharedId }: Findings,
  nowMs: number,
): Pick<ClientReport, "state" | "diagnosis"> {
  const node = connection?.node ?? session?.node ?? null;
  if (node !== null) {
    const refusal = mostRelevantEvent(events, connection?.connectedAt ?? session?.since ?? 0);
    const problem = sharedId ?? loopOf(events, nowMs) ?? refusal;
    const other = problem === refusal && refusal?.kind === "connect_refused";
    const also = other ? `Another client with this id tried from ${refusal.address}. ` : "";
    const reason = `It is connected to node ${node}. ${also}${problem?.reason ?? ""}`.trim();
    return {
      state: "connected",
      diagnosis: { reason, remedy: problem?.remedy ?? "", isProblem: problem !== null },
    };
  }
  const event = mostRelevantEvent(events, null);
  if (event === null && session === null && events.length === 0)
    return { state: "unknown", diagnosis: { ...neverSeen(history), isProblem: true } };
  const state = isRefusalEvent(event) ? "refused" : session === null ? "left" : "away";
  const { reason = "It is not connected, and no node remembers why it left.", remedy = "" } = event ?? {};
  const waiting = state === "away" ? " Its session waits for it." : "";
  return {
    state,
    diagnosis: { reason: reason + waiting, remedy, isProblem: state === "refused" || remedy !== "" },
  };
}
