/** A client that knows all nodes, and takes a request to the next one when a node is dead or has no leader. */
import { type Answer, HttpConnection, type Request } from "../../lib/http-client.js";
import type { Address } from "../../lib/server.js";
import { delay } from "../../lib/support.js";
import { messageOf } from "../harness/campaign.js";

const PATIENCE_MS = 120_000;
const PAUSE_MS = 50;

/** The same in all processes of a machine. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

export class AnyNode {
  readonly #connections: readonly HttpConnection[];

  constructor(nodes: readonly Address[]) {
    this.#connections = nodes.map((node) => new HttpConnection(node));
  }

  /** Begins at the node `first`. `sentAtMs` is the start of the request that got the final answer. */
  async insist(first: number, request: Request): Promise<Answer & { readonly sentAtMs: number }> {
    const endMs = monotonicMs() + PATIENCE_MS;
    for (let at = first; ; at++) {
      const sentAtMs = monotonicMs();
      const { status = 0, body = "" } =
        (await this.#connections[at % this.#connections.length]
          ?.ask(...request)
          .catch((error) => ({ status: 0, body: messageOf(error) }))) ?? {};
      if (![0, 503, 504].includes(status) || sentAtMs > endMs) return { status, body, sentAtMs };
      await delay(PAUSE_MS);
    }
  }

  /** Like `insist`, but rejects for a refusal. */
  async ask<Shape>(
    first: number,
    ...request: Request
  ): Promise<{ readonly json: Shape; readonly sentAtMs: number }> {
    const { status, body, sentAtMs } = await this.insist(first, request);
    if (status >= 200 && status < 300) return { json: JSON.parse(body) as Shape, sentAtMs };
    throw new Error(`${request[0]} ${request[1]}: ${status} ${body}`);
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }
}
