/** Finds clients across the cluster by merging each node's local information with the replicated sessions. */

import { systemScheduler } from "../../../../common/scheduler.ts";
import { RANKED_PER_CHECK, TopN } from "../../../../common/top-n.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { type NodeLinks, NodeQuery } from "../../../replica/peers/node-query.ts";
import {
  SESSION_NEVER_EXPIRES,
  type SubscriptionOptions,
  type Will,
} from "../../../state-machine/command.ts";
import { nodeOfProcess } from "../../../state-machine/effects.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { addedRates, type ClientName, clientKey } from "../base/report.ts";
import { type Lags, type LagTable, NO_LAG } from "../statistics/lags.ts";
import { adviceOn } from "./advice.ts";
import { deliveryWarning, diagnose } from "./client-state.ts";
import { isConnectionEvent, withoutPort } from "./events.ts";
import { MATCH_MS, mergeEvents, type StoredHistory } from "./history.ts";
import type { ClientMessages, MessageQuestion } from "./messages.ts";
import {
  hasText,
  isInState,
  OwnClients,
  type OwnSources,
  orderOf,
  PAGE_FILTERS_MAX,
  ROW_FILTERS_MAX,
} from "./own-clients.ts";
import {
  activeFilters,
  inFlightOf,
  isActiveSubscription,
  type OrderedSessions,
  visitInOrder,
} from "./sessions.ts";
import {
  type CleanSessionSearch,
  type ClientList,
  type ClientReport,
  type ClientSearch,
  type EventAtNode,
  type ExplainedEvent,
  type NodeClient,
  type NodeRow,
  questions,
  type RecordedClientEvent,
} from "./shapes.ts";
import { type SharedIds, sharedIdAdvice } from "./shared-ids.ts";

export interface FinderSources extends Omit<OwnSources, "nodeId"> {
  readonly clock: Clock;
  readonly links: NodeLinks;
  readonly lags: Pick<Lags, "ofConnections" | "ofOfflineSessions" | "ofSessions">;
  readonly sessions: () => OrderedSessions;
  readonly connectedSessions: () => readonly Session[];
  readonly history: StoredHistory;
  readonly sharedIds: SharedIds;
  readonly messagesOf: (question: MessageQuestion) => Promise<ClientMessages>;
}

type Name = Pick<ClientName, "id" | "edge">;
/** Returns whether the requesting user is allowed to see this topic or filter. */
type MayRead = (name: string) => boolean;

const RECENT_MS = 15 * 60_000;
const OF_TOPIC: ReadonlySet<string> = new Set(["publish_refused", "subscribe_refused", "will_refused"]);
const WILL_BYTES_SHOWN = 256;
const NOT_DURABLE =
  "A node remembers only a client's last few connects and disconnects, and forgets them when it restarts. To store them, run `jangada presence clients on`.";

export class ClientFinder {
  readonly #sources: FinderSources;
  readonly #search: NodeQuery<ClientSearch, NodeRow[]>;
  readonly #rows: NodeQuery<string[], NodeRow[]>;
  readonly #client: NodeQuery<Name, NodeClient>;
  readonly #subscriptions: NodeQuery<string, SubscriptionOptions[]>;
  readonly #cleanSessions: NodeQuery<CleanSessionSearch, string[]>;

