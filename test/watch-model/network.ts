/** The connections between the model's clients and its nodes. */
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { ModelNode } from "./node.ts";

interface Init {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body?: string;
  readonly signal: AbortSignal;
}

export class Network {
  /** Whether new connections fail. */
  isOffline = false;
  /** The time that each write of a node takes. A large value makes the client slow. */
  latencyMs = 1;
  readonly #clock: Clock;
  readonly #nodeAt: (host: string) => ModelNode | undefined;
  /** Each open connection, as a function that breaks it. A silent break gives the client no error. */
  readonly #open = new Set<(isSilent: boolean) => void>();

  constructor(clock: Clock, nodeAt: (host: string) => ModelNode | undefined) {
    this.#clock = clock;
    this.#nodeAt = nodeAt;
  }

  breakAll(isSilent: boolean): void {
    for (const close of [...this.#open]) close(isSilent);
  }

  readonly fetch = (url: URL, { signal, ...init }: Init): Promise<object> =>
    new Promise((resolve, reject) => {
      const chunks: (Uint8Array | "end" | "error")[] = [];
      let wake = (): void => undefined;
      let isMuted = false;
      const push = (chunk: (typeof chunks)[number]): void => {
        if (chunk === "error") reject(new Error("the connection is lost"));
        chunks.push(chunk);
        wake();
      };
      const read = async (): Promise<object> => {
        if (chunks.length === 0)
          await new Promise<void>((next) => {
            wake = next;
          });
        const value = chunks.shift();
        if (value === "error") throw new Error("the connection is lost");
        return value === "end" ? { done: true } : { done: false, value };
      };
      const node = this.isOffline || signal.aborted ? undefined : this.#nodeAt(url.hostname);
      if (node === undefined) return push("error");
      const hangUp = node.serve(
        url,
        { ...init, headers: { ...init.headers, "accept-encoding": "gzip" } },
        {
          respond(status, headers) {
            if (!isMuted)
              resolve({ status, headers: new Headers(headers), body: { getReader: () => ({ read }) } });
          },
          write: (bytes, done) =>
            void this.#clock.after(this.latencyMs, () => {
              // The bytes arrive in two parts, so that a break can cut an event.
              const middle = bytes.length >> 1;
              if (!isMuted)
                for (const part of [bytes.subarray(0, middle), bytes.subarray(middle)]) push(part);
              done();
            }),
          end: () => isMuted || push("end"),
          fail: () => isMuted || close(false),
        },
      );
      const close = (isSilent: boolean): void => {
        this.#open.delete(close);
        isMuted = true;
        if (!isSilent) push("error");
        hangUp();
      };
      this.#open.add(close);
      signal.addEventListener("abort", () => close(false));
    });
}
