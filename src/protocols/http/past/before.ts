/** The parameter `before`, with which history and series end in the past. */
import * as z from "zod";
import { invalid } from "../../../base/errors.js";
import type { Warn } from "../../../config/units.js";
import type { Broker } from "../../../replica/broker.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import { type Past, SINCE_RULE, sinceOf, startOfPast, timeMsOf } from "../../past-rules.js";
import { isLost } from "../consistency.js";

const BEFORE_RULE = `an event id, now, ${SINCE_RULE}`;
/** Tells an event id from a date, whose third part has two digits. */
const EVENT_ID = /^\d+-\d+-[a-z\d]{4}$/;

export const beforeParameter = z
  .string()
  .optional()
  .describe(`Only messages before this, which is not included: ${BEFORE_RULE}.`);

/** Where a range ends. */
export interface End {
  /** As a link to another page repeats it. A duration has become a time, so that the end stays where it is. */
  readonly text: string;
  /** Infinity unless the end is a time. */
  readonly beforeMs: number;
  /** Infinity unless the end is an event id. */
  readonly through: number;
}

/** `null` without the parameter. Throws `invalid_request` or `invalid_cursor`. */
export function endOf(broker: Broker, text: string | undefined, past: Past | null, warn: Warn): End | null {
  if (text === undefined) return null;
  const open: End = { text, beforeMs: Number.POSITIVE_INFINITY, through: Number.POSITIVE_INFINITY };
  if (text === "now") return open;
  if (EVENT_ID.test(text)) {
    const position = broker.positionOf(text);
    // An id that a restore has lost leads to the last message that is older.
    return { ...open, through: isLost(text, position) ? position : Math.max(0, position - 1) };
  }
  const nowMs = broker.dateMs();
  const beforeMs = timeMsOf(sinceOf(text, "?before=", warn, BEFORE_RULE), nowMs);
  if (past !== null && timeMsOf(past.since, nowMs) > beforeMs)
    throw invalid(
      "?before= is earlier than ?since=: a range runs from since to before, as in since=2h&before=1h",
    );
  return { ...open, text: String(beforeMs), beforeMs };
}

/** The last position of the range, which is at most `head`. */
export async function throughOf(
  context: { readonly broker: Broker },
  response: { readonly destroyed: boolean },
  filters: FilterSet,
  end: End | null,
  head: number,
): Promise<number> {
  if (end === null) return head;
  if (!Number.isFinite(end.beforeMs)) return Math.min(end.through, head);
  const fromEnd: Past = { last: Number.POSITIVE_INFINITY, since: { atMs: end.beforeMs } };
  return startOfPast(context, response, filters, fromEnd, head);
}
