/**
 * `fetch` with a deadline that keeps the process alive. If a connection is closed right after it was accepted, Node's fetch neither settles
 * nor holds the event loop (seen in Node 20.20), and the program would exit silently.
 */

/** Rejects if the response's headers take longer than `headMs`. The body has no deadline. */
export async function heldFetch(url: URL, init: RequestInit, headMs: number): Promise<Response> {
  const late = new AbortController();
  const hold = setTimeout(() => late.abort(new Error(`no answer within ${headMs / 1_000} s`)), headMs);
  const given = init.signal ?? null;
  const signal = given === null ? late.signal : AbortSignal.any([given, late.signal]);
  try {
    return await fetch(url, { ...init, signal });
  } finally {
    clearTimeout(hold);
  }
}
