/** Publishes messages of 3 KB over HTTP at a steady rate, and records the time and the outcome of each. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { HttpConnection, topicPath } from "../../lib/http-client.ts";
import { noise } from "../../lib/noise.ts";
import { History } from "../harness/history.ts";
import { isSuccess, settleSingle } from "../harness/publishers.ts";
import type { Write } from "./progress.ts";

export const WRITERS_TOPIC = "steady";
const PAYLOAD_BYTES = 3_000;
/** A node responds to a publish within 10 s. */
const RESPONSE_TIMEOUT_MS = 12_000;

/** A connection with one request at a time. It is a publisher of its own in the history, because only its messages have an order. */
interface Publisher {
  readonly name: string;
  readonly connection: HttpConnection;
}

/** The writers never wait for a response before the next publish, so a stall does not reduce the load. They retry nothing. */
export class Writers {
  readonly history = new History();
  /** All publishes, in the order in which they were sent. */
  readonly writes: Write[] = [];
  readonly #timers: NodeJS.Timeout[];
  readonly #publishers: Publisher[] = [];
  readonly #pending = new Set<Promise<void>>();

  /** Starts publishing. `perSecond` is the rate at all `nodes` together. */
  constructor(nodes: readonly ClusterNode[], perSecond: number) {
    this.#timers = nodes.map((node) => {
      const idle: Publisher[] = [];
      const publish = (): void => {
        const publisher = idle.pop() ?? this.#connect(node);
        const done = this.#publish(node, publisher).then(() => {
          idle.push(publisher);
          this.#pending.delete(done);
        });
        this.#pending.add(done);
      };
      return setInterval(publish, (1_000 * nodes.length) / perSecond);
    });
  }

  #connect({ http }: ClusterNode): Publisher {
    const connection = new HttpConnection(http, RESPONSE_TIMEOUT_MS);
    const publisher = { name: `writer-${this.#publishers.length}`, connection };
    this.#publishers.push(publisher);
    return publisher;
  }

  async #publish({ id }: ClusterNode, { name, connection }: Publisher): Promise<void> {
    const sequence = this.writes.length;
    // Each publish has its own session, because one with an unknown outcome may be committed after the next.
    const attempt = this.history.invoke(name, sequence, WRITERS_TOPIC, { session: sequence });
    const body = JSON.stringify({ key: attempt.key, pad: noise(PAYLOAD_BYTES) });
    const write: Write = { node: id, sentMs: performance.now(), doneMs: null, status: 0 };
    this.writes.push(write);
    const answer = await connection
      .ask("POST", `${topicPath(WRITERS_TOPIC)}/messages`, body, { "content-type": "application/json" })
      .catch(() => null);
    write.doneMs = performance.now();
    if (answer === null) return;
    write.status = answer.status;
    if (isSuccess(answer)) settleSingle(this.history, attempt, answer.body);
    else if (answer.status === 503) this.history.refused(attempt);
  }

  /** Stops publishing, and waits until every publish has a response or has timed out. */
  async stop(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    await Promise.all(this.#pending);
    for (const { connection } of this.#publishers) connection.close();
  }
}
