/** Simulates the browser tabs of one site, with Web Locks, broadcast channels and an event stream whose messages are numbers. */

import { Condition } from "../../../clients/js/src/base/condition.ts";
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import type { Locks } from "../../../clients/js/src/browser/page.ts";
import type { StreamItem } from "../../../clients/js/src/streams/stream-item.ts";
import type { ReadFrom } from "../../../clients/js/src/tabs/shared-stream.ts";
import { Tabs } from "../../../clients/js/src/tabs/tabs.ts";

/** How often a node sends a keep-alive comment on an idle stream. */
const COMMENT_PERIOD_MS = 15_000;

/** Code in a closed tab awaits this, so that it never continues. */
const NEVER = new Promise<never>(() => undefined);

interface Request {
  readonly tab: PlayedTab;
  readonly held: () => Promise<void>;
  readonly settle: (error?: Error) => void;
}

/** Simulates a site with one event stream and the tabs that read it. Event ids count up from 1, skipping those of other topics. */
export class PlayedSite {
  readonly tabs = new Set<PlayedTab>();
  readonly news = new Condition();
  /** The number of the newest message. */
  head = 0;
  /** The numbers of messages on other topics, which the stream skips. */
  readonly #elsewhere = new Set<number>();
  /** How many streams have been opened in total. */
  opened = 0;
  readonly locks = new Map<string, PlayedLock>();

  /** How many streams are open now. */
  get connections(): number {
    return [...this.tabs].reduce((sum, tab) => sum + tab.connections, 0);
  }

  publish(): void {
    this.head += 1;
    this.news.notify();
  }

  publishElsewhere(): void {
    this.#elsewhere.add(this.head + 1);
    this.publish();
  }

  /** Returns the number of the stream's next message after `number`, even if it is not published yet. */
  after(number: number): number {
    const next = number + 1;
    return this.#elsewhere.has(next) ? this.after(next) : next;
  }

  open(): PlayedTab {
    const tab = new PlayedTab(this);
    this.tabs.add(tab);
    return tab;
  }

  lock(name: string): PlayedLock {
    return this.locks.getOrInsertComputed(name, () => new PlayedLock());
  }
}

/** A lock that is granted in request order. */
class PlayedLock {
  holder: Request | null = null;
  readonly queue: Request[] = [];

  /** Grants the lock to the next request in the queue. */
  next(): void {
    this.holder = this.queue.shift() ?? null;
    const held = this.holder;
    if (held === null) return;
    // Like a browser, run the callback asynchronously.
    void Promise.resolve()
      .then(() => held.held())
      .then(() => {
        if (this.holder !== held) return;
        held.settle();
        this.next();
      });
  }

  /** Releases a closed tab's lock and drops its queued requests. */
  forget(tab: PlayedTab): void {
    const others = this.queue.filter((request) => request.tab !== tab);
    this.queue.splice(0, this.queue.length, ...others);
    if (this.holder?.tab === tab) this.next();
  }
}

/** A simulated tab, which can crash or freeze. */
export class PlayedTab {
  readonly tabs: Tabs;
  connections = 0;
  readonly #site: PlayedSite;
  readonly #hearers = new Map<object, { readonly name: string; readonly hear: (word: unknown) => void }>();
  readonly #crash = new AbortController();
  #missed: (() => void)[] | null = null;
  #nodeHead = Number.POSITIVE_INFINITY;
  #isStalled = false;

