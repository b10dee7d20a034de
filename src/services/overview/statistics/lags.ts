/**
 * Computes the lag and its trend for connections, sessions, shared subscriptions and consumers, on demand
 * only.
 */

import { systemScheduler } from "../../../../common/scheduler.ts";
import { highest, RANKED_PER_CHECK } from "../../../../common/top-n.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Metrics } from "../../../base/runtime/metrics.ts";
import { type NodeLinks, roleOf } from "../../../replica/peers/node-query.ts";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.ts";
import type { Session, SessionSubscription } from "../../../state-machine/sessions/session-view.ts";
import type { Filter } from "../../../topics/filter-set.ts";
import { clientKey, type Lag } from "../base/report.ts";
import { throttled } from "../base/throttled.ts";
import { lagSumOf, type Term, withheldSumOf } from "./consumer-terms.ts";
import { IdleSessions } from "./idle-sessions.ts";
import { type Metered, rounded } from "./meters.ts";
import { type Cursors, DENIED, UnreadCounter, type UnreadSources } from "./unread.ts";
import { UnreadAtMember } from "./unread-at-member.ts";

/**
 * A subscription's topic filter, and the part of the message stream to which it applies. `since` and `until`
 * are the message positions at which the subscription began and ended. If one is omitted, the range is open
 * on that side.
 */
type Stretch = Filter & Partial<Pick<SessionSubscription, "share" | "since" | "until">>;

/** Describes the messages that are still to be delivered to a connection or acknowledged by it. */
export interface ConnectionBacklog {
  readonly cursor: number;
  readonly subscriptions: readonly Stretch[];
  readonly unacknowledged: number;
}

export interface MeteredSubscriber extends Metered {
  /** Returns the client's pending messages, or `null` if it is caught up and has acknowledged everything. */
  backlog(): ConnectionBacklog | null;
}

/** The lag of each connection, session or consumer, keyed by its name. Entries without lag are omitted. */
export type LagTable = ReadonlyMap<string, Lag>;

export interface LagSources extends UnreadSources {
  readonly clients: () => readonly MeteredSubscriber[];
  /**
   * Lets a process without a message store ask a cluster member to count unread messages. If omitted, this
   * process counts them in its own store.
   */
  readonly links?: NodeLinks;
  /**
   * Fetches the connection lags (`Lags.ofConnections`) of any member, edge or worker, including this process.
   * Resolves with `null` if it does not respond.
   */
  readonly connectionsAt: (node: string) => Promise<LagTable | null>;
}

interface Reader {
  readonly key: string;
  readonly cursors: Cursors;
  readonly isOffline?: boolean;
  /**
   * The messages that count towards this subscriber's lag in addition to those that it has not read. An
   * example is messages that were sent to it but are not acknowledged yet.
   */
  readonly more: number;
  /**
   * The messages per second delivered to this subscriber. Subtracting this from the publish rate estimates
   * how fast its lag grows. It is `null` if the rate is unknown or would mislead, for example when other
   * subscribers help to drain a shared subscription's backlog.
   */
  readonly outflow: number | null;
}

type LagSample = { readonly lag: number; readonly atMs: number };

export const NO_LAG: Lag = { lag: 0, lagExact: true, lagTrend: 0 };

/** The minimum and maximum age of the earlier sample from which a lag trend is computed. */
const TREND_MS_MIN = 4_000;
const TREND_MS_MAX = 60_000;
/**
 * Counting a subscriber's unread messages needs reads from the message store, whose results are cached. The
 * cache is cleared when nobody has asked for a count for this long.
 */
const READ_CACHE_MS = 600_000;
/**
 * How long the scrapes of all members reuse one count of a process's connections. It exceeds the usual scrape
 * interval of 15 seconds, so the count that the process makes for its own lag gauge serves them all.
 */
const RECENT_MS = 20_000;

export class Lags {
  /** Returns the lag of this process's connections, keyed by `clientKey`. */
  readonly ofConnections: () => Promise<LagTable>;
  /** Returns the lag of all sessions, keyed by client id. */
  readonly ofAllSessions: () => Promise<LagTable>;
  /** Returns the lag of all offline sessions, keyed by client id. */
  readonly ofOfflineSessions: () => Promise<LagTable>;
  /** Returns the lag of all consumers, keyed by consumer name. */
  readonly ofAllConsumers: () => Promise<LagTable>;
  /** Like `ofAllConsumers`, but returns the previous result instead of waiting for a slow count. */
  readonly ofConsumersForScrapes: () => Promise<LagTable>;
  /** Like `ofConsumersForScrapes`, for the messages that wait for a permission. */
  readonly withheldForScrapes: () => Promise<LagTable>;
  readonly #ofConnectionsForScrapes: () => Promise<LagTable>;
  #recent: { readonly table: LagTable; readonly atMs: number } | null = null;
  readonly #sources: LagSources;
  readonly #counter: UnreadCounter;
  readonly #countUnread: UnreadCounter["count"];
  readonly #samples = new Map<string, { older: LagSample | null; newer: LagSample }>();
  #askedAtMs = 0;
  /** It is created by the first count of offline sessions, so a node that nobody monitors does not pay for it. */
  #idle: IdleSessions | null = null;

