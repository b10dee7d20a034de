/**
 * Finds the messages that an MQTT client has missed or has yet to acknowledge, for its report. It traces the
 * newest messages of each period in which a loss is likely, so the report always agrees with a trace.
 */
import { JangadaError } from "../../../base/errors.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import { type Drop, findDrop } from "../../../state-machine/drops.ts";
import { copyMessage, type StoredMessage } from "../../../state-machine/message.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { type FilterSet, filterSetOf } from "../../../topics/filter-set.ts";
import { traceClient } from "../../trace/client-trace.ts";
import { sourceFor } from "../../trace/trace.ts";
import {
  dropped,
  type TraceReason,
  type TraceSource,
  type Verdict,
  verdictOfDrop,
  wordingOf,
} from "../../trace/verdict.ts";
import { isConnectionEvent } from "./events.ts";
import type { DiscardedSessionRow, MessageRow, OversizedMessages, RecordedClientEvent } from "./shapes.ts";

/** How many of a period's newest messages are traced. */
const TRACED_MAX = 20;
/** How many of the newest recorded drops are examined, over all of the client's sessions. */
const DROPS_MAX = 16;
const ROWS_MAX = 50;
const FILTERS_MAX = 1_000;

/** The reasons for which a message is lost if it is published while the client is offline. */
const ONLY_WHILE_CONNECTED: readonly TraceReason[] = [
  "qos0_publish",
  "qos0_subscription",
  "clean_session",
  "no_session_expiry",
  "no_session",
];

type Source = Pick<NodeBroker, "state" | "messages" | "nowMs" | "head" | "eventId">;

export interface MessageQuestion {
  readonly clientId: string;
  /** The client's current topic filters. Only its node knows those of a non-persistent session. */
  readonly filters: readonly string[];
  /** The client's events, newest first. */
  readonly events: readonly RecordedClientEvent[];
  /** The messages that the nodes did not send because of the client's Maximum Packet Size. */
  readonly oversized: readonly OversizedMessages[];
  readonly mayRead: (topic: string) => boolean;
  /** Waits until this node's state is up to date. It is `null` if there is no leader to ask. */
  readonly readBarrier: (() => Promise<unknown>) | null;
}

export interface ClientMessages {
  readonly messages: MessageRow[];
  readonly discardedSessions: DiscardedSessionRow[];
}

/** The stream positions above `after` and up to `through`. `drop` is the record that covers them, if any. */
interface Period {
  readonly after: number;
  readonly through: number;
  readonly drop?: Drop;
}

/** A message that is pending or was missed. `topic` is `null` for a drop whose messages are no longer stored. */
interface Finding {
  readonly position: number;
  readonly topic: string | null;
  readonly atMs: number;
  readonly verdict: Verdict;
  readonly count: number;
  /** Whether older messages of the same period were left untraced. */
  readonly hasOlder: boolean;
}

export async function clientMessages(source: Source, question: MessageQuestion): Promise<ClientMessages> {
  const { sessions, discardedSessions, calendar } = source.state;
  const current = sessions.byClientId(question.clientId);
  const discarded = discardedSessions.of(question.clientId);
  const all = [...discarded.map(({ session }) => session), ...(current === undefined ? [] : [current])];
  const periods: Period[] = [
    ...(current === undefined ? [] : periodsOf(current, source.head)),
    ...discarded.flatMap(({ session, endedAt, succeededAt }) => [
      { after: session.live.through, through: endedAt },
      { after: endedAt, through: succeededAt ?? source.head },
    ]),
    ...all
      .flatMap(({ drops }) => drops)
      .slice(-DROPS_MAX)
      .map((drop) => ({ after: drop.after, through: drop.through, drop })),
  ];
  const traced = await findingsOf(source, question, filtersOf(all, question.filters), periods);
  const findings = [...traced, ...oversizedFindings(question, traced)].sort(
    (one, other) => other.position - one.position,
  );
  const withBacklog = discarded.toReversed().flatMap(({ reason, endedAtMs, endedAt, session }) => {
    const backlog = findings.filter(
      ({ position, verdict }) =>
        verdict.reason === reason && position > session.startedAt && position <= endedAt,
    );
    if (backlog.length === 0) return [];
    const wording = wordingOf({ state: "dropped", reason });
    return [{ reason, ...wording, endedAt: calendar.dateOf(endedAtMs), ...countOf(backlog) }];
  });
  return { messages: rowsOf(source, findings), discardedSessions: withBacklog };
}

