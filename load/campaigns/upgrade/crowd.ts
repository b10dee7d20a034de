/**
 * All clients of a round and the judgement over it: none was turned away, every node has the same and all of it, and each subscriber got
 * everything once and in order.
 */
import mqtt from "mqtt";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { waitUntil } from "../../lib/support.js";
import { type Campaign, type ViolationKind, waitForMore } from "../harness/campaign.js";
import type { StoredTopics } from "../harness/checker.js";
import { Audit } from "../harness/deliveries.js";
import { type Attempt, keyInPayload, payloadOf } from "../harness/history.js";
import { checkSessions, checkStores, checkStreams, readStore } from "../harness/inspect.js";
import { StallMeter } from "../harness/stall-meter.js";
import { Book } from "./book.js";
import {
  HttpGuest,
  HttpPublisher,
  MqttGuest,
  MqttPublisher,
  type Publisher,
  type PublisherPlan,
  StreamReader,
  subscribe,
} from "./clients.js";
import { Doors } from "./doors.js";

const WILLS_TOPIC = "upgrade/wills";
/** Longer than a node takes to stop, shorter than a round. */
const WILL_DELAY_SECONDS = 2;
const SESSION_SECONDS = 60;
const RETAINED_TIMEOUT_MS = 10_000;

/** A will that names itself, as the message that it becomes. */
function willOf({ key }: Attempt, delaySeconds: number) {
  return {
    ...{ topic: WILLS_TOPIC, payload: Buffer.from(payloadOf(key, 0)), qos: 2 as const, retain: false },
    ...(delaySeconds === 0 ? {} : { properties: { willDelayInterval: delaySeconds } }),
  };
}

/** Lets a client in whose death, which is the function's other half, leaves a will: at once, or after the delay that MQTT 5.0 knows. */
export async function admitMortal(
  node: ClusterNode,
  name: string,
  level: 4 | 5,
  book: Book,
): Promise<() => Promise<void>> {
  const will = book.invoke(name, 0, WILLS_TOPIC, { qos: 2 });
  const client = await mqtt.connectAsync({
    ...node.mqtt,
    clientId: name,
    protocolVersion: level,
    reconnectPeriod: 0,
    will: willOf(will, level === 5 ? WILL_DELAY_SECONDS : 0),
    ...(level === 5 ? { properties: { sessionExpiryInterval: SESSION_SECONDS } } : {}),
  });
  return async () => {
    await client.endAsync(true);
    book.ok(will);
  };
}

/** Asks this node, as a newcomer does, for the last message of each of these topics. A complaint for each that is another. */
async function retainedComplaints(
  node: ClusterNode,
  topics: readonly string[],
  book: Book,
): Promise<string[]> {
  const due = new Map(topics.map((topic) => [topic, book.lastOf(topic)]));
  const given = new Map<string, string>();
  const client = await mqtt.connectAsync({ ...node.mqtt, protocolVersion: 5, reconnectPeriod: 0 });
  try {
    client.on("message", (topic, payload, { retain }) => {
      if (retain) given.set(topic, keyInPayload(payload.toString()));
    });
    await client.subscribeAsync([...topics], { qos: 1 });
    await waitUntil(() => given.size === due.size, RETAINED_TIMEOUT_MS);
  } finally {
    await client.endAsync();
  }
  return [...due].flatMap(([topic, last]) => {
    const key = given.get(topic) ?? "nothing";
    const attempt = book.attempt(key);
    const isLast = attempt?.topic === topic && attempt.sequence >= last;
    return isLast
      ? []
      : [`node ${node.id} gives ${key} as the last of ${topic}, where number ${last} was acknowledged`];
  });
}

export const TOPICS = ["upgrade/a", "upgrade/b/deep/er", "upgrade/praça"];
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

export class Crowd {
  readonly #meter = new StallMeter();
  readonly book = new Book(() => this.#meter.acknowledged(performance.now()));
  /** The longest time without any acknowledgement while the load was on. */
  pauseMs = Number.NaN;
  readonly doors = new Doors((detail) => this.report(detail));
  readonly #cluster: Cluster;
  readonly #guests: MqttGuest[] = [];
  readonly #publishers: Publisher[] = [];
  /** Of each session, and one of the members of the share together. */
  readonly #audits: Audit[] = [];
  readonly #streams: StreamReader[] = [];
  readonly #campaign: Campaign;
  #isOver = false;

  constructor(cluster: Cluster, campaign: Campaign) {
    this.#cluster = cluster;
    this.#campaign = campaign;
  }

  report(detail: string, kind: ViolationKind = "wrong_answer"): void {
    if (!this.#isOver) this.#campaign.report(kind, detail);
  }

  /** All edges and members in turns, beginning elsewhere for each client. */
  #nodesFrom(seat: number): readonly ClusterNode[] {
    const { nodes: members, edges } = this.#cluster;
    const nodes = members.flatMap((member, at) => [...edges.slice(at, at + 1), member]);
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
      const audit = new Audit(this.book, name, qos, (kind, detail) => this.report(detail, kind));
      this.#audits.push(audit);
      const never = level === 5 ? this.book.invoke(`will-of-${name}`, 0, WILLS_TOPIC, { qos: 2 }) : null;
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
    const audit = new Audit(this.book, "share", 2, (kind, detail) => {
      if (kind !== "reordered") this.report(detail, kind);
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
    this.#meter.begin(performance.now(), []);
    for (const publisher of this.#publishers) publisher.start();
  }

  /** Waits until every publisher was answered so often, and every subscriber got so many messages, as from now on. */
  async waitForProgress(count: number): Promise<void> {
    const all = [
      ...this.#publishers.map((publisher) => [publisher.name, () => publisher.acknowledged] as const),
      ...this.#audits.map((audit) => [audit.name, () => audit.delivered] as const),
      ...this.#streams.map(({ name, seen }) => [name, () => seen.length] as const),
    ];
    await waitForMore(count, all, PROGRESS_TIMEOUT_MS);
  }

  async stopLoad(): Promise<void> {
    const stopped = await Promise.all(this.#publishers.map((publisher) => publisher.stop()));
    this.pauseMs = this.#meter.end(performance.now()).overallMs;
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
    const { book } = this;
    await checkSessions(book, this.#audits, this.#campaign.report);
    const behind = await this.#cluster.waitUntilEqual(CATCH_UP_TIMEOUT_MS);
    if (behind !== null) this.report(behind, "stuck");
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

  /** Ends all clients, in the middle of their work too: their complaints do not count any more. */
  async close(): Promise<void> {
    this.#isOver = true;
    for (const publisher of this.#publishers) void publisher.stop();
    for (const stream of this.#streams) stream.close();
    await Promise.all(this.#guests.map((guest) => guest.leave()));
  }
}
