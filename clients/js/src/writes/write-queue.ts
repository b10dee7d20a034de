/** A client's unfinished writes. It limits how many may wait, and sends them when the client or its page ends. */

import { JangadaError } from "../base/errors.ts";
import type { Backlog } from "../base/lifetime.ts";
import { page } from "../browser/page.ts";
import {
  afterMicrotasks,
  isUnloading,
  keepaliveBudget,
  onPageTransition,
  setLeft,
} from "../browser/page-unload.ts";
import { usesCookie } from "../credentials/credentials.ts";
import { onUserChange } from "../tabs/login-changes.ts";
import { List } from "./place.ts";
import { Write, type WriteOptions } from "./write.ts";

/** The maximum number of unfinished writes to a topic, in one order. */
export const WAITING_MAX = 100_000;
const WAITING_BYTES_MAX = 256 * 1_024 * 1_024;
/**
 * How long the messages of a closing client's last batch keep their order if it is refused, and they are sent in
 * parts. The rest of the client's last second is needed to send those that remain all at once.
 */
const REFUSED_IN_ORDER_MS = 400;
const CLOSE_WARNING =
  "close sends the remaining writes concurrently, so they may be reordered: give it a longer timeoutMs";
const UNLOAD_WARNING =
  "the page is being left, so writes that cannot share a request may be reordered: await them first";

export class WriteQueue {
  readonly #writes = new Set<Write>();
  /** The unfinished writes, by `Callers.orderName` and then by topic. */
  readonly #orders = new Map<string, Map<string, List<Write>>>();
  /** These remove the listeners that the queue has in a page while it is not idle. */
  #stopWatchingPage: (() => void) | undefined;
  #stopWatchingCookie: (() => void) | undefined;

  get isIdle(): boolean {
    return this.#writes.size === 0;
  }

  /** The topics that have unfinished writes. */
  get busyTopics(): readonly string[] {
    return [...this.#writes].flatMap(({ topics }) => topics);
  }

  /** Creates a write, and gives it its place behind the unfinished writes to its topics. */
  add(options: WriteOptions): Write {
    const { orderName } = options.author.callers;
    const lists = options.topics.flatMap((topic) => {
      const list = this.#orders.get(orderName)?.get(topic);
      return list ?? (options.isIgnored ? [] : this.#newList(orderName, topic));
    });
    const write = new Write(lists, options);
    if (page.document !== undefined) this.#watch(write);
    this.#writes.add(write);
    write.onEnd(() => {
      this.#writes.delete(write);
      if (this.isIdle) this.#stopWatching();
    });
    return write;
  }

  /** Called when a write has its token and its request. */
  onReady(write: Write): void {
    if (!isUnloading()) return;
    // The application's listener may have run before ours, and the earlier writes must be sent first.
    setLeft(true);
    this.#leavePage([write]);
  }

  /** Counts a write against the limits of its topics until it ends. Throws `queue_full`. */
  reserve(write: Write, bytes: number): void {
    for (const list of write.place.lists) {
      if (list.writes >= WAITING_MAX || list.bytes + bytes > WAITING_BYTES_MAX) throw queueFull();
      list.writes += 1;
      list.bytes += bytes;
      write.onEnd(() => {
        list.writes -= 1;
        list.bytes -= bytes;
      });
    }
  }

  /** Returns the number of topics that have unfinished writes in the same order as `write`. */
  topicCount({ author }: Write): number {
    return this.#orders.get(author.callers.orderName)?.size ?? 1;
  }

  /** Returns the writes that a closing client or view has to finish. */
  backlog(isOwn: (write: Write) => boolean): Backlog {
    const own = (): Write[] => [...this.#writes].filter(isOwn);
    const first = own();
    return {
      hurry: () => {
        for (const write of first) write.retries?.hurry();
      },
      lastStartMs: () =>
        first.reduce(
          (ms, it) => (it.isOver ? ms : Math.max(ms, it.startedAtMs ?? ms)),
          Number.NEGATIVE_INFINITY,
        ),
      flush: async () => {
        const unsent = own().filter((write) => write.isWaiting || (write.retries && !write.isPreparing));
        for (const write of unsent) write.isLastChance = true;
        void flush(unsent, CLOSE_WARNING);
        const timer = setTimeout(() => {
          for (const write of unsent) write.release(CLOSE_WARNING, true);
        }, REFUSED_IN_ORDER_MS);
        await Promise.all(unsent.map((write) => new Promise<void>((resolve) => write.onEnd(resolve))));
        clearTimeout(timer);
      },
    };
  }

  #newList(orderName: string, topic: string): List<Write> {
    const lists = this.#orders.get(orderName) ?? new Map<string, List<Write>>();
    const list = new List<Write>(() => {
      lists.delete(topic);
      if (lists.size === 0) this.#orders.delete(orderName);
    });
    this.#orders.set(orderName, lists.set(topic, list));
    return list;
  }

  #watch({ author }: Write): void {
    this.#stopWatchingPage ??= onPageTransition(() =>
      isUnloading() ? this.#leavePage([...this.#writes]) : this.#returnToPage(),
    );
    if (!usesCookie(author.callers.credentials)) return;
    this.#stopWatchingCookie ??= onUserChange(() => {
      for (const write of this.#writes) write.author.onCookieChange();
    });
  }

  #stopWatching(): void {
    this.#stopWatchingPage?.();
    this.#stopWatchingCookie?.();
    this.#stopWatchingPage = undefined;
    this.#stopWatchingCookie = undefined;
  }

  #leavePage(writes: readonly Write[]): void {
    // A strict write may stay unsent, so it must not take space from the others.
    for (const write of writes) if (!write.isStrict && !write.isPreparing) keepaliveBudget.setAside(write);
    void flush(writes, UNLOAD_WARNING);
  }

  /** Repeats all requests, because Firefox loses the responses that arrive while a page is in its cache. */
  #returnToPage(): void {
    for (const write of this.#writes) {
      write.release(undefined);
      write.retries?.resend();
    }
  }
}

/**
 * Sends writes that have no time left to wait. The requests that are in flight or in backoff are repeated first,
 * and take the publishes behind them along, which keeps their order. What is still waiting is then sent out of turn.
 */
async function flush(writes: readonly Write[], warning: string): Promise<void> {
  // A token function that is in backoff may respond at once now, in time for its write to be taken along.
  for (const { retries, isPreparing } of writes) if (isPreparing) retries?.resend();
  await afterMicrotasks();
  for (const { retries, isPreparing } of writes)
    if (!isPreparing && !retries?.outlivesPage) retries?.resend();
  await afterMicrotasks();
  for (const write of writes) write.release(warning);
}

export function queueFull(): JangadaError {
  return new JangadaError(
    "queue_full",
    "too many writes are waiting for this topic: await some of them first",
  );
}
