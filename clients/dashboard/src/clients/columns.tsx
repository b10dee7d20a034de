/** The column definitions of the client list. */
import type { VNode } from "preact";
import { formatNumber } from "../../../../common/format.ts";
import { ageOf, LAG, rateColumn, USER } from "../columns.tsx";
import type { Column } from "../grid.tsx";
import { Name } from "../name.tsx";
import { hashOf, type Route } from "../route.ts";
import { cut } from "../topic/message.tsx";
import { type ClientEvent, type FoundClient, writeName } from "./api.ts";
import { isRefusal, PROTOCOL_LABELS, StateMark } from "./parts.tsx";

/**
 * The maximum length of the subscription filters shown in a row. The client's detail page shows them in full.
 */
const FILTERS_CHARACTERS_MAX = 80;

/** Display text for the client event causes whose code would be unclear on its own. */
const CAUSES: Readonly<Record<string, string>> = {
  ack_timeout: "acknowledged nothing",
  disconnected: "clean disconnect",
  ended: "complete",
  identifier_rejected: "bad client id",
  keep_alive_timeout: "keep-alive timeout",
  kicked: "by an operator",
  login_required: "no credentials",
  not_authorized: "no permission",
  shutting_down: "node stopped",
  taken_over: "replaced by a new connection",
  tls_expected: "plain text at TLS port",
  tls_unexpected: "TLS at plain port",
};

const SUBJECTS: Readonly<Record<string, string>> = {
  publish_refused: "publish: ",
  subscribe_refused: "subscribe: ",
  will_refused: "will: ",
};

function inShort({ kind, cause, count, reasonCode = 0, reasonString }: ClientEvent): string {
  if (reasonString) return `said "${cut(reasonString, FILTERS_CHARACTERS_MAX)}"`;
  if (reasonCode !== 0) return `disconnected with code 0x${reasonCode.toString(16).padStart(2, "0")}`;
  const words = CAUSES[cause] ?? cause.replaceAll("_", " ").replace(/^tls/, "TLS");
  return `${SUBJECTS[kind] ?? ""}${words}${count > 1 ? ` ×${formatNumber(count)}` : ""}`;
}

function Details({ event, subscriptions, sharedId }: FoundClient): VNode | null {
  if (sharedId) return <span class="client-details wrapping failure">several devices share this id</span>;
  const filters = subscriptions.join(", ");
  if (event === null && filters === "") return null;
  return event === null ? (
    <span class="client-details wrapping" title={filters}>
      <bdi>{cut(filters, FILTERS_CHARACTERS_MAX)}</bdi>
    </span>
  ) : (
    <span
      class={isRefusal(event) ? "client-details wrapping failure" : "client-details wrapping"}
      title={event.reason}
    >
      <bdi>{inShort(event)}</bdi>
    </span>
  );
}

/**
 * Returns the first columns of the client list. The link to each client preserves the current search, so that
 * the user can return to the same list.
 */
export function leadingColumns(route: Route): readonly Column<FoundClient>[] {
  return [
    {
      name: "Client",
      sort: "id",
      cell: (client) => (
        <Name text={client.id} href={hashOf("clients", { ...route, client: writeName(client) })} />
      ),
    },
    { name: "State", cell: ({ state }) => <StateMark state={state} /> },
    { name: "Reason or filters", cell: (client) => <Details {...client} /> },
    { name: "Since", cell: ({ since }) => ageOf(since) },
  ];
}

export const CONNECTION_COLUMNS: readonly Column<FoundClient>[] = [
  USER,
  { name: "By", cell: ({ edge }) => PROTOCOL_LABELS[edge] },
  { name: "From", cell: ({ address }) => <Name text={address || "-"} /> },
  { name: "Node", cell: ({ node }) => <Name text={node ?? "-"} /> },
];

/**
 * Wraps a rate column so that it is blank for clients that are not connected. Rows of zeros would make the
 * active clients harder to spot.
 */
function whileConnected(column: Column<FoundClient>): Column<FoundClient> {
  return { ...column, cell: (client) => (client.state === "connected" ? column.cell(client) : "") };
}

export const STATISTICS_COLUMNS: readonly Column<FoundClient>[] = [
  { ...LAG, cell: (client) => (client.state === "connected" || client.hasSession ? LAG.cell(client) : "") },
  whileConnected(rateColumn("In/s", "messagesIn")),
  whileConnected(rateColumn("Out/s", "messagesOut")),
  whileConnected(rateColumn("B/s in", "bytesIn")),
  whileConnected(rateColumn("B/s out", "bytesOut")),
];

export const keyOf = (client: FoundClient): string => writeName(client);
