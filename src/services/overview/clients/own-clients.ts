/** Responds to queries about clients, using this process's own connections and recorded events. */

import { systemScheduler } from "../../../../common/scheduler.ts";
import { compareStrings } from "../../../../common/sorted-set.ts";
import { RANKED_PER_CHECK, TopN } from "../../../../common/top-n.ts";
import { deliversTopic } from "../../../base/access/filters.ts";
import type { CertificateId } from "../../../base/access/model.ts";
import { filterMatches } from "../../../base/topic-names/topic-name.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import { nodeOfProcess } from "../../../state-machine/effects.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { type ClientName, clientKey } from "../base/report.ts";
import { type Lags, type LagTable, NO_LAG } from "../statistics/lags.ts";
import type { Metered, Meters } from "../statistics/meters.ts";
import { isRefusalEvent, mostRelevantEvent } from "./advice.ts";
import type { ClientEvents, ClientHistory } from "./events.ts";
import { filterAsSent } from "./sessions.ts";
import type { CleanSessionSearch, ClientSearch, NodeClient, NodeRow } from "./shapes.ts";

/** Connection details that only MQTT clients have. */
export interface MqttFacts {
  readonly keepAliveSeconds: number;
  readonly encrypted: boolean;
  readonly subscriptions: readonly SubscriptionOptions[];
}

export interface OwnClient extends Metered {
  certificate?(): CertificateId | undefined;
  view(): ClientName & {
    readonly connectedAtMs: number;
    readonly protocol?: "3.1" | "3.1.1" | "5.0" | "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
    readonly subscriptions?: readonly string[];
  };
  mqttFacts?(): MqttFacts;
}

export interface OwnSources {
  /** The name of this process. */
  readonly nodeId: () => string;
  readonly clients: () => readonly OwnClient[];
  readonly events: ClientEvents;
  readonly meters: Meters;
  readonly lags: Pick<Lags, "ofConnections">;
  readonly sessionOf: (clientId: string) => Session | undefined;
  /** Converts a session's timestamp from the cluster's replicated clock to wall-clock time. */
  readonly dateOf: (timeMs: number) => number;
}

export const ROW_FILTERS_MAX = 5;
export const PAGE_FILTERS_MAX = 1_000;

/** The fields of a client row that are needed for filtering and sorting. */
export type Ranked = Pick<NodeRow, "id" | "state" | "since" | "rates" | "lag" | "event">;

/** Returns whether any field contains `text`, ignoring case. `text` must be in lower case. */
export function hasText(text: string, ...fields: readonly string[]): boolean {
  return text === "" || fields.some((field) => field.toLowerCase().includes(text));
}

/**
 * Returns whether a row matches the search's state filter. The `refused` filter also matches connected
 * clients that had a publish or subscription rejected.
 */
export function isInState({ state }: ClientSearch, row: Ranked): boolean {
  return state === undefined || (state === "refused" ? isRefusalEvent(row.event) : state === row.state);
}

function byId(one: Pick<Ranked, "id">, other: Pick<Ranked, "id">): number {
  return compareStrings(one.id, other.id);
}

/**
 * Returns the comparator that sorts clients by the field `sort`. Among clients with equal values, those
 * rejected since `recentSince` come first, then connected clients, then offline sessions. Each of these
 * groups is sorted by id. All remaining clients come last, newest first.
 */
export function orderOf({ sort, recentSince }: ClientSearch): (one: Ranked, other: Ranked) => number {
  if (sort === "id") return byId;
  const figure = (row: Ranked): number => (sort === "lag" ? row.lag : row.rates[sort]);
  const group = ({ state, event }: Ranked): number => {
    if (isRefusalEvent(event) && (event?.lastAt ?? 0) >= recentSince) return 0;
    return state === "connected" ? 1 : state === "away" ? 2 : 3;
  };
  return (one, other) =>
    figure(other) - figure(one) ||
    group(one) - group(other) ||
    (group(one) === 3 ? other.since - one.since : 0) ||
    byId(one, other);
}

export class OwnClients {
  readonly #sources: OwnSources;

  constructor(sources: OwnSources) {
    this.#sources = sources;
  }

