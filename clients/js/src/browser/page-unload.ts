/** Tells the client when its page is being left, which is the last moment to start a request. */
import { page } from "./page.ts";

/** How many bytes a page may have in requests that outlive it (WHATWG Fetch, `keepalive`). */
export const KEEPALIVE_BYTES_MAX = 64 * 1_024;
/** Far more microtasks than the client needs to prepare a call or to repeat a request. */
const MICROTASKS = 100;

interface Sized {
  readonly bytes: number;
}

/**
 * Divides the browser's limit between a page's last requests. A batch is larger than its messages, so if all writes
 * fit one by one, their sizes are set aside, and batches grow only into the rest. Otherwise the earliest come first.
 */
class KeepaliveBudget {
  #unspentBytes = KEEPALIVE_BYTES_MAX;
  #setAsideBytes = 0;
  #setAside = new WeakMap<Sized, number>();

  /** Sets a write's size aside, unless that was done before or it can never fit. */
  setAside(write: Sized): void {
    if (this.#setAside.has(write) || write.bytes > KEEPALIVE_BYTES_MAX) return;
    this.#setAside.set(write, write.bytes);
    this.#setAsideBytes += write.bytes;
  }

  /** Returns how many of the first writes fit into one request, given the size that each has in it. */
  countFitting(writes: readonly (readonly [Sized, number])[]): number {
    const allFit = this.#setAsideBytes <= this.#unspentBytes;
    let freeBytes = this.#unspentBytes - (allFit ? this.#setAsideBytes : 0);
    const end = writes.findIndex(([write, bytes]) => {
      freeBytes -= bytes - (allFit ? (this.#setAside.get(write) ?? 0) : 0);
      return freeBytes < 0;
    });
    return end === -1 ? writes.length : end;
  }

  /** Counts a request that carries `writes`. The browser refuses it if it does not fit. */
  spend(bytes: number, writes: readonly Sized[]): void {
    if (bytes <= this.#unspentBytes) this.#unspentBytes -= bytes;
    for (const write of writes) {
      this.#setAsideBytes -= this.#setAside.get(write) ?? 0;
      this.#setAside.set(write, 0);
    }
  }

  reset(): void {
    this.#unspentBytes = KEEPALIVE_BYTES_MAX;
    this.#setAsideBytes = 0;
    this.#setAside = new WeakMap();
  }
}

export const keepaliveBudget = new KeepaliveBudget();
const listeners = new Set<() => void>();
let isLeft: boolean | undefined;

/** Starts listening. It must precede the writes, because a listener added during an event misses that event. */
export function watchUnload(): void {
  if (page.document === undefined || isLeft !== undefined) return;
  isLeft = false;
  page.addEventListener?.("pagehide", () => setLeft(true));
  page.addEventListener?.("pageshow", () => setLeft(false));
}

/** Tells the listeners that the page is being left or has come back, unless they know already. */
export function setLeft(value: boolean): void {
  if (isLeft === value) return;
  isLeft = value;
  if (!isLeft) keepaliveBudget.reset();
  for (const listener of listeners) listener();
}

/** Calls `listener` when the page is left, and when it comes back. Returns a function that removes it. */
export function onPageTransition(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function isUnloading(): boolean {
  // The application's listener may run before ours.
  return isLeft === true || page.event?.type === "pagehide";
}

/** Waits for pending work that needs no I/O. It replaces a timer, which a page that is being left no longer runs. */
export async function afterMicrotasks(): Promise<void> {
  for (let turn = 0; turn < MICROTASKS; turn += 1) await undefined;
}
