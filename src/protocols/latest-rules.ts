/** Parses the interval of latest-value delivery, which follows the same rules in every protocol. */

import { readDuration } from "../../common/units.ts";
import { invalid } from "../base/errors.ts";
import { refuseAmbiguous } from "./duration-rules.ts";

const INTERVAL_MS_MIN = 10;
const INTERVAL_MS_MAX = 3_600_000;

/**
 * Parses an interval such as `250ms` or `1s` into milliseconds. Throws `invalid_request` with a message that
 * begins with `label`, such as `?latest=`. A bare number is rejected, because it could mean seconds,
 * milliseconds, "true" or a number of messages.
 */
export function latestMsOf(text: string, label: string): number {
  const ms = readDuration(text, { mostMs: INTERVAL_MS_MAX }, refuseAmbiguous(label));
  if (ms !== undefined && ms >= INTERVAL_MS_MIN) return ms;
  throw invalid(`${label} is an interval from 10ms to 1h with its unit, such as 250ms or 1s`);
}
