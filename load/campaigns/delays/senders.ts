/** Sends delayed messages exactly once while nodes die: over HTTP with an Idempotency-Key, and over MQTT at QoS 2 with a kept session. */
import { connect, type MqttClient } from "mqtt";
import type { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { HttpConnection } from "../../lib/http-client.js";
import { delay, inParallel } from "../../lib/support.js";

export const TOPICS: readonly string[] = Array.from({ length: 20 }, (_, n) => `later/${n}`);

/** A message's payload is its place in the list of these. */
export interface Sent {
  /** When it was first sent plus its delay, by `performance.now`. */
  readonly earliestMs: number;
  /** From the answer; 0 over MQTT, which has none. */
  dueMs: number;
}

const LANES = 96;
const RETRY_MS = 100;
const KEEP_SECONDS = 3_600;

/** Repeats the request, at one node after the other, until it is committed. Returns its due time. */
async function post(
  idle: readonly HttpConnection[][],
  nodes: readonly ClusterNode[],
  number: number,
  path: string,
): Promise<number> {
  for (let attempt = number >> 1; ; attempt += 1) {
    const at = attempt % nodes.length;
    const node = nodes[at];
    if (node === undefined) throw new Error("the cluster has no nodes");
    const connection = idle[at]?.pop() ?? new HttpConnection(node.http);
    const answer = await connection
      .ask("POST", path, `${number}`, { "idempotency-key": `${number}` })
      .catch(() => null);
    idle[at]?.push(connection);
    if (answer?.status === 201) return (JSON.parse(answer.body) as { due: number }).due;
    if (answer !== null && answer.status !== 503 && answer.status !== 504)
      throw new Error(`${path}: ${answer.status} ${answer.body}`);
    await delay(RETRY_MS);
  }
}

/** It goes on to the next node when its own dies. */
function keptClient(nodes: readonly ClusterNode[], first: number, clientId: string): MqttClient {
  const servers = [...nodes.slice(first), ...nodes.slice(0, first)].map(({ mqtt }) => mqtt);
  return connect({
    ...{ servers, clientId, protocolVersion: 5, clean: false },
    ...{ reconnectPeriod: RETRY_MS, reconnectOnConnackError: true },
    properties: { sessionExpiryInterval: KEEP_SECONDS },
  }).on("error", () => undefined);
}

/** Adds `count` messages to `sent`, and resolves when all are acknowledged. */
export async function sendAll(
  { nodes }: Cluster,
  sent: Sent[],
  count: number,
  nextDelayMs: () => number,
): Promise<void> {
  const idle = nodes.map((): HttpConnection[] => []);
  const clients = nodes.map((_, at) => keptClient(nodes, at, `sender-${sent.length}-${at}`));
  const sendOne = async (isHttp: boolean): Promise<void> => {
    const delayMs = nextDelayMs();
    const message: Sent = { earliestMs: performance.now() + delayMs, dueMs: 0 };
    const number = sent.push(message) - 1;
    const topic = TOPICS[number % TOPICS.length];
    if (isHttp)
      message.dueMs = await post(idle, nodes, number, `/topic/messages?topic=${topic}&delay=${delayMs}ms`);
    else
      await clients[number % clients.length]?.publishAsync(`$delayed/${delayMs}ms/${topic}`, `${number}`, {
        qos: 2,
      });
  };
  // A new cluster refuses delays until its leader has heard that every member knows them, which only HTTP can wait out.
  await sendOne(true);
  await inParallel(count - 1, LANES, (at) => sendOne(at % 2 === 1));
  for (const connection of idle.flat()) connection.close();
  await Promise.all(clients.map((client) => client.endAsync()));
}
