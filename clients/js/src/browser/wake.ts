/**
 * Tells when a page may have been asleep. Its connections may then be dead without any error, and its timers have
 * stood still, so only the wall clock shows how long they have been silent.
 */
import { page } from "./page.ts";

/** A connection that has been silent for this long has missed a heartbeat, which a node sends every 15 s. */
const HEARTBEAT_MS_MAX = 20_000;

/** Calls `listener` when the page is resumed, shown or focused, until the returned function is called. */
export function onWake(listener: () => void): () => void {
  const events = [
    [page.document, "resume"],
    [page.document, "visibilitychange"],
    [page, "focus"],
  ] as const;
  if (page.document === undefined) return () => undefined;
  for (const [target, type] of events) target?.addEventListener?.(type, listener);
  return () => {
    for (const [target, type] of events) target?.removeEventListener?.(type, listener);
  };
}

/** Returns the time until a heartbeat is overdue, which is negative if it is. `heardAtMs` is from `Date.now()`. */
export function heartbeatDueInMs(heardAtMs: number): number {
  return heardAtMs + HEARTBEAT_MS_MAX - Date.now();
}
