/**
 * The campaigns' publishers, over HTTP and over MQTT at QoS 1. Most send each message once, so a publish that loses its
 * connection stays "unknown" in the history. A publish with an Idempotency-Key is retried until it gets a response.
 */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { type Answer, askOnce, HttpConnection, topicPath } from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";
import { LatencyHistogram } from "../../lib/statistics.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import type { Report } from "./campaign.ts";
import { type Attempt, type History, payloadOf } from "./history.ts";
import { openClient, PACKET_IDS, type StrictClient } from "./strict-client.ts";

export interface PublisherPlan {
  readonly history: History;
  readonly topics: readonly string[];
  /** Called before each publish. The publisher stops when it returns false. */
  readonly goOn: () => boolean;
  /** The pause between a response and the next publish. The default is 0. */
  readonly pauseMs?: number;
  /** The pause after a refused publish. */
  readonly refusedPauseMs?: number;
}

export interface Addresses {
  readonly http: Address;
  readonly mqtt: Address;
}

/** One publisher. Its sequence numbers continue from one run to the next. */
export interface Publisher {
  readonly name: string;
  /** Publishes on a new connection until it breaks, or until `goOn` is false and every publish has a response. */
  run(addresses: Addresses, plan: PublisherPlan): Promise<void>;
}

interface SingleAnswer {
  readonly id: string;
  readonly offset: number;
}

interface BatchAnswer {
  readonly count: number;
  readonly firstId: string;
  readonly lastId: string;
  readonly firstOffset: number;
  readonly lastOffset: number;
}

const REFUSED_PAUSE_MS = 5;

/** Cycles through the topics. Each publisher starts at a different one. */
function topicAt(topics: readonly string[], at: number): string {
  return topics[at % topics.length] ?? "";
}

/** Records an error response. A 4xx or 503 means that nothing was stored; after any other, the outcome is unknown. */
async function settleRefused(
  { history, refusedPauseMs = REFUSED_PAUSE_MS }: PublisherPlan,
  attempts: readonly Attempt[],
  { status }: Answer,
): Promise<void> {
  if (status < 500 || status === 503) {
    for (const attempt of attempts) history.refused(attempt);
  }
  await delay(refusedPauseMs);
}

export const isSuccess = ({ status }: Answer): boolean => status >= 200 && status < 300;

/** Records the id and offset of an acknowledged single publish. */
export function settleSingle(history: History, attempt: Attempt, body: string): void {
  const { id, offset } = JSON.parse(body) as SingleAnswer;
  history.ok(attempt, id, offset);
}

/** Publishes one message on a new connection. Rejects unless the response is 201. */
export async function publishOne(
  http: Address,
  history: History,
  name: string,
  topic: string,
): Promise<void> {
  const attempt = history.invoke(name, history.attempted, topic);
  const payload = payloadOf(attempt.key, attempt.sequence);
  const { status, body } = await askOnce(http, "POST", `${topicPath(topic)}/messages`, payload, {
    "content-type": "application/json",
  });
  if (status !== 201) throw new Error(`${attempt.key} was answered with ${status} ${body}`);
  settleSingle(history, attempt, body);
}

/** Records the ids and offsets of an acknowledged batch. Throws if the response has the wrong count. */
function settleBatch(history: History, attempts: readonly Attempt[], body: string): void {
  const answer = JSON.parse(body) as BatchAnswer;
  const span = answer.lastOffset - answer.firstOffset + 1;
  if (answer.count !== attempts.length || span !== attempts.length) {
    throw new Error(`a batch of ${attempts.length} was answered with ${body}`);
  }
  for (const [at, attempt] of attempts.entries()) {
    const id = at === 0 ? answer.firstId : at === attempts.length - 1 ? answer.lastId : null;
    history.ok(attempt, id, answer.firstOffset + at);
  }
}