  constructor(sources: LagSources) {
    const { clock, links, machine } = sources;
    this.#sources = sources;
    this.#counter = new UnreadCounter(sources);
    const countHere: UnreadCounter["count"] = (readers, counted) => {
      if (readers.length > 0) this.#askedAtMs = clock.monotonicMs();
      return this.#counter.count(readers, counted);
    };
    const atMember = links && new UnreadAtMember(links, () => machine().head, countHere);
    this.#countUnread = atMember && roleOf(links) !== "member" ? atMember.count : countHere;
    this.ofConnections = throttled(clock, () => this.#countConnections());
    this.ofAllConsumers = throttled(clock, () => this.ofConsumers([...machine().consumers.all()]));
    this.ofOfflineSessions = throttled(clock, () => this.#countOfflineSessions());
    this.ofAllSessions = throttled(clock, () => this.#countAllSessions());
    this.withheldForScrapes = forScrapes<LagTable>(sources.clock, new Map(), () =>
      this.withheldOf(sources.machine().consumers.all()),
    );
    this.ofConsumersForScrapes = forScrapes<LagTable>(clock, new Map(), this.ofAllConsumers);
    this.#ofConnectionsForScrapes = forScrapes<LagTable>(clock, new Map(), this.ofConnections);
  }

  /** Like `ofConnections`, but reuses a recent count, and does not wait for a slow one. */
  async ofConnectionsForScrapes(): Promise<LagTable> {
    const recent = this.#recent;
    const isUsable = recent !== null && this.#sources.clock.monotonicMs() - recent.atMs < RECENT_MS;
    return isUsable ? recent.table : this.#ofConnectionsForScrapes();
  }

  /**
   * Returns how many messages each session is behind, keyed by client id.
   *
   * For a connected client, the number comes from the node that it is connected to. The replicated session
   * does not record QoS 0 deliveries, so it would count those messages as unread.
   */
  async ofSessions(sessions: readonly Session[]): Promise<LagTable> {
    const nodes = new Set<string>();
    for (const { owner } of sessions) if (owner !== null) nodes.add(owner.node);
    const ask = async (node: string) => [node, await this.#sources.connectionsAt(node)] as const;
    const connections = new Map(await Promise.all([...nodes].map(ask)));
    const lags = new Map<string, Lag>();
    const readers: Reader[] = [];
    const add = (session: Session): void => {
      const table = connections.get(session.owner?.node ?? "");
      const lag = table?.get(clientKey({ id: session.clientId, edge: "mqtt" }));
      if (lag) lags.set(session.clientId, lag);
      else if (!table) readers.push(this.#readerOf(session));
    };
    await systemScheduler.each(sessions, add);
    return this.#count(readers, lags);
  }

  #countOfflineSessions(): Promise<LagTable> {
    const { machine, meters } = this.#sources;
    if (this.#idle?.machine !== machine()) this.#idle = new IdleSessions(machine(), meters);
    return this.#idle.count((sessions) => this.ofSessions(sessions));
  }

  async #countAllSessions(): Promise<LagTable> {
    const [offline, connected] = await Promise.all([
      this.#countOfflineSessions(),
      this.ofSessions(this.#sources.machine().connectedSessions()),
    ]);
    const lags = new Map<string, Lag>();
    for (const table of [offline, connected])
      await systemScheduler.each(table, ([id, lag]) => lags.set(id, lag), RANKED_PER_CHECK);
    return lags;
  }

  /**
   * Returns how many messages each of the given consumers has yet to finish, keyed by consumer name. That
   * includes the messages queued for delivery and those still waiting in the store.
   */
  ofConsumers(consumers: Iterable<Consumer>): Promise<LagTable> {
    return this.#sum(consumers, lagSumOf, "\n\n");
  }

  /** Returns how many messages of each of the given consumers wait for a permission, keyed by consumer name. */
  withheldOf(consumers: Iterable<Consumer>): Promise<LagTable> {
    return this.#sum(consumers, withheldSumOf, "\n\n\n");
  }

  /** `kind` keeps the samples for the trends of different figures apart. */
  async #sum(consumers: Iterable<Consumer>, sumOf: typeof lagSumOf, kind: string): Promise<LagTable> {
    const { machine } = this.#sources;
    const sums = new Map<string, { lag: number; lagExact: boolean }>();
    const terms: Term[] = [];
    await systemScheduler.each(consumers, (consumer) => {
      const own = sumOf(machine(), consumer);
      if (own.jobs + own.terms.length > 0)
        sums.set(consumer.name, { lag: own.jobs, lagExact: own.isComplete });
      terms.push(...own.terms);
    });
    await this.#countUnread(terms, ({ name, sign }, { messages, isExact }) => {
      const { lag = 0, lagExact = true } = sums.get(name) ?? {};
      sums.set(name, { lag: lag + sign * messages, lagExact: lagExact && isExact });
    });
    const lags = new Map<string, Lag>();
    for (const [name, { lag, lagExact }] of sums) {
      const lagTrend = lagExact ? this.#trend(kind + name, lag) : null;
      lags.set(name, { lag: Math.max(0, lag), lagExact, lagTrend });
    }
    return lags;
  }

  /**
   * Returns the lag of each shared subscription, keyed by `$share/name/filter`. The lag is the number of
   * messages waiting for a subscriber with free capacity.
   */
  ofSharedSubscriptions(): LagTable {
    const lags = new Map<string, Lag>();
    for (const { share, filter, waiting, stored } of this.#sources.machine().shares.byNumber.values()) {
      if (waiting === 0) continue;
      const name = `$share/${share}/${filter}`;
      lags.set(name, {
        lag: waiting,
        lagExact: !stored.isEstimate,
        lagTrend: this.#trend(`\n${name}`, waiting),
      });
    }
    return lags;
  }

  /**
   * Frees the data kept for computing subscriber lag, if it has not been used recently: cached reads from the
   * message store, and the earlier lag values from which trends are computed. Must be called with
   * every step of the meters.
   */
  step(): void {
    // Installing a snapshot replaces the state machine, and the old one must not be kept in memory.
    if (this.#idle?.machine === this.#sources.machine()) this.#idle.followMessages();
    else this.#idle = null;
    const nowMs = this.#sources.clock.monotonicMs();
    if (nowMs - this.#askedAtMs > READ_CACHE_MS) this.#counter.forget();
    for (const [key, { newer }] of this.#samples) {
      if (nowMs - newer.atMs < TREND_MS_MAX) break;
      this.#samples.delete(key);
    }
  }

  async #countConnections(): Promise<LagTable> {
    const table = await this.ofClients(this.#sources.clients());
    this.#recent = { table, atMs: this.#sources.clock.monotonicMs() };
    return table;
  }

  /** Returns the lag of some of this process's connections, keyed by `clientKey`. */
  async ofClients(clients: readonly MeteredSubscriber[]): Promise<LagTable> {
    const { machine, meters } = this.#sources;
    const readers: Reader[] = [];
    await systemScheduler.each(clients, (client) => {
      const backlog = client.backlog();
      if (backlog === null) return;
      const cursors = cursorsOf(backlog.subscriptions, backlog.cursor);
      const waiting = client.edge === "mqtt" ? this.#waitingFor(machine().sessions.byClientId(client.id)) : 0;
      const outflow = waiting > 0 || cursors.size === 0 ? null : meters.rates(client.meter).messagesOut;
      readers.push({ key: clientKey(client), cursors, more: backlog.unacknowledged + waiting, outflow });
    });
    return this.#count(readers, new Map());
  }

  #readerOf(session: Session): Reader {
    const { clientId, owner, shared } = session;
    const { cursors, more } = ownBacklogOf(session);
    const waiting = this.#waitingFor(session);
    return {
      key: clientId,
      isOffline: owner === null,
      cursors,
      more: more + shared.length + waiting,
      outflow: owner === null && waiting === 0 ? 0 : null,
    };
  }

  /**
   * Returns how many messages are waiting for delivery in all the shared subscriptions that this session has
   * joined.
   */
  #waitingFor(session: Session | undefined): number {
    const { shares } = this.#sources.machine();
    const subscriptions = session?.subscriptions ?? [];
    return subscriptions.reduce((sum, { source }) => sum + (shares.byNumber.get(source)?.waiting ?? 0), 0);
  }

  async #count(readers: readonly Reader[], lags: Map<string, Lag>): Promise<LagTable> {
    await this.#countUnread(readers, ({ key, more, outflow }, { messages, isExact, inflow }) => {
      const lag = Math.max(0, messages + more);
      if (lag === 0 && isExact) return;
      // Compare with an earlier sample only if the lag is exact. The difference of two estimates is mostly
      // noise.
      const seen = isExact ? this.#trend(key, lag) : null;
      const lagTrend = seen ?? (outflow === null ? null : rounded(inflow - outflow));
      lags.set(key, { lag, lagExact: isExact, lagTrend });
    });
    return lags;
  }

  /**
   * Records a lag sample and returns the change per second since an earlier sample, or `null` if there is
   * none.
   */
  #trend(key: string, lag: number): number | null {
    const atMs = this.#sources.clock.monotonicMs();
    let samples = this.#samples.get(key);
    if (samples === undefined || atMs - samples.newer.atMs >= TREND_MS_MIN) {
      samples = { older: samples?.newer ?? null, newer: { lag, atMs } };
      // Delete and reinsert the entry to keep the map ordered by age.
      this.#samples.delete(key);
      this.#samples.set(key, samples);
    }
    const { older } = samples;
    return older && rounded((1_000 * (lag - older.lag)) / (atMs - older.atMs));
  }
}

