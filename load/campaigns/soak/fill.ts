/**
 * Before the measured time begins, this fills every bounded structure that an hour of load would barely fill: the stored messages,
 * the cache of the newest messages, the idempotency keys, the replies and the client events. Any growth after that
 * is a leak.
 */

import { HttpConnection, topicPath } from "../../lib/http-client.js";
import { letters } from "../../lib/noise.js";
import { inParallel } from "../../lib/support.js";
import { isSuccess } from "../harness/publishers.js";
import { LASTING_NODE } from "./site.js";
import type { Request, Stage } from "./stage.js";

/**
 * A group remembers 100,000 keys and then forgets the oldest. After half as many more, the hash table of all keys (131,072 places) has doubled
 * for the last time, which would be a step of 4 MiB later on.
 */
const KEYS = 150_000;
/** The keys are spread over many topics, as those of a fleet are. */
const KEYS_PER_TOPIC = 100;
/** More than the 15,000 replies that fit into a node's 4 MiB for them. */
const REPLIES = 16_000;
/** More than the 20,000 clients whose events fit into a node's 18 MiB for them. */
const CLIENTS = 22_000;
const ASKERS = 192;
const BATCHES = 88;
const BATCH_MESSAGES = 64;
const PAYLOAD_BYTES = 16 * 1024;

/** The payload of the last messages, which a stream that opens at a lagging node still gets. */
export const FILLER = "x";

/** The stage's user must be allowed to write below `topic`. */
export async function fill(stage: Stage, topic: string): Promise<void> {
  const node = stage.site.cluster.node(LASTING_NODE);
  const idle: HttpConnection[] = [];
  const publish = async (to: string, body: string, type: string, key?: string): Promise<void> => {
    const headers = { "content-type": type, ...(key && { "idempotency-key": key }) };
    const request: Request = ["POST", `${topicPath(to)}/messages`, body, headers];
    const connection = idle.pop() ?? new HttpConnection(stage.http(node));
    // A busy machine has elections even before the first fault.
    if (!(await connection.ask(...request).then(isSuccess, () => false))) await stage.ask(request);
    idle.push(connection);
  };
  await inParallel(CLIENTS, ASKERS, async (at) => {
    (await stage.connect(node, { clientId: `filling-${at}` }))?.breakOff();
  });
  await inParallel(REPLIES, ASKERS, (at) => publish(`$reply/k${letters(43)}`, `{"id":${at}}`, "text/plain"));
  const batch = Array.from({ length: BATCH_MESSAGES }, () => `"${letters(PAYLOAD_BYTES)}"\n`).join("");
  await inParallel(BATCHES, 2, (at) => publish(topic, batch, "application/x-ndjson", `fill-${at}`));
  await inParallel(KEYS, ASKERS, (at) =>
    publish(`${topic}/${Math.floor(at / KEYS_PER_TOPIC)}`, FILLER, "text/plain", `filling-${at}`),
  );
  for (const connection of idle) connection.close();
}