/** Returns the time before the client's latest connect, and the backlog of a persistent session. */
function periodsOf({ isPersistent, openedAt, live }: Session, head: number): Period[] {
  const before = { after: 0, through: openedAt };
  return isPersistent ? [before, { after: live.through, through: head }] : [before];
}

/** Returns all filters that the client is known to have used, except those of shared subscriptions. */
function filtersOf(sessions: readonly Session[], current: readonly string[]): FilterSet {
  const stored = sessions.flatMap(({ subscriptions }) => subscriptions.filter(({ share }) => share === ""));
  const names = new Set([
    ...current.filter((name) => !name.startsWith("$share/")),
    ...stored.map(({ filter }) => filter),
  ]);
  return filterSetOf([...names].slice(0, FILTERS_MAX));
}

/** Returns the pending and missed messages of the periods, newest first. */
async function findingsOf(
  source: Source,
  { clientId, events, mayRead, readBarrier }: MessageQuestion,
  filters: FilterSet,
  periods: readonly Period[],
): Promise<Finding[]> {
  const findings: Finding[] = [];
  const traced = new Set<number>();
  const gaps = periods.flatMap(({ drop }) => (drop !== undefined && isGap(drop) ? [drop] : []));
  const viewFor = traceViews(source, readBarrier);
  for (const period of periods) {
    let stored = 0;
    let isCut = false;
    for await (const [message, hasOlder] of newestOf(source, filters, period)) {
      const { position, topic, timestampMs } = message;
      stored += 1;
      isCut ||= hasOlder;
      if (traced.has(position) || !mayRead(topic.name)) continue;
      traced.add(position);
      const verdict = await traceClient(await viewFor(message), message, clientId);
      // The gap has its own row. A message that is still stored is not among those that this node removed.
      if (verdict.reason === "removed" && findDrop(gaps, position) !== undefined) continue;
      const wasOffline = isOfflineAt(events, source.state.calendar.dateOf(timestampMs));
      if (verdict.state === "pending" || isMissed(verdict, message, wasOffline))
        findings.push({ position, topic: topic.name, atMs: timestampMs, verdict, count: 1, hasOlder });
    }
    const { drop } = period;
    if (drop === undefined) continue;
    // Add a row for those of the drop's messages that are no longer stored.
    const { through: position, atMs } = drop;
    const count = Math.max(0, drop.messages - stored);
    if (stored > 0 && !isGap(drop) && (isCut || count === 0)) continue;
    findings.push({
      position,
      topic: null,
      atMs,
      verdict: verdictOfDrop(drop),
      count,
      hasOlder: count === 0 || stored > 0,
    });
  }
  return findings;
}

/** Returns whether a drop stands for messages that retention removed, whose topics and number are not known. */
function isGap({ reason, messages }: Drop): boolean {
  return reason === "removed" && messages === 0;
}

/** Returns the drops for size that only the nodes remember, such as those of a clean session or at QoS 0. */
function oversizedFindings({ oversized, mayRead }: MessageQuestion, traced: readonly Finding[]): Finding[] {
  const tracedTopics = new Set(
    traced.filter(({ verdict }) => verdict.reason === "packet_too_large").map(({ topic }) => topic),
  );
  return oversized
    .filter(({ topic }) => mayRead(topic) && !tracedTopics.has(topic))
    .map(({ topic, position, timestampMs: atMs, isCertain, count }) => {
      const verdict = dropped("packet_too_large", isCertain, atMs);
      return { position, topic, atMs, verdict, count, hasOlder: true };
    });
}

