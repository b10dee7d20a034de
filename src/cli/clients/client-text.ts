/** Formats the client list and the client report for a terminal. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { formatMessageCount, formatSpan } from "../../../common/format.ts";
import { isNoticedLater, outageText } from "../../base/texts/outage.ts";
import { timeText } from "../base/describe.ts";
import { counted } from "../base/output.ts";
import { lagText } from "../top/overview-text.ts";

type Report = Wire.ClientReport;
type ClientEvent = Report["events"][number];

/** The name of each state of the API, as the dashboard shows it. */
export const STATE_NAMES = {
  connected: "connected",
  away: "offline",
  left: "closed",
  refused: "refused",
  unknown: "never seen",
} as const;

export function rowCells(row: Wire.ClientList["clients"][number]): readonly string[] {
  const { id, edge, state, node, since, user, event, sharedId } = row;
  const place = state === "connected" ? `connected to node ${node}` : STATE_NAMES[state];
  const remark = sharedId ? "Several devices share this client id." : event?.reason;
  return [
    id,
    edge,
    place,
    `since ${timeText(since)}`,
    `lag ${lagText(row)}`,
    user === "" ? "no user" : `user ${user}`,
    ...(remark === undefined ? [] : [remark]),
  ];
}

/** Returns the lines of a report, with its newest `eventsMax` events. */
export function reportLines(report: Report, eventsMax: number): readonly string[] {
  const { id, state, diagnosis } = report;
  return [
    `${id}: ${STATE_NAMES[state]}`,
    diagnosis.reason,
    ...(diagnosis.remedy === "" ? [] : [diagnosis.remedy]),
    ...section(null, factLines(report)),
    ...section("Subscriptions", subscriptionLines(report)),
    ...section("Pending and missed messages, newest first", messageLines(report)),
    ...section("Events, newest first", eventLines(report, eventsMax)),
    ...section(null, report.history?.remedy ? [report.history.remedy] : []),
  ];
}

function section(title: string | null, lines: readonly string[]): readonly string[] {
  if (lines.length === 0) return [];
  return title === null ? ["", ...lines] : ["", `${title}:`, ...lines.map((line) => `  ${line}`)];
}

function factLines({ connection, session, will, events }: Report): readonly string[] {
  const [last] = events;
  const lagging = connection ?? session;
  const disconnect = events.find(({ kind }) => kind === "disconnected");
  const left = disconnect?.lastAt ?? session?.since;
  // A session does not record why its connection ended, so its time may be late too.
  const orEarlier = disconnect === undefined || isNoticedLater(disconnect) ? " or earlier" : "";
  const isOffline = connection === null && (session?.node ?? null) === null;
  const certificate = connection?.certificate ?? session?.certificate;
  const facts = {
    user: connection?.user ?? (last?.user || session?.user),
    certificate: certificate && `serial number ${certificate.serial}, from ${certificate.issuer}`,
    address: connection?.address,
    protocol: connection?.protocol && `${connection.protocol}${connection.encrypted ? " with TLS" : ""}`,
    "keep-alive":
      typeof connection?.keepAliveSeconds === "number" && keepAliveText(connection.keepAliveSeconds),
    "connected since": connection && timeText(connection.connectedAt),
    "offline since": isOffline && left !== undefined && timeText(left) + orEarlier,
    session: session && sessionText(session),
    lag: lagging && lagText(lagging),
    "last will": will && `${will.topic ?? "a topic that you may not read"}, QoS ${will.qos}`,
  };
  return Object.entries(facts).flatMap(([name, value]) => (value ? `${name}: ${value}` : []));
}

function keepAliveText(seconds: number): string {
  return seconds === 0 ? "off" : `${seconds} s`;
}

function sessionText({ kept, expirySeconds, endsAt }: NonNullable<Report["session"]>): string {
  if (!kept) return "not persistent, so it ends with the connection";
  if (endsAt !== null) return `persistent, expires at ${timeText(endsAt)}`;
  if (expirySeconds === null) return "persistent, never expires";
  return `persistent, expires ${formatSpan(expirySeconds * 1_000)} after a disconnect`;
}

function subscriptionLines({
  connection,
  session,
  subscriptions,
  subscriptionCount,
}: Report): readonly string[] {
  const lines = subscriptions.map(({ filter, qos }) => (qos === null ? filter : `${filter} (QoS ${qos})`));
  if (subscriptionCount > lines.length) return [...lines, `and ${subscriptionCount - lines.length} more`];
  return lines.length === 0 && (connection !== null || session?.kept) ? ["none"] : lines;
}

function messageLines({ messages = [], discardedSessions = [], deliveryWarning }: Report): readonly string[] {
  const explained = new Set<string>();
  const rows = messages.flatMap((row) => {
    const { id, topic, timestamp, state, reason, explanation, remedy } = row;
    const place = id === null ? ", no longer stored" : ` on ${topic}, event id ${id}`;
    const line = `${timeText(timestamp)}  ${state} (${reason})  ${formatMessageCount(row)}${place}`;
    if (explained.has(explanation)) return [line];
    explained.add(explanation);
    return [line, `  ${explanation} ${remedy ?? ""}`.trimEnd()];
  });
  const sessions = discardedSessions.map(
    (row) =>
      `${timeText(row.endedAt)}  session discarded (${row.reason})  with a backlog of ${formatMessageCount(row)}`,
  );
  const isExplained = [...explained].some((text) => text.startsWith(deliveryWarning?.reason ?? ""));
  const warning =
    deliveryWarning && !isExplained ? [`${deliveryWarning.reason} ${deliveryWarning.remedy}`] : [];
  return [...rows, ...sessions, ...warning];
}

function eventLines({ events }: Report, eventsMax: number): readonly string[] {
  const lines = events.slice(0, eventsMax).map(eventLine);
  const older = events.length - lines.length;
  return older === 0
    ? lines
    : [...lines, `and ${counted(older, "older event")}, which --limit ${events.length} shows`];
}

function eventLine(event: ClientEvent): string {
  const { kind, cause, node, address, topic, count, firstAt, lastAt, reason } = event;
  const notes = [
    reason,
    topic !== "" && `The topic is ${topic}.`,
    count > 1 && `This happened ${count} times since ${timeText(firstAt)}.`,
    outageText(event),
  ];
  const place = address === "" ? `node ${node}` : `node ${node}, from ${address}`;
  return `${timeText(lastAt)}  ${cause || kind} (${place})  ${notes.filter(Boolean).join(" ")}`;
}
