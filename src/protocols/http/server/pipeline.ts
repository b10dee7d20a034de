/**
 * Pipelined requests (RFC 9112, 9.3.2). Node's parser emits all requests of a chunk at once and buffers each response
 * until the earlier ones are sent. So a request starts only in its turn. Consecutive publishes start at once: their
 * responses are small, and they can share a commit.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { limits } from "../../../base/limits/limits.js";

/** The requests of a connection behind the one that is being answered. */
interface Line {
  waiting: number;
  /** Waiting requests that have not started. */
  held: number;
  /** The current request and all waiting ones are publishes. */
  isAllPublishes: boolean;
}

function isPublish({ method, url = "" }: IncomingMessage): boolean {
  if (method !== "POST") return false;
  const end = url.search(/[?#]/);
  return (end === -1 ? url : url.slice(0, end)).endsWith("/messages");
}

export class Pipeline {
  readonly #lines = new WeakMap<Socket, Line>();
  /** Requests that have not begun, of all connections. */
  #held = 0;

  /**
   * Queues a response that has no socket yet; `front` is the previous one. Calls `begin` now or in its turn, unless the
   * connection ends first. Returns false, without queueing, when too many wait.
   */
  enter(response: ServerResponse, front: ServerResponse | undefined, begin: () => void): boolean {
    const { req } = response;
    const line = this.#lineOf(req.socket);
    if (line.waiting >= limits.httpPipelinedMax) return false;
    if (line.waiting === 0) line.isAllPublishes = front !== undefined && isPublish(front.req);
    line.isAllPublishes = line.isAllPublishes && isPublish(req);
    const isHeld = !line.isAllPublishes;
    if (isHeld && this.#held >= limits.httpPipelinedHeldMax) return false;
    line.waiting += 1;
    if (isHeld) {
      line.held += 1;
      this.#held += 1;
    }
    // Node assigns the socket once the earlier responses are sent.
    response.once("socket", () => {
      line.waiting -= 1;
      if (!isHeld) return;
      line.held -= 1;
      this.#held -= 1;
      begin();
    });
    if (!isHeld) begin();
    return true;
  }

  #lineOf(socket: Socket): Line {
    const known = this.#lines.get(socket);
    if (known !== undefined) return known;
    const line: Line = { waiting: 0, held: 0, isAllPublishes: true };
    this.#lines.set(socket, line);
    socket.once("close", () => {
      this.#held -= line.held;
      line.held = 0;
    });
    return line;
  }
}
