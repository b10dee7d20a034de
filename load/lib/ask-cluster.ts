/** Sends requests to a cluster whose nodes may be down, and retries them at other nodes. */
import type { Cluster } from "./cluster.ts";
import { JSON_BODY } from "./consumer-api.ts";
import { type Answer, type HistoryRecord, HttpConnection, readHistory } from "./http-client.ts";
import { delay } from "./support.ts";

const RETRY_MS = 100;

/** Retries a request at each node in turn, for as long as the nodes are down or have no leader. */
export async function ask(
  { nodes }: Cluster,
  path: string,
  init: RequestInit = {},
  first = 0,
): Promise<Answer> {
  for (let at = first; ; at += 1) {
    const { host, port } = nodes[at % nodes.length]?.http ?? {};
    const answer = await fetch(`http://${host}:${port}${path}`, init)
      .then(async (response) => ({ status: response.status, body: await response.text() }))
      .catch(() => null);
    if (answer !== null && answer.status !== 503 && answer.status !== 504) return answer;
    await delay(RETRY_MS);
  }
}

export async function askJson<Body>(...asked: Parameters<typeof ask>): Promise<Body> {
  const { status, body } = await ask(...asked);
  if (status >= 300) throw new Error(`${asked[1]}: ${status} ${body}`);
  return JSON.parse(body) as Body;
}

export function withJson(method: string, body: object): RequestInit {
  return { method, headers: JSON_BODY, body: JSON.stringify(body) };
}

/** Publishes the payloads as a batch. They are stored exactly once, even if the request has to be retried. */
export async function publishBatch(
  cluster: Cluster,
  topic: string,
  payloads: readonly string[],
): Promise<void> {
  const headers = { "content-type": "application/x-ndjson", "idempotency-key": crypto.randomUUID() };
  await askJson(cluster, `/topic/messages?topic=${topic}`, {
    method: "POST",
    headers,
    body: payloads.join("\n"),
  });
}

/** Returns all records of a topic, or an empty list if the topic does not exist. */
export async function recordsOf(cluster: Cluster, topic: string): Promise<HistoryRecord[]> {
  if ((await ask(cluster, `/topic/messages?topic=${topic}`)).status === 404) return [];
  const connection = new HttpConnection((await cluster.leader()).http);
  const records: HistoryRecord[] = [];
  await readHistory(connection, topic, (record) => records.push(record)).finally(() => connection.close());
  return records;
}
