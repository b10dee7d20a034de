/** What the protocol servers do about a doubtful duration where they do not warn. */

import { invalid } from "../base/errors.js";
import type { Warn } from "../config/units.js";

/** For a place that has never taken such a duration, so that no program can rely on it. Throws `invalid_request`. */
export function refuseDoubt(label: string): Warn {
  return (doubt) => {
    throw invalid(`${label} ${doubt}`);
  };
}
