/**
 * Makes pipelined HTTP requests (RFC 9112, 9.3.2) run one after another. Node would start them all at once,
 * and keep each response in memory until the earlier ones are sent.
 *
 * Consecutive publishes do start at once, because their responses are small and they can share a Raft commit.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { limits } from "../../../base/limits/limits.ts";

/** The state of the pipelined requests that wait behind a connection's current request. */
interface Queue {
  waiting: number;
  /**
   * How many of this connection's pipelined requests have not been started, because they wait for an earlier
   * response to be sent.
   */
  deferred: number;
  /**
   * Whether the connection's current request and all those pipelined behind it are publishes. Only then may
   * they run concurrently.
   */
  isAllPublishes: boolean;
}

function isPublish({ method, url = "" }: IncomingMessage): boolean {
  if (method !== "POST") return false;
  const end = url.search(/[?#]/);
  return (end === -1 ? url : url.slice(0, end)).endsWith("/messages");
}

export class Pipeline {
  readonly #queues = new WeakMap<Socket, Queue>();
  /** The number of pipelined requests whose handling has not started, across all connections. */
  #deferred = 0;

  /**
   * Calls `begin` when a pipelined request may start, unless its connection closes first. A publish behind
   * other publishes starts at once. Any other request waits until the earlier responses are sent.
   *
   * `front` is the previous response on the connection. Returns false, without queueing, if too many requests
   * are waiting.
   */
  enter(response: ServerResponse, front: ServerResponse | undefined, begin: () => void): boolean {
    const { req } = response;
    const queue = this.#queueOf(req.socket);
    if (queue.waiting >= limits.httpPipelinedMax) return false;
    if (queue.waiting === 0) queue.isAllPublishes = front !== undefined && isPublish(front.req);
    queue.isAllPublishes = queue.isAllPublishes && isPublish(req);
    const isDeferred = !queue.isAllPublishes;
    if (isDeferred && this.#deferred >= limits.httpPipelinedHeldMax) return false;
    queue.waiting += 1;
    if (isDeferred) {
      queue.deferred += 1;
      this.#deferred += 1;
    }
    // Node emits `socket` on a pipelined response once all earlier responses on its connection have been
    // sent.
    response.once("socket", () => {
      queue.waiting -= 1;
      if (!isDeferred) return;
      queue.deferred -= 1;
      this.#deferred -= 1;
      begin();
    });
    if (!isDeferred) begin();
    return true;
  }

  #queueOf(socket: Socket): Queue {
    const known = this.#queues.get(socket);
    if (known !== undefined) return known;
    const queue: Queue = { waiting: 0, deferred: 0, isAllPublishes: true };
    this.#queues.set(socket, queue);
    socket.once("close", () => {
      this.#deferred -= queue.deferred;
      queue.deferred = 0;
    });
    return queue;
  }
}
