/** Refuses a duration that may not mean what its writer thinks, such as `1M`, where other places only warn. */

import { invalid } from "../base/errors.js";
import type { Warn } from "../config/units.js";

/** For a place that has never taken such a duration, so that no program can rely on it. Throws `invalid_request`. */
export function refuseAmbiguous(label: string): Warn {
  return (warning) => {
    throw invalid(`${label} ${warning}`);
  };
}