  constructor(sources: FinderSources) {
    const { links } = sources;
    const own = new OwnClients({ ...sources, nodeId: links.self });
    this.#sources = sources;
    this.#search = new NodeQuery(links, questions.search, (search) => own.search(search));
    this.#rows = new NodeQuery(links, questions.rows, (ids) => own.rows(ids));
    this.#client = new NodeQuery(links, questions.client, (name) => own.client(name));
    this.#subscriptions = new NodeQuery(links, questions.subscriptions, async (id) => own.subscriptions(id));
    this.#cleanSessions = new NodeQuery(links, questions.cleanSessions, (search) =>
      own.cleanSessions(search),
    );
  }

  async search(asked: Omit<ClientSearch, "recentSince">, mayRead: MayRead): Promise<ClientList> {
    const { clock, links, sessionOf, sharedIds } = this.#sources;
    const { limit } = asked;
    const recentSince = clock.nowMs() - RECENT_MS;
    const search = { ...asked, text: asked.text.toLowerCase(), limit: limit + 1, recentSince };
    const [first, lags, shared] = await Promise.all([
      this.#search.atAll(search),
      this.#sources.lags.ofOfflineSessions(),
      sharedIds.find(),
    ]);
    const sessions = await this.#sessionRows(search, lags, first.unanswered);
    const found = new Map<string, NodeRow>();
    for (const row of [...this.#storedRows(asked.text), ...sessions, ...rowsByNode(first.responses)])
      keepLatest(found, row);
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
      clients: rows.slice(0, limit).map((row) => {
        const event = this.#eventOf(row);
        return {
          ...row,
          subscriptions: row.subscriptions.filter(mayRead),
          event: event && explainEvent(event, mayRead),
          sharedId: row.edge === "mqtt" && shared.has(row.id),
        };
      }),
      more: rows.length > limit || candidates.length > limit,
      nodeId: links.self(),
      unanswered: nodesOf([...first.unanswered, ...second.unanswered]),
    };
  }

  /**
   * Returns a detailed report on one client. SSE stream ids are unique only within a node, so `node` selects
   * the node to query. If it is `undefined`, all nodes are queried.
   */
  async report(
    name: Name,
    node: string | undefined,
    { mayRead, readBarrier }: Pick<MessageQuestion, "mayRead" | "readBarrier">,
  ): Promise<ClientReport> {
    const { clock, lags, links, sessionOf, sharedIds } = this.#sources;
    const isMqtt = name.edge === "mqtt";
    const asked = links
      .nodes()
      .filter((process) => nodeOfProcess(process) === (node ?? nodeOfProcess(process)));
    const [{ responses, unanswered }, storedEvents, shared] = await Promise.all([
      this.#client.atAll(name, asked.length > 0 ? asked : [node ?? ""]),
      isMqtt ? this.#sources.history.of(name.id) : [],
      isMqtt ? sharedIds.find(name.id) : undefined,
    ]);
    const merged = mergeEvents(eventsByNode(responses), storedEvents);
    const events = withReconnects(merged.map((event) => explainEvent(event, mayRead)));
    const durable = this.#sources.history.isOn;
    const history = isMqtt ? { durable, remedy: durable ? "" : NOT_DURABLE } : undefined;
    const takeovers = shared?.get(name.id);
    const sharedId = takeovers && sharedIdAdvice(name.id, takeovers);
    const [live, ...others] = [...responses.values()]
      .filter(({ connection }) => connection !== null)
      .sort((one, other) => (other.connection?.connectedAt ?? 0) - (one.connection?.connectedAt ?? 0));
    const connection = live?.connection ?? null;
    // Sum the rates of an HTTP publisher, whose requests may reach several worker processes of a node.
    for (const other of others)
      if (name.edge === "http" && connection !== null && other.connection?.node === connection.node)
        connection.rates = addedRates(connection.rates, other.connection.rates);
    const stored = isMqtt ? sessionOf(name.id) : undefined;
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
    const filters = subscriptions.map(({ filter }) => filter);
    const oversized = [...responses.values()].flatMap((response) => response.oversized ?? []);
    const missed = isMqtt
      ? await this.#sources.messagesOf({
          clientId: name.id,
          filters,
          events,
          oversized,
          mayRead,
          readBarrier,
        })
      : {};
    const summary = diagnose({ connection, session, events, history, sharedId, ...missed }, clock.nowMs());
    const lacksExpiry = isMqtt && (stored?.lacksExpiry ?? this.#sources.history.lacksExpiry(name.id));
    return {
      ...name,
      ...summary,
      ...missed,
      deliveryWarning: isMqtt
        ? deliveryWarning(summary.state, stored, subscriptions, lacksExpiry)
        : undefined,
      connection,
      session,
      subscriptions: named,
      subscriptionCount: mayRead("#") ? (live?.subscriptionCount ?? subscriptions.length) : named.length,
      will: stored?.will ? willFacts(stored.will, mayRead) : null,
      events,
      history,
      nodeId: links.self(),
      unanswered: nodesOf(unanswered),
    };
  }

  /**
   * Returns all of a session's subscriptions, or `null` if its node does not respond. Those of a non-persistent
   * session are not replicated, so only that node knows them.
   */
  async subscriptionsOf(session: Session): Promise<readonly SubscriptionOptions[] | null> {
    const { isPersistent, owner, clientId, subscriptions } = session;
    if (isPersistent || owner === null) return subscriptions.filter(isActiveSubscription);
    return this.#subscriptions.at(owner.node, clientId);
  }

  /**
   * Returns the first `limit` ids of the connected clean sessions that are subscribed to a topic now. Only their
   * nodes know that, so each node that has a clean session is asked.
   */
  async cleanSessions(
    topic: string,
    limit: number,
  ): Promise<{ ids: string[]; more: boolean; unanswered: string[] }> {
    const owners = new Set<string>();
    const note = ({ isPersistent, owner }: Session): unknown =>
      !isPersistent && owner && owners.add(owner.node);
    await systemScheduler.each(this.#sources.connectedSessions(), note, RANKED_PER_CHECK);
    const { responses, unanswered } = await this.#cleanSessions.atAll({ topic, limit: limit + 1 }, [
      ...owners,
    ]);
    const ids = [...new Set([...responses.values()].flat())].sort();
    return { ids: ids.slice(0, limit), more: ids.length > limit, unanswered: nodesOf(unanswered) };
  }

  /** Returns the event that explains a row. For an offline client, `$clients/` may know a later one. */
  #eventOf({ id, edge, state, node, event }: NodeRow): EventAtNode | null {
    const remembered = event && { ...event, node: node ?? "" };
    const stored = edge === "mqtt" && state !== "connected" ? this.#sources.history.latest(id) : undefined;
    if (stored?.kind !== "disconnected") return remembered;
    return remembered !== null && remembered.lastAt + MATCH_MS >= stored.lastAt ? remembered : stored;
  }

  /** Returns a row for the client with exactly this id, if only `$clients/` may still know it. */
  #storedRows(id: string): NodeRow[] {
    const { history, meters, sessionOf } = this.#sources;
    const event = id === "" || sessionOf(id) !== undefined ? undefined : history.latest(id);
    if (event === undefined) return [];
    const { user, node, lastAt: since } = event;
    const name = { id, edge: "mqtt", user, address: "", named: true } as const;
    const figures = { rates: meters.rates(null), ...NO_LAG };
    return [
      { ...name, state: "left", node, since, subscriptions: [], ...figures, hasSession: false, event: null },
    ];
  }

  /** Returns search result rows for offline sessions and for sessions on nodes that did not respond. */
  async #sessionRows(
    search: ClientSearch,
    lags: LagTable,
    unanswered: readonly string[],
  ): Promise<NodeRow[]> {
    const { meters, sessions, sessionOf, dateOf } = this.#sources;
    const rates = meters.rates(null);
    const top = new TopN<NodeRow>(search.limit, orderOf(search));
    /** Returns whether the session matches the search. */
    const offer = (session: Session): boolean => {
      const { clientId, identity, owner, sinceMs } = session;
      if (owner !== null && !unanswered.includes(owner.node)) return false;
      if (!hasText(search.text, clientId, identity.user)) return false;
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
      if (!isInState(search, row)) return false;
      top.offer(row);
      return true;
    };
    const offerWithLag = (id: string): void => {
      const session = sessionOf(id);
      if (session !== undefined) offer(session);
    };
    // Offline sessions without lag differ only in their ids, so only the first of them need a row.
    let missing = (search.state ?? "away") === "away" ? search.limit : 0;
    const offerWithoutLag = (session: Session): boolean => {
      const isOffline = session.owner === null;
      if (lags.has(session.clientId) || (isOffline && missing === 0)) return false;
      return offer(session) && isOffline;
    };
    await systemScheduler.each(lags.keys(), offerWithLag, RANKED_PER_CHECK);
    await visitInOrder(sessions(), (session) => {
      if (offerWithoutLag(session)) missing -= 1;
      return missing === 0 && unanswered.length === 0;
    });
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
 * Lists the events of all nodes, and merges repeated refusals across the worker processes of each. A client
 * that keeps trying reaches all workers, and each counts only the attempts that it saw.
 */
function eventsByNode(responses: ReadonlyMap<string, NodeClient>): EventAtNode[] {
  const found = new Map<string | RecordedClientEvent, EventAtNode>();
  for (const [process, { events }] of responses) {
    const node = nodeOfProcess(process);
    for (const event of events) {
      const key = isConnectionEvent(event) ? event : `${node} ${repeatKey(event)}`;
      const known = found.get(key);
      found.set(key, { ...(known === undefined ? event : repeated(known, event)), node });
    }
  }
  return [...found.values()];
}

/**
 * Adds the time of the next connect to each disconnect that began an outage. A connection that was replaced
 * by the next one has no known outage. `events` must be sorted newest first.
 */
function withReconnects(events: readonly ExplainedEvent[]): ExplainedEvent[] {
  let later: ExplainedEvent | undefined;
  return events.map((event) => {
    if (!isConnectionEvent(event)) return event;
    const next = later;
    later = event;
    if (event.kind !== "disconnected" || next?.kind !== "connected") return event;
    const isReplaced = event.cause === "taken_over" || next.firstAt <= event.lastAt;
    return isReplaced ? event : { ...event, reconnectedAt: next.firstAt };
  });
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
      const isRepeat =
        event !== null &&
        other !== null &&
        !isConnectionEvent(event) &&
        repeatKey(event) === repeatKey(other);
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
 * Prepares an event for display by adding its advice. If the viewer may not read the event's topic,
 * removes the topic and also the detail, which may quote it.
 */
function explainEvent(event: EventAtNode, mayRead: MayRead): ExplainedEvent {
  const isOfTopic = OF_TOPIC.has(event.kind);
  const shown = !isOfTopic || mayRead(event.topic || "#") ? event : { ...event, topic: "", detail: "" };
  return { ...shown, ...adviceOn(shown) };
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
    ...(identity.certificates?.[0] && { certificate: identity.certificates[0] }),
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
