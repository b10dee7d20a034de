/** Tells all tabs of an origin, this one too, that a client has logged in or out. A script cannot watch an HttpOnly cookie. */
import type { Channel } from "./page.js";
import { channel } from "./tabs.js";

const listeners = new Set<() => void>();
/** Open while there are listeners. */
let others: Channel | undefined;

function tellListeners(): void {
  for (const listener of [...listeners]) listener();
}

function join(): Channel | undefined {
  try {
    return channel("jangada login", tellListeners);
  } catch {
    // A browser that blocks a site's storage blocks its cookies too.
    return undefined;
  }
}

/** Calls `listener` after `logIn` and `logOut` in any tab of this origin. Returns a function that stops this. */
export function onLoginChange(listener: () => void): () => void {
  listeners.add(listener);
  others ??= join();
  return () => {
    listeners.delete(listener);
    if (listeners.size > 0) return;
    others?.close();
    others = undefined;
  };
}

export function announceLoginChange(): void {
  const joined = others ?? join();
  joined?.postMessage(null);
  if (joined !== others) joined?.close();
  tellListeners();
}
