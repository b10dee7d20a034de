/** Publishes a lot of data quickly, in batches of large messages on several connections, and records each in the history. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { HttpConnection, topicPath } from "../../lib/http-client.ts";
import { noise } from "../../lib/noise.ts";
import { delay } from "../../lib/support.ts";
import type { History } from "../harness/history.ts";
import { isSuccess } from "../harness/publishers.ts";

export const BULK_TOPIC = "bulk";
/** The page size for reading the topic back. */
export const BULK_PAGE = 50;
const PAYLOAD_BYTES = 100 * 1024;
const BATCH = 10;
const BATCH_BYTES = PAYLOAD_BYTES * BATCH;
const CONNECTIONS = 3;

/** Publishes `bytes` bytes as fast as the node accepts them. Rejects if it refuses any. Use each `name` only once in a history. */
export async function publishBulk(
  node: ClusterNode,
  history: History,
  bytes: number,
  name = "bulk",
): Promise<void> {
  let left = Math.ceil(bytes / BATCH_BYTES);
  const takeOne = (): boolean => {
    left -= 1;
    return left >= 0;
  };
  const publishers = Array.from({ length: CONNECTIONS }, (_, at) =>
    publishBatches(node, history, `${name}-${at}`, takeOne),
  );
  await Promise.all(publishers);
}

/** Publishes large batches until it is stopped. */
export class BulkFlow {
  readonly #done: Promise<void>;
  #batches = 0;
  #isStopped = false;

  /** Pauses after each batch, to stay below `bytesPerSecond`. `name` is the publisher's name in the history. */
  constructor(node: ClusterNode, history: History, name: string, bytesPerSecond: number) {
    const pauseMs = (BATCH_BYTES * 1_000) / bytesPerSecond;
    this.#done = publishBatches(node, history, name, async () => {
      if (this.#batches > 0) await delay(pauseMs);
      this.#batches += 1;
      return !this.#isStopped;
    });
    // `stop` reports the failure.
    this.#done.catch(() => undefined);
  }

  /** The bytes sent so far. */
  get bytes(): number {
    return this.#batches * BATCH_BYTES;
  }

  /** Stops publishing. Rejects if the node refused any batch. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#done;
  }
}

async function publishBatches(
  node: ClusterNode,
  history: History,
  name: string,
  goesOn: () => boolean | Promise<boolean>,
): Promise<void> {
  const connection = new HttpConnection(node.http);
  for (let sequence = 0; await goesOn(); sequence += BATCH) {
    const traits = { batch: `${name}/${sequence}` };
    const attempts = Array.from({ length: BATCH }, (_, at) =>
      history.invoke(name, sequence + at, BULK_TOPIC, traits),
    );
    const pad = noise(PAYLOAD_BYTES);
    const body = attempts.map(({ key }) => `${JSON.stringify({ key, pad })}\n`).join("");
    const headers = { "content-type": "application/x-ndjson" };
    const answer = await connection.ask("POST", `${topicPath(BULK_TOPIC)}/messages`, body, headers);
    if (!isSuccess(answer)) throw new Error(`a large batch was answered ${answer.status} ${answer.body}`);
    for (const attempt of attempts) history.ok(attempt);
  }
  connection.close();
}