  constructor(site: PlayedSite) {
    this.#site = site;
    this.tabs = new Tabs({ locks: this.#locks(), channel: (name, hear) => this.#join(name, hear) });
  }

  get isGone(): boolean {
    return this.#crash.signal.aborted;
  }

  /** Ends the tab without notifying the others. */
  crash(): void {
    const site = this.#site;
    this.#crash.abort();
    site.tabs.delete(this);
    for (const lock of site.locks.values()) lock.forget(this);
  }

  /** Stops the tab from receiving broadcasts and reading its stream until `thaw`. */
  freeze(): void {
    this.#missed = [];
  }

  thaw(): void {
    const missed = this.#missed ?? [];
    this.#missed = null;
    for (const task of missed) task();
  }

  /** Makes the tab's node lag: it sees no new message until `catchUp`. */
  fallBehind(): void {
    this.#nodeHead = this.#site.head;
  }

  catchUp(): void {
    this.#nodeHead = Number.POSITIVE_INFINITY;
    this.#site.news.notify();
  }

  /** Makes the tab's node unable to read messages from its disk until `goOn`. */
  stall(): void {
    this.#isStalled = true;
  }

  goOn(): void {
    this.#isStalled = false;
    this.#site.news.notify();
  }

  /** Reads the stream from a node. */
  readonly readFrom: ReadFrom = (...how) => this.#read(...how);

  async *#read(...[cursor, signal, onConnection, retained]: Parameters<ReadFrom>): ReturnType<ReadFrom> {
    const site = this.#site;
    const head = (): number => Math.min(site.head, this.#nodeHead);
    let read = cursor === "live" ? head() : cursor === "earliest" ? 0 : Number(cursor.after);
    this.connections += 1;
    site.opened += 1;
    try {
      await Promise.resolve();
      if (Number.isNaN(read)) throw new JangadaError("invalid_cursor", "not of this stream", { status: 400 });
      // A node that does not know an id yet catches up before it responds.
      while (read > head() && !signal.aborted) await site.news.wait(signal);
      onConnection({ state: "open", node: "n" });
      yield { kind: "open", id: cursor === "earliest" ? undefined : String(read) };
      if (retained === true) yield { ...item(0), id: undefined } as StreamItem;
      let toldAtMs = performance.now();
      while (!signal.aborted) {
        if (this.isGone) await NEVER;
        const silentMs = performance.now() - toldAtMs;
        const next = site.after(read);
        const isNews = next <= head() && !this.#isStalled;
        if (this.#missed !== null || (!isNews && silentMs < COMMENT_PERIOD_MS)) {
          const comment = setTimeout(() => site.news.notify(), Math.max(1_000, COMMENT_PERIOD_MS - silentMs));
          await Promise.race([site.news.wait(signal), this.#thawed()]);
          clearTimeout(comment);
          continue;
        }
        toldAtMs = performance.now();
        if (isNews) read = next;
        yield isNews ? item(next) : { kind: "idle", upTo: String(this.#isStalled ? read : head()) };
      }
    } finally {
      this.connections -= 1;
    }
  }

  #thawed(): Promise<void> {
    if (this.#missed === null) return NEVER;
    return new Promise((resolve) => this.#missed?.push(resolve));
  }

  #join(name: string, hear: (word: unknown) => void): { postMessage(word: unknown): void; close(): void } {
    const channel = {
      postMessage: (word: unknown): void => {
        if (this.isGone) return;
        for (const tab of this.#site.tabs) if (tab !== this) tab.#deliver(name, structuredClone(word));
      },
      close: (): void => {
        this.#hearers.delete(channel);
      },
    };
    this.#hearers.set(channel, { name, hear });
    return channel;
  }

  #deliver(name: string, word: unknown): void {
    const task = (): void => {
      if (this.isGone) return;
      for (const hearer of this.#hearers.values()) if (hearer.name === name) hearer.hear(word);
    };
    if (this.#missed === null) queueMicrotask(task);
    else this.#missed.push(task);
  }

  #locks(): Locks {
    const site = this.#site;
    return {
      // The simulation cannot stop a tab's timers, so it blocks the tab's lock requests instead while the tab is frozen or closed.
      request: async (name, { signal, steal }, held) => {
        if (this.#missed !== null) await this.#thawed();
        if (this.isGone) return NEVER;
        return new Promise((resolve, reject) => {
          const lock = site.lock(name);
          const request: Request = {
            tab: this,
            held,
            settle: (error) => {
              if (this.isGone) return;
              if (error === undefined) resolve();
              else if (this.#missed === null) reject(error);
              else this.#missed.push(() => reject(error));
            },
          };
          signal?.addEventListener("abort", () => {
            const index = lock.queue.indexOf(request);
            if (index === -1) return;
            lock.queue.splice(index, 1);
            reject(new Error("called off"));
          });
          if (steal === true) {
            const stolen = lock.holder;
            lock.queue.unshift(request);
            lock.next();
            stolen?.settle(new Error("stolen"));
          } else {
            lock.queue.push(request);
            if (lock.holder === null) lock.next();
          }
        });
      },
    };
  }
}

function item(number: number): StreamItem {
  const id = String(number);
  return { kind: "message", id, record: { id, topic: "t", offset: number, timestamp: 0, payload: "" } };
}
