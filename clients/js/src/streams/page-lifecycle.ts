/**
 * Closes a page's streams while it is in the back/forward cache. A cached page would otherwise keep its
 * presence and its connections, and a browser allows only six HTTP/1.1 connections per server.
 */
import { Condition } from "../base/condition.ts";
import { page } from "../browser/page.ts";
import { type Cursor, endsRetained, isLast, RETAINED_PENDING, type StreamItem } from "./stream-item.ts";

const PAGE_EVENTS = ["pagehide", "pageshow", "online"];

/**
 * Yields an abort signal for each period in which a stream should be connected, until `signal` is aborted.
 *
 * A period ends on `pagehide`, and the next begins on `pageshow`. A new period also begins when the browser
 * goes online again, because the old connection is then probably dead, and a backoff delay is pointless.
 */
export async function* activePeriods(signal: AbortSignal): AsyncGenerator<AbortSignal, void, void> {
  const changed = new Condition();
  let period = new AbortController();
  let isHidden = false;
  const onEvent = ({ type }: { readonly type: string }): void => {
    if (type === "pagehide") isHidden = true;
    if (type === "pageshow") isHidden = false;
    else period.abort();
    changed.notify();
  };
  signal.addEventListener("abort", onEvent);
  for (const type of PAGE_EVENTS) page.addEventListener?.(type, onEvent);
  try {
    while (!signal.aborted) {
      period = new AbortController();
      if (isHidden) await changed.wait(signal);
      else yield period.signal;
    }
  } finally {
    signal.removeEventListener("abort", onEvent);
    for (const type of PAGE_EVENTS) page.removeEventListener?.(type, onEvent);
  }
}

/** Where a subscription starts or resumes, and the signal that closes it. */
export interface StreamStart {
  readonly cursor: Cursor;
  readonly retained: boolean;
  readonly signal: AbortSignal;
  /** Receives the starting event id of a stream that tabs share, which yields no item of kind `open`. */
  readonly onStart?: (cursor: Cursor) => void;
}

type OpenStream = (start: StreamStart) => AsyncGenerator<StreamItem, void, void>;

/** Yields the items of a subscription. In a page, it calls `open` again for each of the `activePeriods`. */
export function whilePageActive(
  start: StreamStart,
  open: OpenStream,
): AsyncGenerator<StreamItem, void, void> {
  return page.document === undefined ? open(start) : resumeEachPeriod(start, open);
}

async function* resumeEachPeriod(
  start: StreamStart,
  open: OpenStream,
): AsyncGenerator<StreamItem, void, void> {
  let { cursor, retained } = start;
  const onStart = (first: Cursor): void => {
    if (cursor === "live") cursor = first;
    start.onStart?.(first);
  };
  for await (const signal of activePeriods(start.signal)) {
    const items = open({ cursor, retained, signal, onStart });
    // End the generator even if the application is not reading it, so that it releases its Web Lock.
    signal.addEventListener("abort", () => void items.return());
    for await (const item of items) {
      if (item.id !== undefined) cursor = { after: item.id };
      if (retained && endsRetained(item)) {
        retained = false;
        cursor = withoutRetained(cursor);
      }
      yield item;
      if (isLast(item)) return;
    }
    if (!signal.aborted) return;
  }
}

function withoutRetained(cursor: Cursor): Cursor {
  return typeof cursor === "object" ? { after: cursor.after.replace(RETAINED_PENDING, "") } : cursor;
}
