/** Formats a node's JSON response for display in a terminal. */

import { formatDurationMs, formatExactBytes } from "../../../common/units.ts";
import { oneLine } from "./output.ts";

/** The names of the fields that contain timestamps, in milliseconds since the Unix epoch. */
const TIMES: ReadonlySet<string> = new Set(["createdAt", "since", "endsAt", "at", "diedAt", "nextAttemptAt"]);

/**
 * Formats an object as one `name: value` line per field. Nested fields get dotted names, such as
 * `retention.age`.
 */
export function formatFields(fields: object, prefix = ""): string {
  return Object.entries(fields)
    .map(([name, value]) => {
      if (typeof value === "object" && value !== null && !Array.isArray(value)) {
        return formatFields(value, `${prefix}${name}.`);
      }
      return `${prefix}${name.replace(/Ms$/, "")}: ${valueText(name, value)}\n`;
    })
    .join("");
}

function valueText(name: string, value: unknown): string {
  if (typeof value === "number" && /bytes$/i.test(name)) return formatExactBytes(value);
  if (typeof value === "number" && name === "ageMs") return formatDurationMs(value);
  if (typeof value === "number" && TIMES.has(name)) return timeText(value);
  return typeof value === "string" ? oneLine(value) : JSON.stringify(value);
}

/** Formats a Unix timestamp in milliseconds as ISO 8601, or as a plain number if it is not a valid date. */
export function timeText(ms: number): string {
  const time = new Date(ms);
  return Number.isNaN(time.getTime()) ? String(ms) : time.toISOString();
}
