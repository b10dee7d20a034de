/** The routes behind the view of clients, and how its address names a client and a search. */
import { ask, type Client, type Lagging, type Rates, read } from "../api.js";

export const STATES = ["refused", "connected", "away", "left"] as const;
export type State = (typeof STATES)[number];

export interface Advice {
  readonly reason: string;
  /** "" if there is nothing to do. */
  readonly remedy: string;
}

export interface ClientEvent extends Advice {
  readonly kind: string;
  readonly cause: string;
  readonly detail: string;
  readonly topic: string;
  readonly user: string;
  readonly address: string;
  readonly node: string;
  readonly count: number;
  readonly firstAt: number;
  readonly lastAt: number;
}

export interface ClientName extends Pick<Client, "id" | "edge"> {
  readonly node: string | null;
}

export interface FoundClient extends Client, ClientName {
  /** False where the id is only an address. */
  readonly named: boolean;
  readonly state: State;
  readonly since: number;
  readonly subscriptions: readonly string[];
  readonly hasSession: boolean;
  readonly event: ClientEvent | null;
}

export interface Answered {
  readonly nodeId: string;
  readonly unanswered: readonly string[];
}

export interface ClientList extends Answered {
  readonly clients: readonly FoundClient[];
  readonly more: boolean;
}

export interface Connection extends Lagging {
  readonly node: string;
  readonly protocol: string | null;
  readonly encrypted: boolean | null;
  readonly keepAliveSeconds: number | null;
  readonly user: string;
  readonly address: string;
  readonly connectedAt: number;
  readonly rates: Rates;
}

export interface Session extends Lagging {
  readonly user: string;
  readonly node: string | null;
  readonly kept: boolean;
  readonly expirySeconds: number | null;
  readonly endsAt: number | null;
  readonly inFlight: number;
}

export interface Will {
  /** `null`, like the payload, if the login may not read it. */
  readonly topic: string | null;
  readonly payload: string | null;
  readonly qos: number;
  readonly retain: boolean;
  readonly delaySeconds: number;
}

export interface ClientReport extends Answered, Pick<Client, "id" | "edge"> {
  readonly state: State | "unknown";
  readonly diagnosis: Advice & { readonly isProblem: boolean };
  readonly connection: Connection | null;
  readonly session: Session | null;
  readonly subscriptions: readonly { readonly filter: string; readonly qos: number | null }[];
  readonly subscriptionCount: number;
  readonly will: Will | null;
  readonly events: readonly ClientEvent[];
}

export interface Search {
  readonly text: string;
  readonly state: State | undefined;
}

/** Reads the `search` of the address, in which `is:refused lamp` selects a state. */
export function searchOf(written: string): Search {
  const state = STATES.find((name) => `${written} `.startsWith(`is:${name} `));
  return { state, text: state === undefined ? written : written.slice(`is:${state} `.length) };
}

export function writeSearch({ text, state }: Search): string {
  if (state === undefined) return text;
  return text === "" ? `is:${state}` : `is:${state} ${text}`;
}

/** The `client` of the address. An MQTT id stands alone; the others mean something only on their node. No id has a line end. */
export function writeName({ id, edge, node }: ClientName): string {
  return edge === "mqtt" ? id : [id, edge, node].join("\n");
}

export function nameOf(written: string): ClientName {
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

export const disconnect = ({ id, edge, node }: ClientName): Promise<unknown> =>
  ask(
    "DELETE",
    `client?${new URLSearchParams({ id, edge, ...(edge === "sse" && node !== null && { node }) })}`,
  );

export const forget = (id: string): Promise<unknown> =>
  ask("DELETE", `session?${new URLSearchParams({ id })}`);
