/** Tells the client when its page is being left, which is the last moment to start a request. */
import { page } from "./page.js";

/** How many bytes a page may have in requests that outlive it (WHATWG Fetch, `keepalive`). */
export const KEEPALIVE_BYTES_MAX = 64 * 1_024;

/** The functions to call on `pagehide`. */
export const unloadListeners = new Set<() => void>();
let isLeft: boolean | undefined;

/** Starts listening. It must precede the writes, because a listener added during an event misses that event. */
export function watchUnload(): void {
  if (page.document === undefined || isLeft !== undefined) return;
  isLeft = false;
  page.addEventListener?.("pagehide", () => {
    isLeft = true;
    for (const listener of unloadListeners) listener();
  });
  page.addEventListener?.("pageshow", () => {
    isLeft = false;
  });
}

export function isUnloading(): boolean {
  // The application's listener may run before ours.
  return isLeft === true || page.event?.type === "pagehide";
}