/** Describes what waits for a session's non-shared subscriptions, according to the replicated state. */
export function ownBacklogOf({ live, inflight, subscriptions }: Session): Pick<Reader, "cursors" | "more"> {
  // Exclude QoS 0 subscriptions, which receive no backlog when the client reconnects.
  const withBacklog = subscriptions.filter(({ qos }) => qos > 0);
  const open = inflight?.filter(({ source }) => source === 0).length ?? 0;
  return {
    cursors: cursorsOf(withBacklog, Math.max(live.through, live.inflightThrough)),
    more: open - live.done.length,
  };
}

/**
 * Returns, for each of a client's topic filters, the position after which messages are unread. That is the
 * client's read position (`cursor`), or the start of the subscription if that is later.
 *
 * Subscribing to the same filter again keeps the unread messages (MQTT-3.8.4-4), while unsubscribing drops
 * them.
 */
function cursorsOf(subscriptions: readonly Stretch[], cursor: number): Cursors {
  const cursors = new Map<string, number>();
  const goesOnAt = new Map<string, number>();
  const newestFirst = [...subscriptions].sort((one, other) => (other.since ?? 0) - (one.since ?? 0));
  for (const { filter, share, since = 0, until, within = [filter], except = [] } of newestFirst) {
    if (share || (Number.isFinite(until) && goesOnAt.get(filter) !== until)) continue;
    goesOnAt.set(filter, since);
    for (const part of within) if (cursors.get(part) !== DENIED) cursors.set(part, Math.max(cursor, since));
    if (!Number.isFinite(until)) for (const denied of except) cursors.set(denied, DENIED);
  }
  return cursors;
}