  /** Returns the first `search.limit` clients that match the search. */
  async search(search: ClientSearch): Promise<NodeRow[]> {
    const { events, lags, meters } = this.#sources;
    const { text } = search;
    const table = await lags.ofConnections();
    const { seconds } = meters;
    const top = new TopN<Ranked & { readonly row: () => NodeRow }>(search.limit, orderOf(search));
    const connected = new Set<ClientHistory | undefined>();
    const offerClient = (client: OwnClient): void => {
      const { id } = client;
      const history = events.of(client);
      connected.add(history);
      if (!hasText(text, id) && !isInHistory(text, history) && !isInView(text, client)) return;
      // Compute only the fields needed to filter and sort this client. Its full search result (`row`) is
      // expensive, because it sorts the client's subscriptions, so it is built only if the client is
      // selected.
      const event = history?.wasRefused
        ? mostRelevantEvent(history.events, client.view().connectedAtMs)
        : null;
      const lag = table.get(clientKey(client))?.lag ?? 0;
      const rates = meters.rates(client.meter, seconds);
      const row = (): NodeRow => this.#connectedRow(client, table);
      const ranked = { id, state: "connected", since: 0, rates, lag, event, row } as const;
      if (isInState(search, ranked)) top.offer(ranked);
    };
    /** Returns whether the client matches the search, and is an offline session. */
    const offerHistory = (history: ClientHistory): boolean => {
      if (connected.has(history) || !(hasText(text, history.id) || isInHistory(text, history))) return false;
      const row = this.#absentRow(history);
      if (row === null || !isInState(search, row)) return false;
      const { id, state, since, rates, lag, event } = row;
      top.offer({ id, state, since, rates, lag, event, row: () => row });
      return state === "away";
    };
    // List the connected clients and the event histories at the same moment. A client that connected between
    // the two reads would have a history but no connection, and be shown as disconnected.
    const clients = this.#connected();
    const { refused, inOrder } = events.snapshot();
    await systemScheduler.each(clients, offerClient, RANKED_PER_CHECK);
    await systemScheduler.each(refused, offerHistory, RANKED_PER_CHECK);
    // Once offline sessions fill the page, a client with a later id gets on it only through a refusal.
    let missing = search.state === "connected" || search.state === "refused" ? 0 : search.limit;
    const sift = (history: ClientHistory): boolean => {
      if (!refused.has(history) && offerHistory(history)) missing -= 1;
      return missing <= 0;
    };
    await systemScheduler.until(inOrder, sift, RANKED_PER_CHECK);
    return top.sorted().map(({ row }) => row());
  }

