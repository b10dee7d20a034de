/** The globals that the model's clients see: those of Node, or those of tabs that share locks and channels. */
import type { Clock } from "../../src/base/runtime/clock.ts";

type Listener = (event: { readonly type: string }) => void;
interface LockRequest {
  readonly held: () => Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export class Browser {
  readonly #clock: Clock;
  readonly #random: () => number;
  readonly #listeners = new Map<string, Set<Listener>>();
  /** The requests for each lock. The first one holds it. */
  readonly #locks = new Map<string, LockRequest[]>();
  readonly #channels = new Set<{ readonly name: string; onmessage?: (event: object) => void }>();

  constructor(clock: Clock, random: () => number) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Sends an event to all tabs. */
  dispatch(type: string): void {
    for (const listener of [...(this.#listeners.get(type) ?? [])]) listener({ type });
  }

  globals(fetch: unknown, isPage: boolean): Record<string, unknown> {
    const clock = this.#clock;
    const channels = this.#channels;
    const cancel = (timer?: () => void): void => timer?.();
    const target = {
      addEventListener: (type: string, listener: Listener) =>
        this.#listeners.set(type, (this.#listeners.get(type) ?? new Set()).add(listener)),
      removeEventListener: (type: string, listener: Listener) => this.#listeners.get(type)?.delete(listener),
    };
    const page = {
      ...target,
      document: target,
      location: { origin: "https://page.test" },
      navigator: { locks: { request: this.#request } },
    };
    return {
      globalThis: isPage ? page : {},
      fetch,
      setTimeout: (run: (...given: unknown[]) => void, ms = 0, ...given: unknown[]) =>
        clock.after(ms, () => run(...given)),
      setInterval: (run: () => void, ms: number) => clock.every(ms, run),
      clearTimeout: cancel,
      clearInterval: cancel,
      performance: { now: () => clock.monotonicMs() },
      Date: class extends Date {
        static override now = (): number => clock.nowMs();
      },
      Math: Object.create(Math, { random: { value: this.#random } }),
      console: { warn: () => undefined },
      BroadcastChannel: class {
        readonly name: string;
        constructor(name: string) {
          this.name = name;
          channels.add(this);
        }
        postMessage(data: unknown): void {
          for (const other of channels)
            if (other !== this && other.name === this.name)
              clock.after(1, () => channels.has(other) && other.onmessage?.({ data }));
        }
        close(): void {
          channels.delete(this);
        }
      },
    };
  }

  readonly #request = (
    name: string,
    { signal, steal }: { readonly signal?: AbortSignal; readonly steal?: boolean },
    held: LockRequest["held"],
  ): Promise<void> =>
    new Promise((resolve, reject) => {
      const queue = this.#locks.get(name) ?? [];
      const request = { held, resolve, reject };
      this.#locks.set(name, queue);
      if (steal) queue.splice(0, 1, request)[0]?.reject(new Error("stolen"));
      else queue.push(request);
      if (queue[0] === request) void this.#grant(queue);
      signal?.addEventListener("abort", () => {
        if (queue.indexOf(request) < 1) return;
        queue.splice(queue.indexOf(request), 1);
        reject(new Error("aborted"));
      });
    });

  async #grant(queue: LockRequest[]): Promise<void> {
    for (let holder = queue[0]; holder !== undefined; holder = queue[0]) {
      await Promise.resolve().then(holder.held);
      if (queue[0] !== holder) return;
      queue.shift()?.resolve();
    }
  }
}
