/** Builds the hints and warnings that explain the result of a time series. The functions are pure. */

import { formatSpan } from "../../../common/format.ts";
import { formatExactBytes } from "../../../common/units.ts";
import { textAt } from "../../base/fields/scanner.ts";
import { type FieldPath, PATH_LENGTH_MAX } from "../../base/fields/syntax.ts";
import { ANALYSED_CHARACTERS_MAX, JSON_TOKEN, numericFieldsOf, WHOLE } from "../../base/readings/fields.ts";
import { isNoValue } from "../../base/readings/no-value.ts";
import type { CounterEvent, CounterEvents, CounterFindings } from "./counter.ts";
import type { CounterOptions, Meter } from "./counter-rules.ts";
import type { Silence } from "./held-values.ts";
import type { LocalTime } from "./local-time.ts";

const HINTED_FIELDS_MAX = 10;
const SHOWN_LENGTH_MAX = 40;
/** The fraction of a total above which a counter's small falls get a warning. Less than that is jitter. */
const NOTICEABLE_RATIO = 0.001;

export function quoteTruncated(text: string): string {
  return JSON.stringify(text.length > SHOWN_LENGTH_MAX ? `${text.slice(0, SHOWN_LENGTH_MAX)}...` : text);
}

/** Describes a counter's reset, glitch or jump. */
export function counterEventText({ time, from, to, increase }: CounterEvent, local: LocalTime): string {
  return `from ${from} to ${to} at ${local.text(time)}, counted as ${increase}`;
}

/** Returns the warnings about a counter. A plain reset has none, because many counters reset every day. */
export function counterWarnings(
  { lists, doubts, fallen }: CounterFindings,
  total: number,
  { meter, maxIncrease }: CounterOptions,
  local: LocalTime,
): string[] {
  const latestOf = ({ count, latest }: CounterEvents): string | undefined => {
    const event = latest.at(-1);
    return event && `(${count}), most recently ${counterEventText(event, local)}`;
  };
  const isNoticeable = meter !== "net" && fallen > NOTICEABLE_RATIO * Math.abs(total);
  const falls =
    latestOf(doubts.fall) ?? (isNoticeable ? `by ${fallen} in all, which is subtracted` : undefined);
  const leaps = latestOf(doubts.size);
  const glitch = lists.glitches.latest.at(-1);
  return [
    falls && fallWarning(falls, meter),
    leaps &&
      (maxIncrease === undefined
        ? `the total may be wrong, because the counter jumps ${leaps}: look for a gap, a false reading, or another meter or unit; set maxIncrease to leave out such changes`
        : `changes of more than maxIncrease=${maxIncrease} are not counted ${leaps}`),
    glitch &&
      `values that jump and come back are not counted (${lists.glitches.count}), most recently ${glitch.to} after ${glitch.from} at ${local.text(glitch.time)}: if they are from another meter, select one with a condition`,
  ].filter((warning) => warning !== undefined);
}

function fallWarning(falls: string, meter: Meter | undefined): string {
  const doubt = `the total may be wrong, because the counter falls ${falls}`;
  if (meter === "rising") return `with meter=rising, nothing is counted where the counter falls ${falls}`;
  if (meter === "resetting") return `${doubt}: if it has lost counts or dipped, use meter=rising instead`;
  return `${doubt}: set meter=rising if it only rises, meter=resetting if it restarts from zero, or meter=net if it runs both ways; for amounts per interval, ask for the sum instead`;
}

export function silenceWarning({ fromMs, ms, value }: Silence, local: LocalTime): string {
  return `the value ${value} of ${local.text(fromMs)} is held for ${formatSpan(ms)} without a reading: if the device was not working, set hold to limit how long a value counts`;
}

/**
 * Returns the quoted text of a field that could not be parsed as a number. Returns `null` if the field is
 * absent or has a placeholder such as "NaN" or "unknown".
 */
export function unreadText(payload: Uint8Array, path: FieldPath): string | null {
  const text = textAt(payload, path);
  return text === null || isNoValue(text) ? null : quoteTruncated(text);
}

/**
 * Suggests how to fix a time series query that skipped every message, based on the newest payload in its
 * range.
 */
export function hintOf(payload: Uint8Array, path: FieldPath): string {
  if (payload.length > ANALYSED_CHARACTERS_MAX)
    return `the newest payload is larger than the ${formatExactBytes(ANALYSED_CHARACTERS_MAX)} that a series reads`;
  const fields = numericFieldsOf(jsonOf(payload));
  if (fields.has(WHOLE)) return "the newest payload is a plain number: leave the field out";
  const paths = [...fields.keys()].filter(({ length }) => length <= PATH_LENGTH_MAX);
  const text = unreadText(payload, path);
  const found = text === null ? "" : `; it has ${text}`;
  if (paths.length === 0) return `the newest payload is neither a number nor JSON with a number${found}`;
  const more = paths.length > HINTED_FIELDS_MAX ? " and more" : "";
  return `the newest payload has numbers in the fields ${paths.slice(0, HINTED_FIELDS_MAX).join(", ")}${more}${found && `${found} in this one`}`;
}

/**
 * Returns a payload as JSON text, correcting two common faults. Devices programmed in C often send a trailing
 * NUL. Python and many firmwares write a failed reading as NaN, which is not valid JSON.
 */
export function jsonOf(payload: Uint8Array): string {
  const text = new TextDecoder().decode(payload).replace(/\0$/, "").trim();
  if (!/nan|inf/i.test(text)) return text;
  return text.replace(JSON_TOKEN, (token) => (/^-?(?:nan|inf|infinity)$/i.test(token) ? "null" : token));
}
