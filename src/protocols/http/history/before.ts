/** Parses the `before` query parameter, which sets the end of a history or time series range. */
import * as z from "zod";
import type { Warn } from "../../../../common/units.ts";
import { invalid } from "../../../base/errors.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { findReplayStart, type ReplayWindow, SINCE_RULE, sinceOf, timeMsOf } from "../../replay-rules.ts";
import { isLost } from "../consistency.ts";

const BEFORE_RULE = `an event id, now, ${SINCE_RULE}`;
/** Matches an event id but not a date such as 2025-01-31, whose third part has only two digits. */
const EVENT_ID = /^\d+-\d+-[a-z\d]{4}$/;

/** Removes the suffixes and the signature that a stream adds to an event id. Other text is unchanged. */
export function plainCursor(broker: NodeBroker, text: string | undefined): string | undefined {
  const id = text?.split(/[.~]/, 1)[0] ?? "";
  // The first id of an app's stream can precede all messages.
  if (id === "earliest" && id !== text) return broker.eventId(0);
  return EVENT_ID.test(id) ? id : text;
}

export const beforeParameter = z
  .string()
  .optional()
  .describe(`The exclusive end of the range: ${BEFORE_RULE}.`);

/** The end of a history range, given as a time or as an event id. */
export interface RangeEnd {
  /**
   * The `before` value to use in links to other pages. A relative duration is converted to an absolute time,
   * so that the end does not move between pages.
   */
  readonly text: string;
  /** The exclusive end time in milliseconds since 1970, or `Infinity` if the end was not given as a time. */
  readonly beforeMs: number;
  /**
   * The position of the last message that a history request may return, if its `?before=` is an event id.
   * Otherwise it is `Infinity`.
   */
  readonly through: number;
}

/**
 * Parses the `before` parameter, and returns `null` if it is absent. Throws `invalid_request` or
 * `invalid_cursor`.
 */
export function parseRangeEnd(
  broker: NodeBroker,
  text: string | undefined,
  history: ReplayWindow | null,
  warn: Warn,
): RangeEnd | null {
  if (text === undefined) return null;
  const open: RangeEnd = { text, beforeMs: Number.POSITIVE_INFINITY, through: Number.POSITIVE_INFINITY };
  if (text === "now") return open;
  if (EVENT_ID.test(text)) {
    const position = broker.positionOf(text);
    // The range must end just before the message that `?before=` names, so subtract one from its position. Do
    // not subtract if that message was lost in a restore from backup. `positionOf` has then returned the
    // position of an earlier message, which belongs in the range.
    return { ...open, through: isLost(text, position) ? position : Math.max(0, position - 1) };
  }
  const nowMs = broker.dateMs();
  const beforeMs = timeMsOf(sinceOf(text, "?before=", warn, BEFORE_RULE), nowMs);
  if (history !== null && timeMsOf(history.since, nowMs) > beforeMs)
    throw invalid(
      "?before= is earlier than ?since=: a range runs from since to before, as in since=2h&before=1h",
    );
  return { ...open, text: String(beforeMs), beforeMs };
}

/**
 * Converts a history request's `?before=` limit, a time or an event id, into the last message position to
 * read. The result is at most `head`, the newest position when the request began.
 */
export async function resolveRangeEnd(
  context: { readonly broker: NodeBroker },
  response: { readonly destroyed: boolean },
  filters: FilterSet,
  end: RangeEnd | null,
  head: number,
): Promise<number> {
  if (end === null) return head;
  if (!Number.isFinite(end.beforeMs)) return Math.min(end.through, head);
  const fromEnd: ReplayWindow = { last: Number.POSITIVE_INFINITY, since: { atMs: end.beforeMs } };
  return findReplayStart(context, response, filters, fromEnd, head);
}
