/** Rejects ambiguous durations, such as `1M`, for which other inputs only produce a warning. */

import { invalid } from "../base/errors.js";
import type { Warn } from "../config/units.js";

/**
 * Returns a `Warn` callback that throws `invalid_request` for an ambiguous duration. Use it only for inputs
 * that have never accepted ambiguous durations, so that no existing client breaks.
 */
export function refuseAmbiguous(label: string): Warn {
  return (warning) => {
    throw invalid(`${label} ${warning}`);
  };
}
