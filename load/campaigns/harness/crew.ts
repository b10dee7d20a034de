/**
 * A group of clients for the campaigns. It has MQTT subscribers and publishers with persistent sessions, at QoS 1 and 2
 * and in both protocol versions, and an HTTP publisher with idempotency keys. The publishers retry every message until
 * it is acknowledged. The clients either stay at given nodes, or move between nodes at random.
 */

import type { Account } from "../../lib/accounts.ts";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { waitUntil } from "../../lib/support.ts";
import { type Report, waitForMore } from "./campaign.ts";
import { Audit } from "./deliveries.ts";
import { History, keyInPayload, payloadOf } from "./history.ts";
import { checkSessions } from "./inspect.ts";
import { KeptSession } from "./kept-session.ts";
import { publishUntilAnswered } from "./publishers.ts";

export interface CrewOptions {
  readonly cluster: Cluster;
  readonly random: () => number;
  readonly report: Report;
  /** The interval at which a publisher sends new messages, up to its limit of unacknowledged publishes. */
  readonly pauseMs: number;
  /** The maximum number of unacknowledged publishes of one MQTT publisher. */
  readonly window: number;
  /** Returns the factor by which a client stays longer at a node before it moves. */
  readonly stretch?: () => number;
  /** The user of the MQTT clients. */
  readonly login?: Account;
  /** Chooses the next node of a moving client. The default is `Cluster.anyNode`. */
  readonly anyNode?: () => ClusterNode | undefined;
}

const TOPIC = "sessions/load/a";
/** Two filters that overlap. A message that matches both must still be delivered only once. */
const OVERLAPPING = ["sessions/#", "sessions/+/a"];
const KINDS = [
  { name: "311-qos1", level: 4, qos: 1, filters: ["sessions/load/+"] },
  { name: "5-qos1", level: 5, qos: 1, filters: OVERLAPPING },
  { name: "311-qos2", level: 4, qos: 2, filters: OVERLAPPING },
  { name: "5-qos2", level: 5, qos: 2, filters: [TOPIC] },
] as const;
const ACK_DELAY_MS_MAX = 4;
const TIMEOUT_MS = 60_000;
/** How long a moving client stays at a node. */
const STAY_MS = { min: 500, max: 4_000 } as const;
const DISCONNECT_CHANCE = 0.3;

export class Crew {
  readonly history = new History();
  readonly subscribers: KeptSession[] = [];
  readonly #publishers: { readonly session: KeptSession; readonly qos: 1 | 2 }[] = [];
  readonly #audits: Audit[] = [];
  readonly #options: CrewOptions;
  readonly #hops = new Map<KeptSession, NodeJS.Timeout>();
  #ticker: NodeJS.Timeout | undefined;
  #wanders = false;
  #httpNode: ClusterNode | undefined;
  #httpIsBusy = false;

  constructor(options: CrewOptions) {
    this.#options = options;
  }

