/**
 * Notifies all tabs of an origin, including this one, when a client logs in or out. This is needed because
 * scripts cannot observe an HttpOnly cookie.
 */
import type { Channel } from "../browser/page.ts";
import { channel } from "./tab-ports.ts";

type Listener = (hasUserLeft: boolean) => void;

const listeners = new Set<Listener>();
/** The broadcast channel to the other tabs. It is open only while there are listeners. */
let others: Channel | undefined;

function tellListeners(hasUserLeft: unknown): void {
  for (const listener of [...listeners]) listener(hasUserLeft === true);
}

function join(): Channel | undefined {
  try {
    return channel("jangada login", tellListeners);
  } catch {
    // Creating a BroadcastChannel throws if the browser blocks site storage. The channel is not needed then:
    // it tells other tabs about logins, and nobody can log in while the session cookie is blocked too.
    return undefined;
  }
}

function listen(listener: Listener): () => void {
  listeners.add(listener);
  others ??= join();
  return () => {
    listeners.delete(listener);
    if (listeners.size > 0) return;
    others?.close();
    others = undefined;
  };
}

/**
 * Calls `listener` after `logIn` or `logOut` in any tab of this origin. Returns a function that removes the
 * listener.
 */
export function onLoginChange(listener: () => void): () => void {
  return listen(() => listener());
}

/** Like `onLoginChange`, but only if a user has logged out or was replaced by another. */
export function onUserChange(listener: () => void): () => void {
  return listen((hasUserLeft) => hasUserLeft && listener());
}

export function announceLoginChange(hasUserLeft: boolean): void {
  const joined = others ?? join();
  joined?.postMessage(hasUserLeft);
  if (joined !== others) joined?.close();
  tellListeners(hasUserLeft);
}
