/**
 * All clients of a round and the judgement over it: none was turned away, every node has the same and all of it, and each subscriber got
 * everything once and in order.
 */
import { checkSameOrder, checkSameStore, checkStore, checkStream, type Stored } from "../harness/checker.js";
import { readStored } from "../harness/stored.js";
import type { Cluster } from "../lib/cluster.js";
import type { ClusterNode } from "../lib/cluster-node.js";
import { HttpConnection } from "../lib/http-client.js";
import { delay, waitUntil } from "../lib/support.js";
import { Audit } from "../harness/deliveries.js";
import { Book } from "./book.js";
import { Doors } from "./doors.js";
import { HttpGuest } from "./http-guest.js";
import { MqttGuest } from "./mqtt-guest.js";
import { retainedComplaints, WILLS_TOPIC, willOf } from "./passing.js";
import { HttpPublisher, MqttPublisher, type Publisher, type PublisherPlan } from "./publishers.js";
import { StreamReader, subscribe } from "./subscribers.js";

const TOPICS = ["upgrade/a", "upgrade/b/deep/er", "upgrade/praça"];
/** Each has one publisher, so that it is known which message is the last. */
const LAST_TOPICS = {
  http: ["upgrade/last/1", "upgrade/last/2"],
  mqtt: ["upgrade/last/3", "upgrade/last/4"],
};
const ALL_TOPICS = [...TOPICS, ...LAST_TOPICS.http, ...LAST_TOPICS.mqtt, WILLS_TOPIC];
const FILTER = "upgrade/#";
const SHARE = `$share/crew/${FILTER}`;
const PAUSE_MS = 40;
/** A will that is due long after the round: its client always comes back before. */
const NEVER_SECONDS = 3_600;
const PROGRESS_TIMEOUT_MS = 120_000;
const CATCH_UP_TIMEOUT_MS = 60_000;
/** A second copy comes soon behind the last message. */
const QUIET_MS = 500;
const VIOLATIONS_SHOWN = 20;

export class Crowd {
  readonly violations: string[] = [];
  readonly ackedAtMs: number[] = [];
  readonly book = new Book(() => this.ackedAtMs.push(performance.now()));
  readonly doors = new Doors((detail) => this.report(detail));
  readonly #cluster: Cluster;
  readonly #guests: MqttGuest[] = [];
  readonly #publishers: Publisher[] = [];
  /** Of each session, and one of the members of the share together. */
  readonly #audits: Audit[] = [];
  readonly #streams: StreamReader[] = [];
  readonly #log: (line: string) => void;
  #isOver = false;

  constructor(cluster: Cluster, log: (line: string) => void) {
    this.#cluster = cluster;
    this.#log = log;
  }

  report(detail: string): void {
    if (this.#isOver) return;
    this.violations.push(detail);
    if (this.violations.length <= VIOLATIONS_SHOWN) this.#log(`  violation: ${detail}`);
  }

  /** All nodes, beginning elsewhere for each client. */
  #nodesFrom(seat: number): readonly ClusterNode[] {
    const { nodes } = this.#cluster;
    return nodes.map((_, at) => nodes[(at + seat) % nodes.length]).filter((node) => node !== undefined);
  }

  #mqttGuest(name: string, level: 4 | 5, seat: number, will?: ReturnType<typeof willOf>): MqttGuest {
    const report = (detail: string): void => this.report(detail);
    const traits = { name, level, nodes: this.#nodesFrom(seat), doors: this.doors, report };
    const guest = new MqttGuest({ ...traits, ...(will === undefined ? {} : { will }) });
    this.#guests.push(guest);
    return guest;
  }

  #httpGuest(name: string, seat: number): HttpGuest {
    return new HttpGuest(name, this.#nodesFrom(seat), this.doors);
  }

  /** All clients connect, at all nodes, and the subscribers subscribe. */
  async begin(): Promise<void> {
    await this.#beginSessions();
    await this.#beginShare();
    for (const seat of [0, 1, 2]) this.#openStream(`stream-${seat}`, FILTER, seat);
    if (!(await waitUntil(() => this.#streams.every(({ isOpen }) => isOpen), PROGRESS_TIMEOUT_MS))) {
      throw new Error("not every stream opened");
    }
    this.#addPublishers();
    await Promise.all(this.#guests.map((guest) => guest.settle()));
  }

  #openStream(name: string, filter: string, seat: number): void {
    const report = (detail: string): void => this.report(detail);
    this.#streams.push(new StreamReader(this.#httpGuest(name, seat), filter, this.doors, report));
  }

  async #beginSessions(): Promise<void> {
    const sessions = [
      [4, 1],
      [5, 1],
      [4, 2],
      [5, 2],
    ] as const;
    for (const [seat, [level, qos]] of sessions.entries()) {
      const name = `session-${level}-qos${qos}`;
      const audit = new Audit(this.book.ledger, name, qos, ({ kind, detail }) =>
        this.report(`${kind}: ${detail}`),
      );
      this.#audits.push(audit);
      const never = level === 5 ? this.book.invoke(`will-of-${name}`, 0, WILLS_TOPIC, 2) : null;
      if (never !== null) this.book.refused(never);
      const guest = this.#mqttGuest(
        name,
        level,
        seat,
        never === null ? undefined : willOf(never, NEVER_SECONDS),
      );
      await guest.settle();
      await subscribe(guest, FILTER, qos, audit);
    }
  }

