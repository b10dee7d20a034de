/** Finds clients across the cluster by merging each node's local information with the replicated sessions. */

import { systemScheduler } from "../../../../common/scheduler.js";
import type { Clock } from "../../../base/runtime/clock.js";
import { SESSION_NEVER_EXPIRES, type Will } from "../../../state-machine/command.js";
import { nodeOfProcess } from "../../../state-machine/effects.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { type Lags, type LagTable, NO_LAG } from "../lags.js";
import { type NodeLinks, NodeQuery } from "../node-query.js";
import { addedRates, type ClientName, clientKey } from "../report.js";
import { activeFilters, inFlightOf } from "../sessions.js";
import { throttled } from "../throttled.js";
import { TopN } from "../top-n.js";
import { adviceOn, diagnose } from "./advice.js";
import { withoutPort } from "./events.js";
import {
  hasText,
  isInState,
  OwnClients,
  type OwnSources,
  orderOf,
  PAGE_FILTERS_MAX,
  ROW_FILTERS_MAX,
} from "./own-clients.js";
import {
  type ClientList,
  type ClientReport,
  type ClientSearch,
  type ExplainedEvent,
  type NodeClient,
  type NodeRow,
  questions,
  type RecordedClientEvent,
} from "./shapes.js";

export interface FinderSources extends Omit<OwnSources, "nodeId"> {
  readonly clock: Clock;
  readonly links: NodeLinks;
  readonly lags: Pick<Lags, "ofConnections" | "ofOfflineSessions" | "ofSessions">;
  readonly sessions: () => readonly Session[];
}

type Name = Pick<ClientName, "id" | "edge">;
/** Returns whether the requesting user is allowed to see this topic or filter. */
type MayRead = (name: string) => boolean;

const RECENT_MS = 15 * 60_000;
const OF_TOPIC: ReadonlySet<string> = new Set(["publish_refused", "subscribe_refused", "will_refused"]);
const WILL_BYTES_SHOWN = 256;

export class ClientFinder {
  readonly #sources: FinderSources;
  readonly #search: NodeQuery<ClientSearch, NodeRow[]>;
  readonly #rows: NodeQuery<string[], NodeRow[]>;
  readonly #client: NodeQuery<Name, NodeClient>;
  readonly #awayLags: () => Promise<LagTable>;

  constructor(sources: FinderSources) {
    const { clock, lags, links } = sources;
    const own = new OwnClients({ ...sources, nodeId: links.self });
    this.#sources = sources;
    this.#search = new NodeQuery(links, questions.search, (search) => own.search(search));
    this.#rows = new NodeQuery(links, questions.rows, (ids) => own.rows(ids));
    this.#client = new NodeQuery(links, questions.client, (name) => own.client(name));
    this.#awayLags = throttled(clock, () => lags.ofOfflineSessions());
  }

