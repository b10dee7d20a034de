/** Webhooks whose endpoints accept most requests, and respond to the others with 429. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { waitUntil } from "../../../lib/support.ts";
import { times } from "../counting.ts";
import { type Program, type Stage, urlOf } from "../stage.ts";
import { type Count, good } from "../verdict.ts";

export const WEBHOOKS: Readonly<Record<string, Program>> = {
  "occasional-429": (stage) => deliverBacklog(stage, 20, ""),
  "retry-after-in-milliseconds": (stage) => deliverBacklog(stage, 150, '{"retry_after":800}'),
};

const TOPICS = 20;
const MESSAGES = 400;
/** Each 429 pauses a webhook for a second, so the backlog needs at most 21 of these seconds. */
const DELIVERY_MS_MAX = 30_000;

/** Sends a backlog to an endpoint that responds to one request in `period` with 429 and `body`. */
async function deliverBacklog(stage: Stage, period: number, body: string): Promise<Count[]> {
  let requests = 0;
  let delivered = 0;
  const endpoint = createServer((request, response) => {
    request.resume();
    requests += 1;
    if (requests % period === 0) {
      response.writeHead(429).end(body);
    } else {
      delivered += 1;
      response.writeHead(204).end();
    }
  }).listen(0, "127.0.0.1");
  stage.defer(() => endpoint.close().closeAllConnections());
  await once(endpoint, "listening");
  const { address: host, port } = endpoint.address() as AddressInfo;
  const client = stage.client((await stage.node()).http);
  await client.consumers.set("crm", { filters: ["orders/#"], to: urlOf({ host, port }) });
  for (let topic = 0; topic < TOPICS; topic++)
    await client.publishBatch(`orders/${topic}`, times(MESSAGES / TOPICS, String));
  await waitUntil(() => delivered >= MESSAGES, DELIVERY_MS_MAX);
  return [good(`delivered, of ${MESSAGES}`, delivered)];
}
