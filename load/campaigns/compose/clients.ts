/** Ordinary application clients, which all connect through the load balancer. Any loss or duplicate is therefore the broker's fault. */

import { EventSource } from "eventsource";
import mqtt, { type MqttClient } from "mqtt";
import { topicPath } from "../../lib/http-client.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { atLeastOnce, exactlyOnceComplaints, type Received, streamComplaints } from "./verdict.ts";

const PERIOD_MS = 20;
const RETRY_MS = 50;
const ATTEMPT_TIMEOUT_MS = 3_000;
const RECONNECT_MS = 200;
const MQTT_TIMEOUT_MS = 5_000;

/**
 * The load balancer answers `/readyz` up to a second before it passes on streams. An EventSource that was turned away
 * in that time tries again after three seconds.
 */
const OPEN_TIMEOUT_MS = 10_000;
const DRAIN_TIMEOUT_MS = 20_000;
/** How long to wait for possible duplicates. */
const QUIET_MS = 1_000;
export const TOPICS = { http: "compose/http", mqtt: "compose/mqtt" };

/** Connects with the defaults of MQTT.js, including a clean session, but with a shorter reconnect delay. */
async function connectMqtt(url: string, clientId: string): Promise<MqttClient> {
  const timing = { reconnectPeriod: RECONNECT_MS, connectTimeout: MQTT_TIMEOUT_MS, keepalive: 5 };
  return (await mqtt.connectAsync(url, { clientId, ...timing })).on("error", () => undefined);
}

/** A plain EventSource, which reconnects by itself and sends its last event id. This class adds no retry logic. */
class EventReader {
  readonly received: Received[] = [];
  readonly receivedAtMs: number[] = [];
  /** How often the stream was opened, including every reconnect. */
  opens = 0;
  readonly gaps: string[] = [];
  /** Why the EventSource gave up, or `null`. It gives up when a response is not an event stream. */
  gaveUp: string | null = null;
  readonly #source: EventSource;

  private constructor(source: EventSource) {
    this.#source = source;
    source.addEventListener("open", () => {
      this.opens += 1;
    });
    source.addEventListener("message", ({ data }) => {
      this.received.push(JSON.parse(String(data)) as Received);
      this.receivedAtMs.push(performance.now());
    });
    source.addEventListener("gap", ({ data }) => this.gaps.push(String(data)));
    source.addEventListener("error", ({ code, message }) => {
      if (source.readyState === EventSource.CLOSED) this.gaveUp = `${code ?? ""} ${message ?? ""}`.trim();
    });
  }

  /** Opens a stream that starts at the first message of the topics, and resolves once it is open. */
  static open(base: string, topics: readonly string[]): Promise<EventReader> {
    const query = topics.map((topic) => `topic=${encodeURIComponent(topic)}`).join("&");
    const source = new EventSource(`${base}/stream?${query}&from=earliest`);
    const reader = new EventReader(source);
    return new Promise((resolve, reject) => {
      source.addEventListener("open", () => resolve(reader), { once: true });
      setTimeout(() => reject(new Error("the event stream did not open")), OPEN_TIMEOUT_MS).unref();
    });
  }

  payloadsOf(topic: string): string[] {
    return this.received.filter((message) => message.topic === topic).map(({ payload }) => payload);
  }

  close(): void {
    this.#source.close();
  }
}

/** All clients of the campaign: an HTTP publisher, an MQTT publisher, an MQTT subscriber, and event streams. */
export class Clients {
  /** The time of each acknowledgement, by payload, in the order of arrival. */
  readonly acknowledged = { http: new Map<string, number>(), mqtt: new Map<string, number>() };
  readonly streams: EventReader[] = [];
  readonly #base: string;
  readonly #mqttClients: MqttClient[] = [];
  readonly #heard = new Set<string>();
  #load: Promise<void>[] = [];
  #goesOn = true;
  #unanswered = 0;

  constructor(base: string) {
    this.#base = base;
  }

