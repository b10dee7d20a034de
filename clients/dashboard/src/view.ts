/** What the frame gives each view, and how a view changes the address. */
import type { Identity } from "@jangada/client";
import type { Route } from "./route.js";

export interface ViewProps {
  readonly route: Route;
  readonly identity: Identity;
}

/** Adds no step to the browser's history, so that Back does not undo a search letter by letter. */
export function replaceHash(hash: string): void {
  history.replaceState(history.state, "", hash);
  dispatchEvent(new HashChangeEvent("hashchange"));
}