/** An HTTP publisher that sends `size` messages in each request, as NDJSON if there are several. */
export function httpPublisher(name: string, shift: number, size = 1): Publisher {
  let sequence = 0;
  let session = 0;
  return {
    name,
    async run({ http }, plan) {
      const { history, topics, goOn, pauseMs = 0 } = plan;
      const connection = new HttpConnection(http);
      session += 1;
      while (goOn()) {
        const topic = topicAt(topics, sequence / size + shift);
        const [first, batch] = [sequence, `${name}/${sequence}`];
        sequence += size;
        const attempts = Array.from({ length: size }, (_, at) =>
          history.invoke(name, first + at, topic, size === 1 ? { session } : { batch, session }),
        );
        const [type, end] = size === 1 ? ["application/json", ""] : ["application/x-ndjson", "\n"];
        const body = attempts.map((attempt) => payloadOf(attempt.key, attempt.sequence) + end).join("");
        const answer = await connection
          .ask("POST", `${topicPath(topic)}/messages`, body, { "content-type": type })
          .catch(() => null);
        if (answer === null) break;
        if (!isSuccess(answer)) await settleRefused(plan, attempts, answer);
        else if (size > 1) settleBatch(history, attempts, answer.body);
        else for (const attempt of attempts) settleSingle(history, attempt, answer.body);
        if (pauseMs > 0) await delay(pauseMs);
      }
      connection.close();
    },
  };
}

/** One connection of MQTT 3.1.1 with a clean session, whose QoS 1 publishes are recorded in the history. */
interface MqttLine {
  /** The unacknowledged publishes, by packet identifier. */
  readonly waiting: ReadonlyMap<number, unknown>;
  readonly client: StrictClient;
  /** Publishes a message. `dueMs` is passed on to `onAck`. */
  publish(attempt: Attempt, dueMs?: number): void;
}

async function openMqttLine(
  address: Address,
  clientId: string,
  history: History,
  events: { readonly onAck: (dueMs: number) => void; readonly onClose?: () => void },
): Promise<MqttLine> {
  const waiting = new Map<number, { readonly attempt: Attempt; readonly dueMs: number }>();
  const onDone = ({ packetId }: { readonly packetId: number }): void => {
    const sent = waiting.get(packetId);
    if (sent === undefined) return;
    waiting.delete(packetId);
    history.ok(sent.attempt);
    events.onAck(sent.dueMs);
  };
  const client = await openClient(address, { clientId, level: 4 }, { ...events, onDone });
  const publish = (attempt: Attempt, dueMs = 0): void => {
    const { packetId } = client.publish(attempt.topic, payloadOf(attempt.key, attempt.sequence), 1);
    waiting.set(packetId, { attempt, dueMs });
  };
  return { waiting, client, publish };
}

/** An MQTT publisher that keeps `window` QoS 1 publishes in flight. */
export function mqttPublisher(name: string, shift: number, window: number): Publisher {
  let sequence = 0;
  let session = 0;
  return {
    name,
    async run({ mqtt }, { history, topics, goOn, pauseMs = 0 }) {
      session += 1;
      let line: MqttLine | undefined;
      await new Promise<void>((resolve) => {
        const fill = (): void => {
          while (line?.client.isOpen === true && line.waiting.size < window && goOn()) {
            line.publish(history.invoke(name, sequence, topicAt(topics, sequence + shift), { session }));
            sequence += 1;
          }
          if (line?.waiting.size === 0) resolve();
        };
        const onAck = pauseMs === 0 ? fill : (): void => void setTimeout(fill, pauseMs);
        openMqttLine(mqtt, name, history, { onAck, onClose: resolve }).then((opened) => {
          line = opened;
          fill();
        }, resolve);
      });
      line?.client.disconnect();
      // A pending pause timer must not publish after the run has ended.
      line = undefined;
    },
  };
}

export interface PacedPlan {
  readonly history: History;
  readonly name: string;
  readonly topics: readonly string[];
  readonly perSecond: number;
}

export interface PacedReport {
  /** The latencies, measured from when each publish was due. A stall therefore counts for every publish that it delays. */
  readonly latencies: LatencyHistogram;
  /** Whether the connection stayed open to the end. */
  readonly isConnected: boolean;
  readonly unanswered: number;
}

const TICK_MS = 1;
const LAST_ANSWERS_TIMEOUT_MS = 15_000;

