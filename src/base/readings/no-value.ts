/**
 * The words with which a device or a file says that it has no value. Alarms, imports and time series share this
 * list. Changing it requires a new cluster version and a new `SUMMARY_VERSION`.
 */

const WORDS: readonly string[] = [
  // Home Assistant's two states, and the payload that resets one of its MQTT entities.
  ...["unavailable", "unknown", "none"],
  // openHAB's two states, and their names in its first version.
  ...["null", "undef", "uninitialized", "undefined"],
  // ESPHome and other firmware print a failed reading as C does, or report an error.
  ...["nan", "-nan", "inf", "-inf", "infinity", "-infinity", "err", "error", "nil"],
  // Spreadsheets, R and database dumps.
  ...["n/a", "na", "n.a.", "#n/a", "#nv", "\\n"],
];
/** Matches the words in any case, an empty text, and a placeholder such as `--` or `?`. */
const NO_VALUE = new RegExp(
  `^(?:${WORDS.map((word) => word.replace(/[.\\]/g, "\\$&")).join("|")}|[-–—_.?]*)$`,
  "i",
);

/** Returns whether a text, or a parsed JSON value, says that there is no value. */
export function isNoValue(value: unknown): boolean {
  return value === null || (typeof value === "string" && NO_VALUE.test(value));
}