  get sessions(): KeptSession[] {
    return [...this.subscribers, ...this.#publishers.map(({ session }) => session)];
  }

  readonly #anyNode = (): ClusterNode | undefined =>
    this.#options.anyNode?.() ?? this.#options.cluster.anyNode(this.#options.random);

  /** Connects the subscribers to the first node and the publishers to the second. */
  async begin(): Promise<void> {
    const { cluster, random, report, login } = this.#options;
    const [first, second = first] = cluster.servers.filter(({ running }) => running);
    if (first === undefined || second === undefined) throw new Error("no node runs");
    const ackDelayMs = (): number => Math.floor(random() * ACK_DELAY_MS_MAX);
    const onDone = ({ payload }: { readonly payload: string }, reason: number): void =>
      this.#settle(keyInPayload(payload), reason < 0x80);
    for (const { name, level, qos, filters } of KINDS) {
      const audit = new Audit(this.history, `sub-${name}`, qos, report);
      const onMessage = (payload: string): void => audit.deliver(keyInPayload(payload));
      const session = new KeptSession({
        name: audit.name,
        level,
        login,
        ackDelayMs,
        report,
        events: { onMessage },
      });
      this.#audits.push(audit);
      this.subscribers.push(session);
      this.#publishers.push({
        session: new KeptSession({ name: `pub-${name}`, level, login, report, events: { onDone } }),
        qos,
      });
      await session.settle(first, true);
      const granted = await session.client?.subscribe(filters, qos);
      if (granted?.every((one) => one === qos) !== true)
        throw new Error(`${session.name} was granted ${granted}`);
    }
    await this.move(first, second, true);
  }

  /** Moves the clients to these nodes: at once if `now` is true, and otherwise when their connections break. */
  async move(subscribersTo: ClusterNode, publishersTo: ClusterNode, now: boolean): Promise<void> {
    this.#httpNode = publishersTo;
    await Promise.all([
      ...this.subscribers.map((session) => session.settle(subscribersTo, now)),
      ...this.#publishers.map(({ session }) => session.settle(publishersTo, now)),
    ]);
  }

  /** From now on the clients change to random nodes while the load is on, with or without a DISCONNECT. */
  wander(): void {
    this.#wanders = true;
    for (const session of this.sessions) session.roam(this.#anyNode);
  }

  /** Keeps the subscribers offline until the returned function is called. */
  away(): () => void {
    for (const session of this.subscribers) {
      session.roam(() => undefined);
      session.hop(true);
    }
    return () => this.wander();
  }

  startLoad(): void {
    this.#ticker = setInterval(() => this.#publish(), this.#options.pauseMs);
    if (this.#wanders) for (const session of this.sessions) this.#scheduleHop(session);
  }

  #scheduleHop(session: KeptSession): void {
    const { random, stretch = () => 1 } = this.#options;
    const hop = (): void => {
      session.hop(random() < DISCONNECT_CHANCE);
      this.#scheduleHop(session);
    };
    this.#hops.set(
      session,
      setTimeout(hop, stretch() * (STAY_MS.min + random() * (STAY_MS.max - STAY_MS.min))),
    );
  }

  #publish(): void {
    for (const { session, qos } of this.#publishers) {
      while (session.client !== undefined && session.store.outboundCount < this.#options.window) {
        session.client.publish(TOPIC, this.#invoke(session.name, qos).body, qos);
      }
    }
    if (!this.#httpIsBusy) void this.#publishOverHttp();
  }

  async #publishOverHttp(): Promise<void> {
    this.#httpIsBusy = true;
    const publish = { ...this.#invoke("pub-http", 2), topic: TOPIC, query: "?qos=2", type: "text/plain" };
    const next = (): ClusterNode | undefined => (this.#wanders ? this.#anyNode() : this.#httpNode);
    this.#settle(publish.key, await publishUntilAnswered(next, publish, this.#options.report));
    this.#httpIsBusy = false;
  }

  #invoke(publisher: string, qos: 1 | 2): { readonly key: string; readonly body: string } {
    const { key, sequence } = this.history.invoke(publisher, this.history.attempted, TOPIC, { qos });
    return { key, body: payloadOf(key, sequence) };
  }

  #settle(key: string, isAcknowledged: boolean): void {
    const attempt = this.history.attempt(key);
    if (attempt?.outcome !== "unknown") return;
    if (isAcknowledged) this.history.ok(attempt);
    else this.history.refused(attempt);
  }

  #stopTimers(): void {
    clearInterval(this.#ticker);
    for (const timer of this.#hops.values()) clearTimeout(timer);
  }

  /** Stops publishing, and waits until every publish has a response. */
  async stopLoad(): Promise<void> {
    this.#stopTimers();
    const waiting = (): string[] => [
      ...this.#publishers.flatMap(({ session }) => (session.store.outboundCount > 0 ? [session.name] : [])),
      ...(this.#httpIsBusy ? ["pub-http"] : []),
    ];
    await waitUntil(() => waiting().length === 0, TIMEOUT_MS);
    for (const name of waiting()) this.#options.report("stuck", `${name} has publishes without an answer`);
  }

  /** Waits until every subscriber has `count` more messages. */
  waitForDelivered(count: number): Promise<void> {
    return waitForMore(
      count,
      this.#audits.map((audit) => [audit.name, () => audit.delivered]),
      TIMEOUT_MS,
    );
  }

  /** Checks that every subscriber has every acknowledged message. Call `stopLoad` first. */
  check(): Promise<void> {
    return checkSessions(this.history, this.#audits, this.#options.report);
  }

  get figures(): Record<
    "sessionPublishes" | "sessionDeliveries" | "sessionRepeatsAtQos1" | "sessionsResumed",
    number
  > {
    return {
      sessionPublishes: this.history.acknowledgedCount,
      sessionDeliveries: this.#audits.reduce((sum, { delivered }) => sum + delivered, 0),
      sessionRepeatsAtQos1: this.#audits.reduce((sum, { again }) => sum + again, 0),
      sessionsResumed: this.sessions.reduce((sum, { resumed }) => sum + resumed, 0),
    };
  }

  async close(): Promise<void> {
    this.#stopTimers();
    await Promise.all(this.sessions.map((session) => session.leave()));
  }
}