/** Publishes at QoS 1 and a fixed rate, without waiting for acknowledgements, while `task` runs and once more after it. */
export async function publishDuring<Result>(
  address: Address,
  { history, name, topics, perSecond }: PacedPlan,
  task: (latencies: LatencyHistogram) => Promise<Result>,
): Promise<[Result, PacedReport]> {
  const latencies = new LatencyHistogram();
  const onAck = (dueMs: number): void => latencies.add(performance.now() - dueMs);
  const { client, waiting, publish } = await openMqttLine(address, name, history, { onAck });
  let sequence = 0;
  const publishDue = (dueMs: number): void => {
    if (!client.isOpen || waiting.size === PACKET_IDS) return;
    publish(history.invoke(name, sequence, topicAt(topics, sequence)), dueMs);
    sequence += 1;
  };
  let nextMs = performance.now();
  const timer = setInterval(() => {
    for (; nextMs <= performance.now(); nextMs += 1000 / perSecond) publishDue(nextMs);
  }, TICK_MS);
  try {
    const result = await task(latencies).finally(() => clearInterval(timer));
    publishDue(performance.now());
    await waitUntil(() => waiting.size === 0 || !client.isOpen, LAST_ANSWERS_TIMEOUT_MS);
    return [result, { latencies, isConnected: client.isOpen, unanswered: waiting.size }];
  } finally {
    client.disconnect();
  }
}

/** Returns two batch publishers, plus the given numbers of HTTP and MQTT publishers. */
export function publisherMix(http: number, mqtt: number): Publisher[] {
  const of = (count: number, make: (at: number) => Publisher): Publisher[] =>
    Array.from({ length: count }, (_, at) => make(at));
  return [
    ...of(http, (at) => httpPublisher(`http-${at}`, at)),
    ...of(2, (at) => httpPublisher(`batch-${at}`, at + 1, 10)),
    ...of(mqtt, (at) => mqttPublisher(`mqtt-${at}`, at, 20)),
  ];
}

/** Runs the publishers on one node until `ms` have passed, `goOn` is false or their connections break. */
export async function publishFor(
  ms: number,
  publishers: readonly Publisher[],
  node: Addresses,
  plan: PublisherPlan,
): Promise<void> {
  const end = performance.now() + ms;
  const goOn = (): boolean => plan.goOn() && performance.now() < end;
  await Promise.all(publishers.map((publisher) => publisher.run(node, { ...plan, goOn })));
}

/** An HTTP publish with an Idempotency-Key, which a client may repeat at any node. */
export interface KeyedPublish {
  readonly topic: string;
  readonly query?: string;
  readonly key: string;
  readonly body: string;
  readonly type: string;
}

/** A node responds to a publish within 10 s. */
const ANSWER_TIMEOUT_MS = 12_000;
const RETRY_MS = 50;
/** The statuses after which a publish is retried. A 408 means that the node was paused while the request arrived. */
const RETRIED_STATUSES: readonly number[] = [408, 429];

/** Tries once, on a new connection. If there is no response, the status is 0 and the body is the reason. */
export async function tryPublish(node: ClusterNode | undefined, publish: KeyedPublish): Promise<Answer> {
  const { topic, query = "", key, body, type } = publish;
  if (node === undefined) return { status: 0, body: "no node runs" };
  const connection = new HttpConnection(node.http, ANSWER_TIMEOUT_MS);
  return await connection
    .ask("POST", `${topicPath(topic)}/messages${query}`, body, {
      "content-type": type,
      "idempotency-key": key,
    })
    .catch((error: Error) => ({ status: 0, body: error.message }))
    .finally(() => connection.close());
}

/** Retries a publish until it is acknowledged, and then returns true. A permanent refusal is reported as a violation. */
export async function publishUntilAnswered(
  next: () => ClusterNode | undefined,
  publish: KeyedPublish,
  report: Report,
): Promise<boolean> {
  for (;;) {
    const { status, body } = await tryPublish(next(), publish);
    if (status >= 200 && status < 300) return true;
    if (status > 0 && status < 500 && !RETRIED_STATUSES.includes(status)) {
      report("wrong_answer", `${publish.key} was answered with ${status} ${body}`);
      return false;
    }
    await delay(RETRY_MS);
  }
}
