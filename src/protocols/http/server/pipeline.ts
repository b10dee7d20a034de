/**
 * Pipelined requests (RFC 9112, 9.3.2). Node's parser emits all requests of a chunk at once and buffers each response
 * until the earlier ones are sent. So a request starts only in its turn. Consecutive publishes start at once: their
 * responses are small, and they can share a commit.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { limits } from "../../../base/limits/limits.js";

/** The requests of a connection behind the one that is being answered. */
interface Queue {
  waiting: number;
  /** Waiting requests that have not started. */
  deferred: number;
  /** The current request and all waiting ones are publishes. */
  isAllPublishes: boolean;
}

function isPublish({ method, url = "" }: IncomingMessage): boolean {
  if (method !== "POST") return false;
  const end = url.search(/[?#]/);
  return (end === -1 ? url : url.slice(0, end)).endsWith("/messages");
}

export class Pipeline {
  readonly #queues = new WeakMap<Socket, Queue>();
  /** Requests that have not begun, of all connections. */
  #deferred = 0;

  /**
   * Queues a response that has no socket yet; `front` is the previous one. Calls `begin` now or in its turn, unless the
   * connection ends first. Returns false, without queueing, when too many wait.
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
    // Node assigns the socket once the earlier responses are sent.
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
