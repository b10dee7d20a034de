/** Waiting for assertions to hold. `vi.waitFor` alone gives up after a second, and has no setting for its default. */
import { vi } from "vitest";
import { PATIENCE_MS } from "./until.js";

/** Resolves with the first result of `check` that is no error. A check that costs much needs a longer interval. */
export function eventually<Result>(check: () => Result | Promise<Result>, intervalMs = 10): Promise<Result> {
  return vi.waitFor(check, { timeout: PATIENCE_MS, interval: intervalMs });
}