  /** Returns the rows for the given MQTT client ids, omitting clients that this process does not know. */
  async rows(ids: readonly string[]): Promise<NodeRow[]> {
    const { clients, events, lags } = this.#sources;
    const table = await lags.ofConnections();
    const absent = new Set(ids);
    const connected = clients().filter(({ id, edge }) => edge === "mqtt" && absent.delete(id));
    const histories = [...absent].flatMap((id) => events.of({ id, edge: "mqtt" }) ?? []);
    return [
      ...connected.map((client) => this.#connectedRow(client, table)),
      ...histories.flatMap((history) => this.#absentRow(history) ?? []),
    ];
  }

  async client(name: Pick<ClientName, "id" | "edge">): Promise<NodeClient> {
    const { events, lags, meters, nodeId } = this.#sources;
    const client = this.#connected().find(({ id, edge }) => id === name.id && edge === name.edge);
    const known = [...(events.of(name)?.events ?? [])];
    const oversized = [...(events.of(name)?.oversized ?? [])];
    if (client === undefined)
      return { connection: null, subscriptions: [], subscriptionCount: 0, events: known, oversized };
    const { user, address, connectedAtMs, protocol = null, subscriptions: filters = [] } = client.view();
    const facts = client.mqttFacts?.();
    const certificate = client.certificate?.();
    const subscriptions =
      facts?.subscriptions.map(filterAsSent) ?? filters.map((filter) => ({ filter, qos: null }));
    return {
      connection: {
        node: nodeOfProcess(nodeId()),
        protocol,
        encrypted: facts?.encrypted ?? null,
        keepAliveSeconds: facts?.keepAliveSeconds ?? null,
        user,
        ...(certificate && { certificate }),
        address,
        connectedAt: connectedAtMs,
        rates: meters.rates(client.meter),
        ...((await lags.ofConnections()).get(clientKey(client)) ?? NO_LAG),
      },
      subscriptions: subscriptions.slice(0, PAGE_FILTERS_MAX),
      subscriptionCount: subscriptions.length,
      events: known,
      oversized,
    };
  }

  /** Returns the first ids of this process's clean sessions that have a non-shared subscription to a topic. */
  async cleanSessions({ topic, limit }: CleanSessionSearch): Promise<string[]> {
    const { clients, sessionOf } = this.#sources;
    const first = new TopN<string>(limit, compareStrings);
    const matches = (it: SubscriptionOptions): boolean =>
      it.share === "" && filterMatches(it.filter, topic) && deliversTopic(it, topic);
    await systemScheduler.each(clients(), (client) => {
      const isClean = client.edge === "mqtt" && sessionOf(client.id)?.isPersistent === false;
      if (isClean && client.mqttFacts?.().subscriptions.some(matches)) first.offer(client.id);
    });
    return first.sorted();
  }

  /** Returns the subscriptions of an MQTT client that is connected to this process. */
  subscriptions(clientId: string): SubscriptionOptions[] {
    const client = this.#sources.clients().find(({ id, edge }) => id === clientId && edge === "mqtt");
    // Copy the fields, because a replicated subscription computes some of them, and JSON would omit those.
    return (client?.mqttFacts?.().subscriptions ?? []).map(
      ({ filter, share, qos, noLocal, retainAsPublished, retainHandling, subscriptionId }) => ({
        filter,
        share,
        qos,
        noLocal,
        retainAsPublished,
        retainHandling,
        subscriptionId,
      }),
    );
  }

  #connected(): readonly OwnClient[] {
    const { clients, meters } = this.#sources;
    return [...clients(), ...meters.httpPublishers.values()];
  }

  #connectedRow(client: OwnClient, table: LagTable): NodeRow {
    const { events, meters, nodeId } = this.#sources;
    const { id, edge, user, address, connectedAtMs, subscriptions = [] } = client.view();
    return {
      id,
      edge,
      user,
      address,
      named: edge !== "http",
      state: "connected",
      node: nodeOfProcess(nodeId()),
      since: connectedAtMs,
      subscriptions: subscriptions.slice(0, ROW_FILTERS_MAX),
      rates: meters.rates(client.meter),
      ...(table.get(clientKey(client)) ?? NO_LAG),
      hasSession: edge === "mqtt",
      event: mostRelevantEvent(events.of(client)?.events ?? [], connectedAtMs),
    };
  }

  /**
   * Builds the search result for a client that is not connected to this process, from the events recorded
   * here, such as its last disconnect or rejected CONNECT. Returns `null` if those events are outdated,
   * because the client has since connected to another process.
   */
  #absentRow({ id, edge, named, events }: ClientHistory): NodeRow | null {
    const { meters, nodeId, sessionOf, dateOf } = this.#sources;
    const session = edge === "mqtt" ? sessionOf(id) : undefined;
    // Check whether the client is connected to another process. If its session still names this process, the
    // client has just disconnected from here, and that is not committed yet.
    const isElsewhere = session?.owner != null && session.owner.node !== nodeId();
    const event = mostRelevantEvent(events, isElsewhere ? dateOf(session.sinceMs) : null);
    if (event === null) return null;
    return {
      id,
      edge,
      user: event.user,
      address: event.address,
      named,
      state: isRefusalEvent(event) ? "refused" : session?.isPersistent ? "away" : "left",
      node: nodeOfProcess(nodeId()),
      since: events[0]?.lastAt ?? event.lastAt,
      subscriptions: [],
      rates: meters.rates(null),
      ...NO_LAG,
      hasSession: session !== undefined,
      event,
    };
  }
}

function isInHistory(text: string, history: ClientHistory | undefined): boolean {
  return history?.events.some(({ user, address }) => hasText(text, user, address)) === true;
}

function isInView(text: string, client: OwnClient): boolean {
  const { user, address } = client.view();
  return hasText(text, user, address);
}