  async start(mqttUrl: string): Promise<void> {
    await this.addStream();
    const reader = await connectMqtt(mqttUrl, "compose-reader");
    const writer = await connectMqtt(mqttUrl, "compose-writer");
    this.#mqttClients.push(reader, writer);
    reader.on("message", (_, payload) => this.#heard.add(String(payload)));
    await reader.subscribeAsync(TOPICS.http, { qos: 1 });
    const repeat = async (publish: (payload: string) => unknown): Promise<void> => {
      for (let number = 0; this.#goesOn; await delay(PERIOD_MS)) await publish(String(number++));
    };
    this.#load = [
      repeat((payload) => this.#post(payload)),
      repeat((payload) => this.#publish(writer, payload)),
    ];
  }

  async addStream(): Promise<void> {
    this.streams.push(await EventReader.open(this.#base, Object.values(TOPICS)));
  }

  /** When each client made progress. */
  get progress(): (readonly [client: string, momentsMs: readonly number[]])[] {
    return [
      ...Object.entries(this.acknowledged).map(([name, times]) => [name, [...times.values()]] as const),
      ...this.streams.map(({ receivedAtMs }, at) => [`stream ${at + 1}`, receivedAtMs] as const),
    ];
  }

  /** Stops the publishers, waits for the readers, and resolves with the failures that each check found. */
  async judge(): Promise<Record<string, readonly string[]>> {
    this.#goesOn = false;
    await Promise.all(this.#load);
    await waitUntil(() => Object.values(this.#complaints()).flat().length === 0, DRAIN_TIMEOUT_MS, 200);
    await delay(QUIET_MS);
    return this.#complaints();
  }

  close(): void {
    this.#goesOn = false;
    for (const stream of this.streams) stream.close();
    for (const client of this.#mqttClients) client.end(true);
  }

  #complaints(): Record<string, readonly string[]> {
    const [posted, published] = [[...this.acknowledged.http.keys()], [...this.acknowledged.mqtt.keys()]];
    const ofStreams = (find: (stream: EventReader) => readonly string[]): string[] =>
      this.streams.flatMap((stream, at) => find(stream).map((complaint) => `stream ${at + 1}: ${complaint}`));
    const last = posted.at(-1) ?? "";
    return {
      "each stream got every event once, offsets contiguous": ofStreams(({ received, gaps }) => [
        ...streamComplaints(received),
        ...gaps.map((gap) => `a gap: ${gap}`),
      ]),
      [`each got exactly the ${posted.length} that HTTP acknowledged, in order`]: ofStreams((stream) =>
        exactlyOnceComplaints(stream.payloadsOf(TOPICS.http), posted),
      ),
      [`each got all ${published.length} that MQTT acknowledged`]: ofStreams((stream) =>
        atLeastOnce(stream.payloadsOf(TOPICS.mqtt), published),
      ),
      "every MQTT publish was acknowledged, or given up by the client's library":
        this.#unanswered > 0 ? [`nothing is known of ${this.#unanswered}`] : [],
      "an MQTT subscriber hears again after every fault": this.#heard.has(last) ? [] : [`it lacks ${last}`],
    };
  }

  /** Publishes over HTTP, and retries with the same idempotency key until the response is 201. */
  async #post(body: string): Promise<void> {
    const url = `${this.#base}${topicPath(TOPICS.http)}/messages`;
    const request = { method: "POST", body, headers: { "idempotency-key": `compose-${body}` } };
    const isStored = async (): Promise<boolean> => {
      const answer = await fetch(url, { ...request, signal: AbortSignal.timeout(ATTEMPT_TIMEOUT_MS) });
      await answer.text();
      return answer.status === 201;
    };
    while (!(await isStored().catch(() => false))) await delay(RETRY_MS);
    this.acknowledged.http.set(body, performance.now());
  }

  /** Publishes over MQTT. MQTT.js resends the message after a reconnect, but discards it if an attempt to connect fails. */
  #publish(writer: MqttClient, payload: string): void {
    this.#unanswered += 1;
    writer.publish(TOPICS.mqtt, payload, { qos: 1 }, (error) => {
      this.#unanswered -= 1;
      if (!error) this.acknowledged.mqtt.set(payload, performance.now());
    });
  }
}