  async search(asked: Omit<ClientSearch, "recentSince">, mayRead: MayRead): Promise<ClientList> {
    const { clock, links, sessionOf } = this.#sources;
    const { limit } = asked;
    const recentSince = clock.nowMs() - RECENT_MS;
    const search = { ...asked, text: asked.text.toLowerCase(), limit: limit + 1, recentSince };
    const [first, lags] = await Promise.all([this.#search.atAll(search), this.#awayLags()]);
    const sessions = await this.#sessionRows(search, lags, first.unanswered);
    const found = new Map<string, NodeRow>();
    for (const row of [...sessions, ...rowsByNode(first.responses)]) keepLatest(found, row);
    const candidates = [...found.values()].sort(orderOf(search));
    // Collect the MQTT clients that seem to be disconnected, in order to ask every node about them by id. One
    // may have reconnected to another node. If the search was for disconnected clients only, that node will
    // not have mentioned it.
    const unsure = candidates.filter(({ edge, state }) => edge === "mqtt" && state !== "connected");
    const ids = unsure.slice(0, search.limit).map(({ id }) => id);
    const second = await this.#rows.atAll(ids, ids.length === 0 ? [] : [...first.responses.keys()]);
    for (const row of rowsByNode(second.responses)) keepLatest(found, row);
    const rows = [...found.values()]
      .map((row) => {
        const session = row.edge === "mqtt" && row.state !== "connected" ? sessionOf(row.id) : undefined;
        if (session === undefined) return row;
        return { ...row, subscriptions: firstFilters(session), ...(lags.get(row.id) ?? NO_LAG) };
      })
      .filter((row) => isInState(search, row))
      .sort(orderOf(search));
    return {
      clients: rows.slice(0, limit).map((row) => ({
        ...row,
        subscriptions: row.subscriptions.filter(mayRead),
        event: row.event && explainEvent(row.event, row.node ?? "", mayRead),
      })),
      more: rows.length > limit || candidates.length > limit,
      nodeId: links.self(),
      unanswered: nodesOf([...first.unanswered, ...second.unanswered]),
    };
  }

  /**
   * Returns a detailed report on one client. SSE stream ids are unique only within a node, so `node` selects
   * the node to query. If it is `undefined`, all nodes are queried.
   */
  async report(name: Name, node: string | undefined, mayRead: MayRead): Promise<ClientReport> {
    const { clock, lags, links, sessionOf } = this.#sources;
    const asked = links
      .nodes()
      .filter((process) => nodeOfProcess(process) === (node ?? nodeOfProcess(process)));
    const { responses, unanswered } = await this.#client.atAll(name, asked.length > 0 ? asked : [node ?? ""]);
    const events = eventsByNode(responses)
      .map(({ node: at, event }) => explainEvent(event, at, mayRead))
      .sort((one, other) => other.lastAt - one.lastAt);
    const [live, ...others] = [...responses.values()]
      .filter(({ connection }) => connection !== null)
      .sort((one, other) => (other.connection?.connectedAt ?? 0) - (one.connection?.connectedAt ?? 0));
    const connection = live?.connection ?? null;
    // Sum the rates of an HTTP publisher, whose requests may reach several worker processes of a node.
    for (const other of others)
      if (name.edge === "http" && connection !== null && other.connection?.node === connection.node)
        connection.rates = addedRates(connection.rates, other.connection.rates);
    const stored = name.edge === "mqtt" ? sessionOf(name.id) : undefined;
    const counted = stored?.owner === null ? (await lags.ofSessions([stored])).get(name.id) : connection;
    const { lag, lagExact, lagTrend } = counted ?? NO_LAG;
    const owner = stored?.owner?.node ?? null;
    // The replicated session may still say that the client is connected to the node `owner`. If that node
    // reports no such connection, believe the node: the disconnect has just not been committed yet.
    const isGone = connection === null && owner !== null && responses.has(owner);
    const session =
      stored === undefined || (isGone && !stored.isPersistent)
        ? null
        : {
            ...sessionFacts(stored, this.#sources),
            node: isGone || owner === null ? null : nodeOfProcess(owner),
            lag,
            lagExact,
            lagTrend,
          };
    const subscriptions = live?.subscriptions ?? (stored === undefined ? [] : activeFilters(stored));
    const named = subscriptions.slice(0, PAGE_FILTERS_MAX).filter(({ filter }) => mayRead(filter));
    return {
      ...name,
      ...diagnose({ connection, session, events }, clock.nowMs()),
      connection,
      session,
      subscriptions: named,
      subscriptionCount: mayRead("#") ? (live?.subscriptionCount ?? subscriptions.length) : named.length,
      will: stored?.will ? willFacts(stored.will, mayRead) : null,
      events,
      nodeId: links.self(),
      unanswered: nodesOf(unanswered),
    };
  }

  /** Returns search result rows for offline sessions and for sessions on nodes that did not respond. */
  async #sessionRows(
    search: ClientSearch,
    lags: LagTable,
    unanswered: readonly string[],
  ): Promise<NodeRow[]> {
    const { meters, sessions, dateOf } = this.#sources;
    const rates = meters.rates(null);
    const top = new TopN<NodeRow>(search.limit, orderOf(search));
    const offer = (session: Session): void => {
      const { clientId, identity, owner, sinceMs } = session;
      if (owner !== null && !unanswered.includes(owner.node)) return;
      if (!hasText(search.text, clientId, identity.user)) return;
      const row: NodeRow = {
        id: clientId,
        edge: "mqtt",
        user: identity.user,
        address: "",
        named: true,
        state: owner === null ? "away" : "connected",
        node: owner && nodeOfProcess(owner.node),
        since: dateOf(sinceMs),
        subscriptions: owner === null ? [] : firstFilters(session),
        rates,
        ...(lags.get(clientId) ?? NO_LAG),
        hasSession: true,
        event: null,
      };
      if (isInState(search, row)) top.offer(row);
    };
    await systemScheduler.each(sessions(), offer);
    return top.sorted();
  }
}

function nodesOf(processes: readonly string[]): string[] {
  return [...new Set(processes.map(nodeOfProcess))];
}

/**
 * Returns a key for recognizing repeats of a client event. Events are repeats if they have the same kind,
 * cause, topic, user and client host.
 */
function repeatKey({ kind, cause, topic, user, address }: RecordedClientEvent): string {
  return JSON.stringify([kind, cause, topic, user, withoutPort(address) || address]);
}

function repeated(one: RecordedClientEvent, other: RecordedClientEvent): RecordedClientEvent {
  const latest = one.lastAt > other.lastAt ? one : other;
  return { ...latest, count: one.count + other.count, firstAt: Math.min(one.firstAt, other.firstAt) };
}

/**
 * Merges repeated events across the worker processes of each node. A client that keeps reconnecting reaches
 * all workers, and each counts only the attempts that it saw.
 */
function eventsByNode(
  responses: ReadonlyMap<string, NodeClient>,
): { node: string; event: RecordedClientEvent }[] {
  const found = new Map<string, { node: string; event: RecordedClientEvent }>();
  for (const [process, { events }] of responses) {
    const node = nodeOfProcess(process);
    for (const event of events) {
      const key = `${node} ${repeatKey(event)}`;
      const known = found.get(key);
      found.set(key, { node, event: known === undefined ? event : repeated(known.event, event) });
    }
  }
  return [...found.values()];
}

/** Merges the rows from each node's worker processes into one row per client and node. */
function rowsByNode(responses: ReadonlyMap<string, readonly NodeRow[]>): Iterable<NodeRow> {
  const found = new Map<string, NodeRow>();
  for (const row of [...responses.values()].flat()) {
    const key = `${clientKey(row)}\n${row.node}`;
    const known = found.get(key);
    if (known === undefined) found.set(key, row);
    else {
      const [latest, { event: other }] = isLater(row, known) ? [row, known] : [known, row];
      const { event } = latest;
      const isRepeat = event !== null && other !== null && repeatKey(event) === repeatKey(other);
      const rates = addedRates(known.rates, row.rates);
      found.set(key, { ...latest, rates, event: isRepeat ? repeated(event, other) : event });
    }
  }
  return found.values();
}

/**
 * Given two search results for the same client, returns whether `row` is more current than `known`. A result
 * from a live connection wins, then one from a recorded event such as a disconnect, then one from a stored
 * session alone. On a tie, the more recent one wins.
 */
function isLater(row: NodeRow, known: NodeRow): boolean {
  const weight = ({ state, event }: NodeRow): number => (state === "connected" ? 2 : event === null ? 0 : 1);
  return (weight(row) - weight(known) || row.since - known.since) >= 0;
}

/**
 * Adds `row` to `rows` unless the client already has a more current row. An MQTT client has one row for the
 * whole cluster, and other clients have one per node.
 */
function keepLatest(rows: Map<string, NodeRow>, row: NodeRow): void {
  const key = row.edge === "mqtt" ? clientKey(row) : `${clientKey(row)}\n${row.node}`;
  const known = rows.get(key);
  if (known === undefined || isLater(row, known)) rows.set(key, row);
}

/**
 * Prepares an event for display by adding its node and advice. If the viewer may not read the event's topic,
 * removes the topic and also the detail, which may quote it.
 */
function explainEvent(event: RecordedClientEvent, node: string, mayRead: MayRead): ExplainedEvent {
  const isOfTopic = OF_TOPIC.has(event.kind);
  const shown = !isOfTopic || mayRead(event.topic || "#") ? event : { ...event, topic: "", detail: "" };
  return { ...shown, node, ...adviceOn(shown) };
}

function firstFilters(session: Session): string[] {
  return activeFilters(session)
    .slice(0, ROW_FILTERS_MAX)
    .map(({ filter }) => filter);
}

function sessionFacts(session: Session, { dateOf }: FinderSources) {
  const { identity, isPersistent, sinceMs, expirySeconds, endsAtMs } = session;
  return {
    user: identity.user,
    kept: isPersistent,
    since: dateOf(sinceMs),
    expirySeconds: expirySeconds === SESSION_NEVER_EXPIRES ? null : expirySeconds,
    endsAt: endsAtMs === 0 ? null : dateOf(endsAtMs),
    inFlight: inFlightOf(session),
  };
}

function willFacts(
  { topic, payload, qos, retain, delaySeconds }: Will,
  mayRead: MayRead,
): ClientReport["will"] {
  if (!mayRead(topic)) return { topic: null, payload: null, qos, retain, delaySeconds };
  const text = new TextDecoder().decode(payload.subarray(0, WILL_BYTES_SHOWN));
  return { topic, payload: text, qos, retain, delaySeconds };
}
