/**
 * Turns the warning about an ambiguous duration, such as `1M` (a minute or a month), into an error that
 * rejects the request.
 */

import type { Warn } from "../../common/units.ts";
import { invalid } from "../base/errors.ts";

/**
 * Returns a warning callback for the duration parser that throws `invalid_request`. An ambiguous duration
 * such as `1M` (a minute or a month) is thus rejected. `label` names the request field in the error.
 *
 * Do not start using this for a field that already accepts such values, because existing clients would break.
 */
export function refuseAmbiguous(label: string): Warn {
  return (warning) => {
    throw invalid(`${label} ${warning}`);
  };
}