/**
 * Limits the time that metric scrapes spend counting subscribers' unread messages to about 1%. A slow count
 * is cached for this many times as long as it took: a count of 200 ms is reused for 20 s.
 */
const SCRAPE_REST_FACTOR = 100;
const SCRAPE_TIMEOUT_MS = 50;

/**
 * Wraps an expensive count for use in a metric. A scrape starts the count, but gets the previous result if
 * the count does not finish quickly.
 */
export function forScrapes<Result>(
  clock: Clock,
  first: Result,
  count: () => Promise<Result>,
): () => Promise<Result> {
  let latest = first;
  const note = async (): Promise<void> => {
    latest = await count();
  };
  const recount = throttled(clock, note, SCRAPE_REST_FACTOR);
  return async () => {
    await new Promise<void>((resolve) => {
      const cancel = clock.after(SCRAPE_TIMEOUT_MS, resolve);
      // Ignore errors, so that a failed store read does not fail the whole scrape.
      void recount().then(resolve, resolve).finally(cancel);
    });
    return latest;
  };
}

/**
 * Registers the gauge for the highest lag of each kind of subscriber. Offline sessions and shared
 * subscriptions are cluster-wide, so only members report them.
 */
export function registerLagGauge(metrics: Metrics, lags: Lags, clock: Clock, isMember: boolean): void {
  const worst = (table: LagTable): number => highest(table.values(), 1, ({ lag }) => lag)[0]?.lag ?? 0;
  const count = async (): Promise<[string, number][]> => {
    const rows: [string, number][] = [["connection", worst(await lags.ofConnections())]];
    if (isMember)
      rows.push(
        ["session", worst(await lags.ofOfflineSessions())],
        ["share", worst(lags.ofSharedSubscriptions())],
      );
    return rows;
  };
  const help = "The highest lag of this node's connections, of offline sessions and of shared subscriptions";
  metrics.gauges("lag_messages", help, "reader", forScrapes(clock, [], count));
}
