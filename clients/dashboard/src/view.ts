/** The props that every view receives, and a helper with which a view updates the URL. */
import type { Identity } from "@jangada/client";
import type { Route } from "./route.ts";

export interface ViewProps {
  readonly route: Route;
  readonly identity: Identity;
}

/**
 * Replaces the URL fragment without adding a browser history entry, so that Back does not undo a search
 * letter by letter.
 */
export function replaceHash(hash: string): void {
  history.replaceState(history.state, "", hash);
  dispatchEvent(new HashChangeEvent("hashchange"));
}
