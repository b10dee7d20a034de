/**
 * Fills a node's bounded stores and caches before the soak test starts to measure, so that any later growth is a leak.
 * The normal load would take about an hour to fill them. They hold the idempotency keys, the replies to requests, and
 * the events of client connections. The workload `retention` fills the message store.
 */

import { HttpConnection, topicPath } from "../../lib/http-client.ts";
import { letters } from "../../lib/noise.ts";
import { inParallel } from "../../lib/support.ts";
import { isSuccess } from "../harness/publishers.ts";
import { LASTING_NODE } from "./site.ts";
import type { Request, Stage } from "./stage.ts";

/**
 * The number of idempotency keys. A cluster remembers the newest 100,000, but their hash table doubles once more before
 * 150,000. That step of 4 MiB would otherwise look like a leak.
 */
const KEYS = 150_000;
/** The keys are spread over many topics, as those of a fleet are. */
const KEYS_PER_TOPIC = 100;
/** The number of replies to send. It exceeds the 15,000 that fit into a node's 4 MiB cache of replies. */
const REPLIES = 16_000;
/** The number of clients to connect. A node keeps 18 MiB of connection events, which is enough for only 20,000 clients. */
const CLIENTS = 22_000;
const ASKERS = 192;

/** The payload of the last filler messages. A stream that opens at a lagging node may still receive them, and has to ignore them. */
export const FILLER = "x";

/** Fills the bounded structures. The user of `stage` must be allowed to write below `topic`. */
export async function fill(stage: Stage, topic: string): Promise<void> {
  const node = stage.site.cluster.node(LASTING_NODE);
  const idle: HttpConnection[] = [];
  const publish = async (to: string, body: string, key?: string): Promise<void> => {
    const headers = { "content-type": "text/plain", ...(key && { "idempotency-key": key }) };
    const request: Request = ["POST", `${topicPath(to)}/messages`, body, headers];
    const connection = idle.pop() ?? new HttpConnection(stage.http(node));
    // Retry a failed request, because a busy machine can cause elections even before the first fault.
    if (!(await connection.ask(...request).then(isSuccess, () => false))) await stage.ask(request);
    idle.push(connection);
  };
  await inParallel(CLIENTS, ASKERS, async (at) => {
    (await stage.connect(node, { clientId: `filling-${at}` }))?.breakOff();
  });
  await inParallel(REPLIES, ASKERS, (at) => publish(`$reply/k${letters(43)}`, `{"id":${at}}`));
  await inParallel(KEYS, ASKERS, (at) =>
    publish(`${topic}/${Math.floor(at / KEYS_PER_TOPIC)}`, FILLER, `filling-${at}`),
  );
  for (const connection of idle) connection.close();
}
