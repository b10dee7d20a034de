/** The API calls of the Clients tab, and the encoding of the selected client and the search in the URL. */
import type * as Api from "../../../js/src/wire.ts";
import { type Client, read, request } from "../api.ts";
import { unlessGone } from "../unchanged.ts";

export const STATES = ["refused", "connected", "away", "left"] as const;
export type State = (typeof STATES)[number];
export type ClientEvent = ClientReport["events"][number];

export interface ClientName extends Pick<Client, "id" | "edge"> {
  readonly node: string | null;
}

export type FoundClient = ClientList["clients"][number];
export type ResponseCoverage = Pick<ClientList, "nodeId" | "unanswered">;
export type ClientList = Api.ClientList;
export type Connection = NonNullable<ClientReport["connection"]>;
export type Session = NonNullable<ClientReport["session"]>;
export type Will = NonNullable<ClientReport["will"]>;
export type ClientReport = Api.ClientReport;

export type Trace = Api.Trace;
export type Delivery = Api.TracedDelivery;
export const DELIVERY_STATES = ["pending", "acknowledged", "dropped", "not_subscribed", "unknown"] as const;
export type DeliveryState = Delivery["state"];

export interface Search {
  readonly text: string;
  readonly state: State | undefined;
}

/** Parses the URL's `search` parameter. An `is:` prefix filters by client state, as in `is:refused lamp`. */
export function searchOf(written: string): Search {
  const state = STATES.find((name) => `${written} `.startsWith(`is:${name} `));
  return { state, text: state === undefined ? written : written.slice(`is:${state} `.length) };
}

export function writeSearch({ text, state }: Search): string {
  if (state === undefined) return text;
  return text === "" ? `is:${state}` : `is:${state} ${text}`;
}

/**
 * Encodes which broker client the dashboard shows, for the `client` parameter of the page's URL.
 *
 * An MQTT client id is unique in the cluster, so it is used as it is. An SSE or HTTP client's id is unique
 * only on its node, so the protocol (`edge`) and the node are appended. The separator is a newline, which no
 * id contains.
 */
export function writeName({ id, edge, node }: ClientName): string {
  return edge === "mqtt" ? id : [id, edge, node].join("\n");
}

export function parseClientName(written: string): ClientName {
  const [id = "", edge, node = null] = written.split("\n");
  return edge === "sse" || edge === "http" ? { id, edge, node } : { id, edge: "mqtt", node: null };
}

export function findClients({ text, state }: Search, sort: string, limit: number): Promise<ClientList> {
  const query = { search: text.trim(), sort, limit: String(limit), ...(state && { state }) };
  return read(`cluster/clients?${new URLSearchParams(query)}`);
}

export function reportOn({ id, edge, node }: ClientName): Promise<ClientReport> {
  return read(`client?${new URLSearchParams({ id, edge, ...(node !== null && { node }) })}`);
}

/** Fetches a page of a trace. Empty parameters are left out. */
export function traceOf(query: Readonly<Record<string, string | undefined>>): Promise<Trace> {
  const given = Object.entries(query).flatMap(([name, value]) => (value ? [[name, value]] : []));
  return read(`trace?${new URLSearchParams(given)}`);
}

export const disconnect = ({ id, edge, node }: ClientName): Promise<unknown> =>
  unlessGone(
    request(
      "DELETE",
      `client?${new URLSearchParams({ id, edge, ...(edge === "sse" && node !== null && { node }) })}`,
    ),
    "not_found",
    `${id} is not connected`,
  );

export const forget = (id: string): Promise<unknown> =>
  unlessGone(
    request("DELETE", `session?${new URLSearchParams({ id })}`),
    "session_not_found",
    `there is no session ${id}`,
  );
