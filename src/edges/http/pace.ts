/**
 * How fast bodies have to come. A line may be slow, and a large body take an hour on it; but a request that stands still, or trickles, is no line's doing,
 * and holds a connection and memory.
 */
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { limits } from "../../limits.js";
import type { Cancel, Clock } from "../../runtime/clock.js";

/** Progress checks within one period of patience. */
const LOOKS_PER_PATIENCE = 6;

/** The last point at which a request had made enough progress. */
interface Mark {
  readonly response: ServerResponse;
  readonly bytes: number;
  readonly atMs: number;
}

export class Pace {
  readonly #marks = new WeakMap<Socket, Mark>();
  readonly #clock: Pick<Clock, "every" | "monotonicMs">;
  readonly #patienceMs: number;
  readonly #bytesMin: number;

  constructor(clock: Pick<Clock, "every" | "monotonicMs">, patienceMs = limits.httpBodyPatienceMs) {
    this.#clock = clock;
    this.#patienceMs = patienceMs;
    this.#bytesMin = (limits.httpBodyBytesPerSecondMin * patienceMs) / 1_000;
  }

  /** Calls `lost` for each connection whose newest request has stalled. */
  watch(
    sockets: Iterable<Socket>,
    newest: Pick<WeakMap<Socket, ServerResponse>, "get">,
    lost: (socket: Socket, response: ServerResponse) => void,
  ): Cancel {
    return this.#clock.every(this.#patienceMs / LOOKS_PER_PATIENCE, () => {
      for (const socket of sockets) {
        const response = newest.get(socket);
        if (response !== undefined && this.#isLost(socket, response)) lost(socket, response);
      }
    });
  }

  #isLost(socket: Socket, response: ServerResponse): boolean {
    // Node may not be reading a pipelined request yet.
    const isWaiting = response.socket === null && !response.writableFinished;
    if (response.req.complete || isWaiting) return false;
    const nowMs = this.#clock.monotonicMs();
    const mark = this.#marks.get(socket);
    if (mark?.response === response && socket.bytesRead - mark.bytes < this.#bytesMin) {
      return nowMs - mark.atMs >= this.#patienceMs;
    }
    this.#marks.set(socket, { response, bytes: socket.bytesRead, atMs: nowMs });
    return false;
  }
}
