/**
 * The clients that know every node, and the checks on them: none was refused, every node has all messages, and each subscriber got every
 * message once and in order.
 */

import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { type Campaign, messageOf, type Report, until, waitForMore } from "../harness/campaign.ts";
import type { StoredTopics } from "../harness/checker.ts";
import { Audit } from "../harness/deliveries.ts";
import { type Attempt, keyInPayload, payloadOf } from "../harness/history.ts";
import { checkSessions, checkStores, checkStreams, readStore } from "../harness/inspect.ts";
import type { KeptSession } from "../harness/kept-session.ts";
import { StallMeter } from "../harness/stall-meter.ts";
import { type ClientEvents, type Level, openClient, type Will } from "../harness/strict-client.ts";
import type { Stage } from "../soak/stage.ts";
import { Book } from "./book.ts";
import {
  FailoverClient,
  httpPublisher,
  mqttPublisher,
  openSession,
  type Publisher,
  StreamReader,
} from "./clients.ts";
import { Doors } from "./doors.ts";

const WILLS_TOPIC = "upgrade/wills";
/** The will delay. It is longer than a node takes to stop, and shorter than a round. */
const WILL_DELAY_SECONDS = 2;

const RETAINED_TIMEOUT_MS = 10_000;

/** Returns a will whose payload contains the attempt's key. The delay is sent only in MQTT 5.0. */
function willOf({ key }: Attempt, willDelayInterval: number): Will {
  return { topic: WILLS_TOPIC, payload: payloadOf(key, 0), qos: 2, properties: { willDelayInterval } };
}

/** Connects a client with a will, and resolves with the function that breaks its connection. */
export async function connectWithWill(
  node: ClusterNode,
  clientId: string,
  level: Level,
  book: Book,
): Promise<() => void> {
  const attempt = book.invoke(clientId, 0, WILLS_TOPIC, { qos: 2 });
  const will = willOf(attempt, WILL_DELAY_SECONDS);
  const client = await openClient(node.mqtt, { clientId, level, kept: level === 5, will });
  return () => {
    client.breakOff();
    book.ok(attempt);
  };
}

const TOPICS = ["upgrade/a", "upgrade/b/deep/er", "upgrade/praça"];
/** The topics with retained messages. Each has a single publisher, so that its last message is known. */
const LAST_TOPICS = {
  http: ["upgrade/last/1", "upgrade/last/2"],
  mqtt: ["upgrade/last/3", "upgrade/last/4"],
};
const RETAINED_TOPICS = [...LAST_TOPICS.http, ...LAST_TOPICS.mqtt];
const ALL_TOPICS = [...TOPICS, ...RETAINED_TOPICS, WILLS_TOPIC];
const FILTER = "upgrade/#";
const SHARE = `$share/crew/${FILTER}`;
const SESSIONS = [
  { level: 4, qos: 1 },
  { level: 5, qos: 1 },
  { level: 4, qos: 2 },
  { level: 5, qos: 2 },
] as const;
/** Subscribers delay their acknowledgements by this time, so that some deliveries are always in flight when a node stops. */
const ACK_DELAY_MS = 10;
/** A will delay that is much longer than a round. The client always reconnects in time, so such a will must never be published. */
const NEVER_SECONDS = 3_600;
/** A publisher's pause between two messages, at the full pace and at the slow one. */
const PAUSE_MS = { full: 100, slow: 1_500 } as const;
const PROGRESS_TIMEOUT_MS = 120_000;
const CATCH_UP_TIMEOUT_MS = 60_000;