/**
 * Returns a function that gives the view from which to trace a message. One read barrier serves the whole
 * report. If it fails, the report is still made, and an offline client's expired messages stay pending.
 */
function traceViews(
  source: Source,
  readBarrier: MessageQuestion["readBarrier"],
): (message: StoredMessage) => Promise<TraceSource> {
  let settled: TraceSource | undefined;
  return async (message) => {
    if (settled !== undefined) return settled;
    try {
      const view = await sourceFor(source, message, readBarrier);
      if (view.completeUntilMs > 0) settled = view;
      return view;
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      settled = await sourceFor(source, message, null);
      return settled;
    }
  };
}

/** Yields the newest stored messages of a period, each with whether older ones are left out before it. */
async function* newestOf(
  { messages }: Source,
  filters: FilterSet,
  { after, through }: Period,
): AsyncGenerator<readonly [StoredMessage, boolean]> {
  if (through <= after || filters.filters.length === 0) return;
  try {
    // Ask for one more than is traced, to learn whether there are older ones.
    const range = { last: TRACED_MAX + 1, sinceMs: 0, through, nowMs: 0 };
    const found: StoredMessage[] = [];
    let cursor = Math.max(after, await messages.startOfHistory(filters, range));
    while (cursor < through && found.length <= TRACED_MAX) {
      const page = await messages.matching(filters, cursor, TRACED_MAX + 1, through, true);
      // A trace does not look at the payload, which may be large.
      found.push(...page.messages.map((message) => copyMessage(message, { payload: new Uint8Array(0) })));
      if (page.next <= cursor) break;
      cursor = page.next;
    }
    for (const [at, message] of found.slice(-TRACED_MAX).entries())
      yield [message, at === 0 && found.length > TRACED_MAX];
  } catch (error) {
    // A member with a full disk reads no messages. The rest of the report is needed then too.
    if (!(error instanceof JangadaError)) throw error;
  }
}

function isOfflineAt(events: readonly RecordedClientEvent[], dateMs: number): boolean {
  return events.find((event) => isConnectionEvent(event) && event.lastAt <= dateMs)?.kind === "disconnected";
}

/** Returns whether a message was lost or, if its state is "unknown", whether there is a sign that it was. */
function isMissed({ state, reason, atMs }: Verdict, { retain }: StoredMessage, wasOffline: boolean): boolean {
  // A client gets the retained message when it subscribes again.
  if (state === "unknown" && retain) return false;
  // A verdict has a time if the message was dropped, or the session had ended.
  return atMs !== undefined || (wasOffline && ONLY_WHILE_CONNECTED.includes(reason));
}

function countOf(findings: readonly Finding[]): Pick<MessageRow, "count" | "countExact"> {
  return {
    count: findings.reduce((sum, { count }) => sum + count, 0),
    countExact: !findings.some(({ hasOlder }) => hasOlder),
  };
}

/**
 * Returns the report's rows, one for all messages with the same topic, state and reason. A row has their number,
 * and the event id and time of the newest.
 */
function rowsOf(source: Source, findings: readonly Finding[]): MessageRow[] {
  const groups = new Map<string, [Finding, ...Finding[]]>();
  for (const finding of findings) {
    const key = JSON.stringify([finding.topic, finding.verdict.state, finding.verdict.reason]);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [finding]);
    else group.push(finding);
  }
  return [...groups.values()].slice(0, ROWS_MAX).map((group) => {
    const [{ position, topic, atMs, verdict }] = group;
    const { explanation, remedy } = wordingOf(verdict);
    return {
      id: topic === null ? null : source.eventId(position),
      topic,
      timestamp: source.state.calendar.dateOf(atMs),
      ...countOf(group),
      state: verdict.state,
      reason: verdict.reason,
      explanation,
      // The remedy for an offline client is to read this report.
      remedy: verdict.reason === "offline" ? null : remedy,
    };
  });
}
