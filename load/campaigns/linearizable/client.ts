/** A client of one node. It performs one operation at a time, and records each response. */
import { connectAsync, type MqttClient } from "mqtt";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { type Answer, type HistoryRecord, HttpConnection, type Request } from "../../lib/http-client.ts";
import {
  bodyOf,
  CONFLICT,
  type Committed,
  type Conflict,
  committing,
  MQTT_CONFLICT,
  patching,
  reading,
  repeatable,
  writeOverMqtt,
  writing,
} from "../../lib/retained-api.ts";
import { pick } from "../harness/campaign.ts";
import type { History, Intent, Result, Sighting } from "./history.ts";

/** The request timeout. It is shorter than every pause and cut, so that requests time out while they can still take effect. */
const GIVE_UP_MS = 3_000;
const UNKNOWN: Result = { outcome: "unknown" };

const nowNs = (): number => Math.round(performance.now() * 1e6);

function requestOf({ kind, topic, conditions, writes }: Intent, { topics }: History): Request {
  if (kind === "list read") return ["GET", `/retained?topic=${topics.join("&topic=")}`];
  const publish = writes.map(({ topic, payload }) => ({ topic, payload, retain: true }));
  if (kind === "transaction") return committing({ if: conditions, publish });
  const [write] = writes;
  if (write === undefined) return reading(topic, kind === "local read" ? "&consistency=local" : "");
  return (write.isPatch ? patching : writing)(topic, write.payload, conditions[0]);
}

function sightingIn(records: readonly HistoryRecord[], topic: string): Sighting {
  const record = records.find((one) => one.topic === topic);
  if (record && !record.payload) throw new Error(`a record has no payload: ${JSON.stringify(record)}`);
  return { topic, version: record?.id ?? null, payload: record?.payload };
}

/** Interprets a response. Returns `null` if nothing was stored, and throws if no fault explains the response. */
function resultOf({ kind, topic }: Intent, { topics }: History, answer: Answer): Result | null {
  if (answer.status === 503 || answer.status === 408) return null;
  if (answer.status === 504) return UNKNOWN;
  if (answer.status === CONFLICT) {
    const { topic = "", version = null, part = "if[0]" } = bodyOf<Conflict>(answer, CONFLICT);
    return { outcome: "conflict", failed: Number(/\d+/.exec(part)), seen: [{ topic, version }] };
  }
  if (kind === "transaction")
    return { outcome: "ok", versions: bodyOf<Committed>(answer, 201).published.map(({ id }) => id) };
  if (kind === "write" || kind === "clear") return { outcome: "ok", versions: [bodyOf(answer, 201).id] };
  if (kind === "list read") {
    const { messages } = bodyOf<{ messages: HistoryRecord[] }>(answer, 200);
    return { outcome: "ok", seen: topics.map((one) => sightingIn(messages, one)) };
  }
  const records = kind !== "patch" && answer.status === 404 ? [] : [bodyOf(answer, 200)];
  const versions = kind === "patch" ? records.map(({ id }) => id) : [];
  return { outcome: "ok", versions, seen: [sightingIn(records, topic)] };
}

export class Client {
  readonly node: ClusterNode;
  /** The number of operations that got a response. */
  answered = 0;
  readonly #number: number;
  readonly #random: () => number;
  readonly #http: HttpConnection;
  readonly #others: readonly HttpConnection[];
  #mqtt: MqttClient | undefined;

  constructor(number: number, node: ClusterNode, nodes: readonly ClusterNode[], random: () => number) {
    this.node = node;
    this.#number = number;
    this.#random = random;
    this.#http = new HttpConnection(node.http, GIVE_UP_MS);
    this.#others = nodes
      .filter((other) => other !== node)
      .map(({ http }) => new HttpConnection(http, GIVE_UP_MS));
  }

  /** Performs an operation, and returns whether it got a response. A refused write is not recorded, so reading its value fails the check. */
  async perform(history: History, intent: Intent): Promise<boolean> {
    const callNs = nowNs();
    const result = await (intent.kind.startsWith("MQTT")
      ? this.#overMqtt(intent)
      : this.#overHttp(intent, history));
    if (result === null || (result === UNKNOWN && intent.writes.length === 0)) return false;
    history.add({
      ...intent,
      ...result,
      client: this.#number,
      node: this.node.id,
      callNs,
      returnNs: nowNs(),
    });
    if (result !== UNKNOWN) this.answered += 1;
    return result !== UNKNOWN;
  }

  /** Sends an operation over HTTP. Half of the writes have an Idempotency-Key, and are retried at another node if their outcome is unknown. */
  async #overHttp(intent: Intent, history: History): Promise<Result | null> {
    const hasKey = intent.writes.length > 0 && this.#random() < 0.5;
    const plain = requestOf(intent, history);
    const request = hasKey ? repeatable(plain) : plain;
    const attempt = (connection: HttpConnection): Promise<Result | null> =>
      connection.ask(...request).then(
        (answer) => resultOf(intent, history, answer),
        (error: NodeJS.ErrnoException) => (error.code === "ECONNREFUSED" ? null : UNKNOWN),
      );
    const first = await attempt(this.#http);
    if (first !== UNKNOWN || !hasKey) return first;
    const second = await attempt(pick(this.#others, this.#random));
    // Unless the retry succeeded, the outcome is unknown, because the first attempt may still take effect.
    return second?.outcome === "ok" ? second : UNKNOWN;
  }

  async #overMqtt({ topic, conditions: [expected], writes: [write] }: Intent): Promise<Result | null> {
    if (!this.#mqtt?.connected) this.#mqtt = await this.#connect();
    const client = this.#mqtt;
    if (!client?.connected || expected === undefined || write === undefined) return null;
    const timer = setTimeout(() => client.end(true), GIVE_UP_MS);
    const answer = await writeOverMqtt(
      client,
      { ...write, qos: pick([1, 2] as const, this.#random) },
      expected,
    );
    clearTimeout(timer);
    if (answer === null) return UNKNOWN;
    const { reasonCode, version } = answer;
    if (reasonCode === MQTT_CONFLICT) return { outcome: "conflict", failed: 0, seen: [{ topic, version }] };
    if (reasonCode >= 0x80 || (version === null) !== (write.payload === ""))
      throw new Error(`a publish got ${JSON.stringify(answer)}`);
    return { outcome: "ok", versions: [version ?? ""] };
  }

  /** Connects with a clean session, so that no publish is sent twice. */
  async #connect(): Promise<MqttClient | undefined> {
    const { name: username = "", password = "" } = this.node.http.login ?? {};
    const { host, port } = this.node.mqtt;
    const options = {
      username,
      password,
      protocolVersion: 5,
      reconnectPeriod: 0,
      connectTimeout: GIVE_UP_MS,
    } as const;
    const client = await connectAsync(`mqtt://${host}:${port}`, options, false).catch(() => undefined);
    // Ignore errors, because a "close" event follows each of them.
    return client?.on("error", () => undefined);
  }

  close(): void {
    this.#mqtt?.end(true);
    for (const connection of [this.#http, ...this.#others]) connection.close();
  }
}
