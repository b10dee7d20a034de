/** A fake clock, and the globals that the client sees in Node or in a page. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate as microtasksDone } from "node:timers/promises";
import { seededRandom } from "../../load/lib/support.ts";
import type { Call, History } from "./history.ts";

export const PAGE_ORIGIN = "https://page.test";
/** No program needs this many events, unless the client is in a loop. */
const EVENTS_MAX = 20_000;

/** The timers of the client and of the application stop while a page is hidden. The network goes on. */
type Owner = "client" | "application" | "network";
type Listener = (event: { readonly type: string }) => void;

interface Timer {
  readonly dueMs: number;
  readonly owner: Owner;
  readonly call: Call | undefined;
  readonly run: () => unknown;
}

export class FakeRuntime {
  /** The call in whose async context the code runs. */
  readonly context = new AsyncLocalStorage<Call | undefined>();
  nowMs = 0;
  /** Whether the page is between the start of `pagehide` and `pageshow`. */
  isHidden = false;
  readonly #history: History;
  readonly #random: () => number;
  readonly #trace: ((line: string) => void) | undefined;
  /** Sorted by the time at which they are due, and then by age. */
  readonly #timers: Timer[] = [];
  readonly #listeners = new Map<string, Set<Listener>>();
  readonly #global: Record<string, unknown> = {};

  constructor(seed: number, history: History, trace: ((line: string) => void) | undefined) {
    this.#history = history;
    this.#random = seededRandom(seed ^ 0x5bd1e995);
    this.#trace = trace;
  }

  get clientTimerCount(): number {
    return this.#timers.filter(({ owner }) => owner === "client").length;
  }

  /** Adds a line to the trace. It takes a function, because most runs have no trace. */
  log(text: () => string): void {
    this.#trace?.(`${this.nowMs.toFixed(0).padStart(7)}  ${text()}`);
  }

  after(ms: number, owner: Owner, run: () => unknown): Timer {
    const timer = { dueMs: this.nowMs + ms, owner, call: this.context.getStore(), run };
    this.#timers.splice(this.#timers.findLastIndex(({ dueMs }) => dueMs <= timer.dueMs) + 1, 0, timer);
    return timer;
  }

  /** Runs the timers until none is left that can run. Returns false if they never end. */
  async run(): Promise<boolean> {
    for (let events = 0; events < EVENTS_MAX; events += 1) {
      const next = this.#timers.findIndex(({ owner }) => !this.isHidden || owner === "network");
      if (next === -1) return true;
      const timer = this.#timers.splice(next, 1)[0]!;
      this.nowMs = Math.max(this.nowMs, timer.dueMs);
      await this.context.run(timer.call, timer.run);
      await microtasksDone();
    }
    return false;
  }

  listen(type: string, listener: Listener): void {
    this.#listeners.getOrInsert(type, new Set()).add(listener);
  }

  /** As in a browser, microtasks run after each listener, while the global `event` is still set. */
  async dispatch(type: "pagehide" | "pageshow"): Promise<void> {
    this.log(() => type);
    this.isHidden = type === "pagehide";
    const event = { type };
    this.#global["event"] = event;
    for (const listener of [...(this.#listeners.get(type) ?? [])]) {
      listener(event);
      await microtasksDone();
    }
    this.#global["event"] = undefined;
  }

  /** Returns the values that replace the client's globals. */
  globals(fetch: unknown): Record<string, unknown> {
    const { isPage } = this.#history.program;
    const page = {
      document: { baseURI: `${PAGE_ORIGIN}/` },
      location: { origin: PAGE_ORIGIN, href: `${PAGE_ORIGIN}/` },
      addEventListener: (type: string, listener: Listener) => this.listen(type, listener),
      removeEventListener: (type: string, listener: Listener) => this.#listeners.get(type)?.delete(listener),
    };
    return Object.assign(this.#global, isPage && page, {
      globalThis: this.#global,
      fetch,
      setTimeout: (run: (...args: unknown[]) => void, ms = 0, ...args: unknown[]) =>
        this.after(ms >= 1 && ms < 2 ** 31 ? ms : 1, "client", () => void run(...args)),
      clearTimeout: (timer: Timer) => {
        const index = this.#timers.indexOf(timer);
        if (index !== -1) this.#timers.splice(index, 1);
      },
      Date,
      performance: { now: () => this.nowMs },
      Math: Object.create(Math, { random: { value: this.#random } }),
      crypto: {
        getRandomValues: (bytes: Uint8Array) => {
          for (let at = 0; at < bytes.length; at += 1) bytes[at] = 256 * this.#random();
          return bytes;
        },
      },
      // A real channel of a page that is gone would stay open, and keep the process alive.
      BroadcastChannel: class {
        close(): void {}
      },
      console: {
        warn: (text: string) => {
          this.#history.warnings.push(text);
          this.log(() => `warning: ${text}`);
        },
      },
    });
  }
}