export class Crowd {
  readonly #meter = new StallMeter();
  readonly book = new Book(() => this.#meter.acknowledged(performance.now()));
  /** The longest time without any acknowledgement while the load was on. */
  pauseMs = Number.NaN;
  readonly doors = new Doors((detail) => this.#report("disconnected", detail));
  readonly #cluster: Cluster;
  readonly #subscribers: KeptSession[] = [];
  readonly #publishers: Publisher[] = [];
  /** The delivery checkers: one for each session, and one for all clients of the shared subscription together. */
  readonly #audits: Audit[] = [];
  readonly #streams: StreamReader[] = [];
  readonly #campaign: Campaign;
  #load: Promise<void>[] = [];
  #isLoaded = false;
  #isSlow = false;
  #isOver = false;

  constructor(cluster: Cluster, campaign: Campaign) {
    this.#cluster = cluster;
    this.#campaign = campaign;
  }

  readonly #report: Report = (kind, detail) => {
    if (!this.#isOver) this.#campaign.report(kind, detail);
  };

  readonly #pause = async (): Promise<void> => {
    await delay(PAUSE_MS.full);
    await waitUntil(() => !this.#isSlow, PAUSE_MS.slow - PAUSE_MS.full, PAUSE_MS.full);
  };

  /** Publishes slowly while `step` runs. At the full pace, the crowd would take most of the CPU from that step. */
  async slowlyDuring<Result>(step: () => Promise<Result>): Promise<Result> {
    this.#isSlow = true;
    try {
      return await step();
    } finally {
      this.#isSlow = false;
    }
  }

  /** Returns all edges and members, rotated to begin at index `first`, so that each client starts at a different node. */
  #nodesFrom(first: number): readonly ClusterNode[] {
    const { nodes: members, edges } = this.#cluster;
    const nodes = members.flatMap((member, at) => [...edges.slice(at, at + 1), member]);
    return nodes.map((_, at) => nodes[(at + first) % nodes.length]).filter((node) => node !== undefined);
  }

  #httpClient(name: string, first: number): FailoverClient {
    return new FailoverClient(name, this.#nodesFrom(first), this.doors);
  }

  async #subscribe(audit: Audit, filter: string, { level, qos }: (typeof SESSIONS)[number]): Promise<void> {
    const name = `${audit.name}-${this.#subscribers.length}`;
    const never = level === 5 ? this.book.invoke(`will-of-${name}`, 0, WILLS_TOPIC, { qos: 2 }) : undefined;
    if (never !== undefined) this.book.refused(never);
    const session = await openSession(this.#nodesFrom(this.#subscribers.length), this.doors, {
      name,
      level,
      report: this.#report,
      will: never && willOf(never, NEVER_SECONDS),
      ackDelayMs: () => ACK_DELAY_MS,
      events: { onMessage: (payload) => audit.deliver(keyInPayload(payload)) },
    });
    this.#subscribers.push(session);
    const granted = await session.client?.subscribe([filter], qos);
    if (granted?.[0] !== qos) throw new Error(`${name} was granted QoS ${granted} of ${qos}`);
  }

  /** Connects all clients, spread over all nodes, and starts the load. */
  async begin(stage: Stage): Promise<void> {
    // The store is full, and the final check needs all of the crowd's messages.
    await stage.manage("PUT", `/retention?filter=${encodeURIComponent(FILTER)}`, { bytes: "256MiB" });
    await stage.grant("@anonymous", ["read", "write"], FILTER);
    const { book, doors } = this;
    const report = this.#report;
    const plan = { book, topics: TOPICS, retain: false, report, pause: this.#pause };
    for (const [at, session] of SESSIONS.entries()) {
      const name = `mqtt${session.level}-qos${session.qos}`;
      const audit = new Audit(book, `session-${name}`, session.qos, report);
      this.#audits.push(audit);
      await this.#subscribe(audit, FILTER, session);
      this.#publishers.push(await mqttPublisher(this.#nodesFrom(at), doors, { ...session, name }, plan));
    }
    // A shared subscription guarantees no order across its members.
    const share = new Audit(book, "share", 2, (kind, detail) => {
      if (kind !== "reordered") report(kind, detail);
    });
    this.#audits.push(share);
    for (const at of [0, 1, 2]) {
      await this.#subscribe(share, SHARE, { level: at === 0 ? 4 : 5, qos: 2 });
      const reader = this.#httpClient(`stream-${at}`, at);
      this.#streams.push(new StreamReader(reader, FILTER, doors, (detail) => report("gap", detail)));
      const [client, repeater] = [
        this.#httpClient(`http-${at}`, at),
        this.#httpClient(`again-${at}`, at + 1),
      ];
      const retained = at === 2 && { topics: LAST_TOPICS.http, retain: true };
      this.#publishers.push(httpPublisher(client, repeater, { ...plan, ...retained }));
    }
    const last = { name: "mqtt5-last", level: 5, qos: 2 } as const;
    const retaining = { ...plan, topics: LAST_TOPICS.mqtt, retain: true };
    this.#publishers.push(await mqttPublisher(this.#nodesFrom(1), doors, last, retaining));
    await until("every stream is open", () => this.#streams.every(({ isOpen }) => isOpen));
    this.#meter.begin(performance.now(), []);
    this.#isLoaded = true;
    this.#load = this.#publishers.map((publisher) =>
      publisher.run(() => this.#isLoaded).catch((error) => report("stuck", messageOf(error))),
    );
  }

  /** Waits until every publisher has `count` more acknowledgements, and every subscriber `count` more messages. */
  async waitForProgress(count: number): Promise<void> {
    const all = [
      ...this.#publishers.map((publisher) => [publisher.name, () => publisher.acknowledged] as const),
      ...this.#audits.map((audit) => [audit.name, () => audit.delivered] as const),
      ...this.#streams.map(({ name, seen }) => [name, () => seen.length] as const),
    ];
    await waitForMore(count, all, PROGRESS_TIMEOUT_MS);
  }

  async stopLoad(): Promise<void> {
    this.#isLoaded = false;
    await Promise.all(this.#load);
    this.pauseMs = this.#meter.end(performance.now()).overallMs;
  }

  /** Checks that a new subscriber at this node gets each topic's last acknowledged retained message, or a later message. */
  async checkRetained({ id, mqtt }: ClusterNode): Promise<void> {
    const topics = RETAINED_TOPICS;
    const due = new Map(topics.map((topic) => [topic, this.book.lastOf(topic)]));
    const given = new Map<string, Attempt | undefined>();
    const onMessage: ClientEvents["onMessage"] = (payload, { topic, retain }) => {
      if (retain) given.set(topic, this.book.attempt(keyInPayload(payload)));
    };
    const client = await openClient(mqtt, { clientId: `newcomer-${id}` }, { onMessage });
    void client.subscribe(topics, 1);
    await waitUntil(() => given.size === due.size, RETAINED_TIMEOUT_MS);
    client.disconnect();
    for (const [topic, last] of due) {
      const attempt = given.get(topic);
      if (attempt?.topic !== topic || attempt.sequence < last)
        this.#report("wrong_answer", `node ${id} retains ${attempt?.key} in ${topic}, not number ${last}`);
    }
  }

  /** Checks that every node and subscriber has each message once. Needs all nodes running and no load. */
  async check(): Promise<void> {
    const { book } = this;
    await checkSessions(book, this.#audits, this.#campaign.report);
    const behind = await this.#cluster.waitUntilEqual(CATCH_UP_TIMEOUT_MS);
    if (behind !== null) this.#report("stuck", behind);
    const stores = new Map<number, StoredTopics>();
    for (const node of [...this.#cluster.nodes, ...this.#cluster.edges]) {
      const store = await readStore(node.http, ALL_TOPICS);
      stores.set(node.id, new Map([...store].map(([topic, stored]) => [topic, book.tellApart(stored)])));
      await this.checkRetained(node);
    }
    this.#campaign.reportAll("end", checkStores(book, stores));
    const streams = this.#streams.map(({ name, seen }) => ({
      name,
      topic: null,
      get seen() {
        return book.tellApart(seen);
      },
    }));
    const [first = new Map()] = stores.values();
    this.#campaign.reportAll("end", await checkStreams(book, streams, first));
  }

  /** Stops all clients, even busy ones. Their errors are ignored from now on. */
  async close(): Promise<void> {
    this.#isOver = true;
    this.#isLoaded = false;
    for (const stream of this.#streams) stream.close();
    await Promise.all(this.#subscribers.map((session) => session.leave()));
  }
}