  /** Its members are not equally fast: the order that a session alone has is not theirs together. */
  async #beginShare(): Promise<void> {
    const audit = new Audit(this.book.ledger, "share", 2, ({ kind, detail }) => {
      if (kind !== "disorder") this.report(`${kind}: ${detail}`);
    });
    this.#audits.push(audit);
    for (const seat of [0, 1, 2]) {
      const guest = this.#mqttGuest(`share-${seat}`, seat === 0 ? 4 : 5, seat);
      await guest.settle();
      await subscribe(guest, SHARE, 2, audit);
    }
  }

  #addPublishers(): void {
    const report = (detail: string): void => this.report(detail);
    const plan: PublisherPlan = { book: this.book, topics: TOPICS, retain: false, pauseMs: PAUSE_MS, report };
    const mqtt = (name: string, level: 4 | 5, qos: 1 | 2, seat: number, its = plan): Publisher =>
      new MqttPublisher(this.#mqttGuest(name, level, seat), qos, its);
    const http = (name: string, seat: number, its = plan): Publisher =>
      new HttpPublisher(this.#httpGuest(name, seat), this.#httpGuest(`${name}-again`, seat + 1), its);
    this.#publishers.push(
      mqtt("mqtt4-qos1", 4, 1, 0),
      mqtt("mqtt5-qos1", 5, 1, 1),
      mqtt("mqtt4-qos2", 4, 2, 2),
      mqtt("mqtt5-qos2", 5, 2, 0),
      mqtt("mqtt5-last", 5, 2, 1, { ...plan, topics: LAST_TOPICS.mqtt, retain: true }),
      http("http-0", 0),
      http("http-1", 1),
      http("http-last", 2, { ...plan, topics: LAST_TOPICS.http, retain: true }),
    );
  }

  startLoad(): void {
    for (const publisher of this.#publishers) publisher.start();
  }

  /** Waits until every publisher was answered so often, and every subscriber got so many messages, as from now on. */
  async waitForProgress(count: number): Promise<void> {
    const all = [
      ...this.#publishers.map((publisher) => [publisher.name, () => publisher.acknowledged] as const),
      ...this.#audits.map((audit, at) => [`audit ${at}`, () => audit.delivered] as const),
      ...this.#streams.map(({ name, seen }) => [name, () => seen.length] as const),
    ];
    const before = all.map(([, figure]) => figure());
    const behind = (): string[] =>
      all.flatMap(([name, figure], at) => (figure() < (before[at] ?? 0) + count ? [name] : []));
    if (await waitUntil(() => behind().length === 0, PROGRESS_TIMEOUT_MS)) return;
    throw new Error(`no ${count} messages within ${PROGRESS_TIMEOUT_MS} ms: ${behind().join(", ")}`);
  }

  async stopLoad(): Promise<void> {
    const stopped = await Promise.all(this.#publishers.map((publisher) => publisher.stop()));
    for (const [at, isDone] of stopped.entries()) {
      if (!isDone) this.report(`${this.#publishers[at]?.name} has publishes without an answer`);
    }
  }

  /** A newcomer at this node gets the last message of each topic that keeps one. */
  async checkRetained(node: ClusterNode): Promise<void> {
    const topics = [...LAST_TOPICS.http, ...LAST_TOPICS.mqtt];
    for (const detail of await retainedComplaints(node, topics, this.book)) this.report(detail);
  }

  /** With the load off and all nodes running: everything is everywhere, once. */
  async check(): Promise<void> {
    await waitUntil(() => this.#audits.every(({ missing }) => missing === 0), CATCH_UP_TIMEOUT_MS);
    await delay(QUIET_MS);
    for (const audit of this.#audits) audit.close();
    for (const key of this.book.ledger.unsettled) this.report(`${key} has no answer`);
    const behind = await this.#cluster.waitUntilEqual(CATCH_UP_TIMEOUT_MS);
    if (behind !== null) this.report(behind);
    const stores = [];
    for (const node of this.#cluster.nodes) {
      stores.push([node, await this.#read(node)] as const);
      await this.checkRetained(node);
    }
    await this.#checkStores(stores);
  }

  async #read(node: ClusterNode): Promise<ReadonlyMap<string, readonly Stored[]>> {
    const connection = new HttpConnection(node.http);
    try {
      const store = new Map<string, readonly Stored[]>();
      for (const topic of ALL_TOPICS) {
        const stored: Stored[] = [];
        await readStored(connection, topic, stored);
        store.set(topic, this.book.tellApart(stored));
      }
      return store;
    } finally {
      connection.close();
    }
  }

  async #checkStores(
    stores: readonly (readonly [ClusterNode, ReadonlyMap<string, readonly Stored[]>])[],
  ): Promise<void> {
    const { history } = this.book;
    const [first, ...others] = stores;
    if (first === undefined) throw new Error("there are no nodes");
    const [{ id }, store] = first;
    const found = checkStore(history, store);
    for (const [node, its] of others) found.push(...checkSameStore(`nodes ${id} and ${node.id}`, store, its));
    const due = [...store.values()].reduce((sum, stored) => sum + stored.length, 0);
    await waitUntil(() => this.#streams.every(({ seen }) => seen.length >= due), CATCH_UP_TIMEOUT_MS);
    for (const { name, seen } of this.#streams) {
      found.push(...checkStream(history, name, this.book.tellApart(seen), store));
      found.push(...checkSameOrder(name, this.#streams[0]?.seen ?? [], seen));
    }
    for (const { kind, detail } of found) this.report(`${kind}: ${detail}`);
  }

  /** Ends all clients, in the middle of their work too: their complaints do not count any more. */
  async close(): Promise<void> {
    this.#isOver = true;
    for (const publisher of this.#publishers) void publisher.stop();
    for (const stream of this.#streams) stream.close();
    await Promise.all(this.#guests.map((guest) => guest.leave()));
  }
}
