/**
 * Paces the writes to many HTTP/2 streams. The topic brokers rest in proportion to the time that a flush takes, but Node
 * frames, encrypts and sends HTTP/2 only after the flush. So that time is measured here, and the streams are corked for
 * a rest in proportion to it. Without this, every commit costs a system call for each connection.
 */
import type { Writable } from "node:stream";
import { limits } from "../../../limits/limits.js";
import { systemClock } from "../../../runtime/clock.js";

/** Fewer writes in a turn cost too little to be worth a delay. */
const MANY_WRITES = 128;
const REST_FACTOR = 3;

/** It follows the turns in which Node writes, which are those of the process's real event loop under any clock. */
class Http2Pace {
  readonly #held = new Set<Writable>();
  #phase: "idle" | "writing" | "resting" = "idle";
  #writes = 0;

  /** To be called before each write. */
  writing(stream: Writable): void {
    if (this.#phase === "idle") this.#measure();
    if (this.#phase === "writing") this.#writes += 1;
    else if (!this.#held.has(stream)) {
      this.#held.add(stream);
      stream.cork();
    }
  }

  #measure(): void {
    const startMs = systemClock.monotonicMs();
    this.#phase = "writing";
    this.#writes = 0;
    // Node's own writes run before this.
    systemClock.soon(() => {
      this.#phase = this.#writes < MANY_WRITES ? "idle" : "resting";
      if (this.#phase === "idle") return;
      const restMs = Math.min(limits.flushDelayMsMax, REST_FACTOR * (systemClock.monotonicMs() - startMs));
      systemClock.after(Math.ceil(restMs), () => this.#release());
    });
  }

  #release(): void {
    this.#measure();
    this.#writes = this.#held.size;
    for (const stream of this.#held) stream.uncork();
    this.#held.clear();
  }
}

const pace = new Http2Pace();

/** Makes the stream's writes wait while many streams rest. Its end is never held back. */
export function paced(stream: Writable): Writable {
  const write = stream.write.bind(stream) as (bytes: Buffer) => boolean;
  stream.write = (bytes: Buffer): boolean => {
    pace.writing(stream);
    return write(bytes);
  };
  return stream;
}
