/** Waits for assertions to pass. `vi.waitFor` alone times out after a second, and that default cannot be configured. */
import { vi } from "vitest";
import { PATIENCE_MS } from "./until.ts";

/** Retries `check` until it does not throw, and returns its result. Pass a longer interval for an expensive check. */
export function eventually<Result>(check: () => Result | Promise<Result>, intervalMs = 10): Promise<Result> {
  return vi.waitFor(check, { timeout: PATIENCE_MS, interval: intervalMs });
}
