/** Formats a node's answer for a terminal. */

import { formatBytes, formatDurationMs } from "../../config/units.js";
import { oneLine } from "./output.js";

/** Fields that are times, in milliseconds since 1970. */
const TIMES: ReadonlySet<string> = new Set(["createdAt", "since", "endsAt", "at", "diedAt", "nextAttemptAt"]);

/** One line a field; a nested field is written `retention.age`. */
export function described(fields: object, prefix = ""): string {
  return Object.entries(fields)
    .map(([name, value]) => {
      if (typeof value === "object" && value !== null && !Array.isArray(value)) {
        return described(value, `${prefix}${name}.`);
      }
      return `${prefix}${name.replace(/Ms$/, "")}: ${valueText(name, value)}\n`;
    })
    .join("");
}

function valueText(name: string, value: unknown): string {
  if (typeof value === "number" && /bytes$/i.test(name)) return formatBytes(value);
  if (typeof value === "number" && name === "ageMs") return formatDurationMs(value);
  if (typeof value === "number" && TIMES.has(name)) return timeText(value);
  return typeof value === "string" ? oneLine(value) : JSON.stringify(value);
}

/** Formats milliseconds since 1970; a value that is not a valid time stays a number. */
export function timeText(ms: number): string {
  const time = new Date(ms);
  return Number.isNaN(time.getTime()) ? String(ms) : time.toISOString();
}
