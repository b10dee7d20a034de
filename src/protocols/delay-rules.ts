/** The rules for a delay and its key, which are the same on every edge. */
import { DAY_MS, parseDurationMs } from "../config/units.js";
import { limits } from "../limits/limits.js";
import { isPrintable, utf8Bytes } from "../topic-names/topic-name.js";

/** Each rule completes a sentence that ends in "is". */
export const DELAY_RULE = `a number of seconds or a time with a unit, such as 600, 10m or 1h30m, up to ${limits.delayDaysMax} days`;
export const KEY_RULE = `1 to ${limits.delayKeyBytesMax} bytes without control characters`;

/** `undefined` for a text that breaks `DELAY_RULE`. */
export function delayMsOf(text: string): number | undefined {
  const delayMs = parseDurationMs(text, 1_000);
  return delayMs !== undefined && delayMs <= limits.delayDaysMax * DAY_MS ? delayMs : undefined;
}

export function isDelayKey(key: string): boolean {
  return key !== "" && key.isWellFormed() && isPrintable(key) && utf8Bytes(key) <= limits.delayKeyBytesMax;
}
