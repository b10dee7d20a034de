/**
 * Before the soak's clock runs, everything with a ceiling that an hour would only just reach is filled up to it: remembered
 * Idempotency-Keys, the newest messages in memory, stored messages. A figure that grows after that has no ceiling.
 */

import { HttpConnection, topicPath } from "../../lib/http-client.js";
import { letters } from "../../lib/noise.js";
import { inParallel } from "../../lib/support.js";
import { isSuccess } from "../harness/publishers.js";
import { LASTING_NODE } from "./site.js";
import type { Request, Stage } from "./stage.js";

/**
 * A group remembers 100,000 keys and then forgets the oldest. Half as many more, of the topics and of the length of those to come: the hash
 * tables of all keys (131,072 places) and of each topic's have doubled for the last time then, which would be steps of 4 and 3 MiB later on.
 */
const KEYS = 150_000;
const ASKERS = 192;
const BATCHES = 88;
const BATCH_MESSAGES = 64;
const PAYLOAD_BYTES = 16 * 1024;

/** The payload of the last messages, which a stream that opens at a lagging node still gets. */
export const FILLER = "x";

export async function fill(stage: Stage, topics: readonly string[]): Promise<void> {
  const idle: HttpConnection[] = [];
  const publish = async (at: number, body: string, type: string, key: string): Promise<void> => {
    const path = `${topicPath(topics[at % topics.length] ?? "")}/messages`;
    const request: Request = ["POST", path, body, { "content-type": type, "idempotency-key": key }];
    const connection = idle.pop() ?? new HttpConnection(stage.http(stage.site.cluster.node(LASTING_NODE)));
    // A busy machine has elections even before the first fault.
    if (!(await connection.ask(...request).then(isSuccess, () => false))) await stage.ask(request);
    idle.push(connection);
  };
  const batch = Array.from({ length: BATCH_MESSAGES }, () => `"${letters(PAYLOAD_BYTES)}"\n`).join("");
  await inParallel(BATCHES, 2, (at) => publish(at, batch, "application/x-ndjson", `fill-${at}`));
  await inParallel(KEYS, ASKERS, (at) => publish(at, FILLER, "text/plain", `filling-${at}`));
  for (const connection of idle) connection.close();
}
