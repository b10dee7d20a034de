/** Resolves where a consumer or a shared subscription starts: `earliest`, `latest`, an event id or a time. */
import type { ServerResponse } from "node:http";
import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import { SEEK_LATEST } from "../../../state-machine/command.ts";
import { filterSetOf } from "../../../topics/filter-set.ts";
import { findReplayStart, sinceOf, timeMsOf } from "../../replay-rules.ts";
import type { Warnings } from "../request/warnings.ts";
import { readCursor } from "./cursor.ts";

const START_RULE =
  '"earliest", "latest", the id of a message, or a time such as 1d (ago) or 2030-01-31T18:00:00Z';
const EVENT_ID = /^\d+-\d+-[a-z\d]{4}$/;
/** How far a client's clock may be ahead. A later time is a mistake, which would skip the whole backlog. */
const CLOCK_SKEW_MS = 60_000;

/** The schema of a request field that `startPositionOf` resolves. */
export const startSchema = z.string(`must be ${START_RULE}`);

/** Describes the values of such a field in the reference. */
export const START_FORMS =
  "`earliest`, `latest`, after an event id, or at a time such as `1d` (ago) or `2030-01-31T18:00:00Z`";

/**
 * Returns the position after which a reader of `filters` starts. For `latest` it is `SEEK_LATEST`, which the
 * state machine must clamp to its newest message. A time includes the messages that were stored at that time.
 * Throws `invalid_cursor`, and names the request's `field` in the error.
 */
export async function startPositionOf(
  context: { readonly broker: NodeBroker; readonly warnings: Warnings },
  response: ServerResponse,
  filters: readonly string[],
  field: string,
  given: string,
): Promise<number> {
  if (given === "earliest") return 0;
  if (given === "latest") return SEEK_LATEST;
  const { broker, warnings } = context;
  const { id } = readCursor(given);
  if (EVENT_ID.test(id)) return asCursor(`${field} is ${START_RULE}: `, () => broker.positionOf(id));
  const since = asCursor("", () => sinceOf(given, field, warnings.to(response), START_RULE));
  if (timeMsOf(since, broker.dateMs()) > broker.dateMs() + CLOCK_SKEW_MS)
    throw new JangadaError("invalid_cursor", `${field} is in the future; "latest" skips all stored messages`);
  // The search must finish even if the client disconnects, because the caller still applies its result.
  const window = { last: Number.POSITIVE_INFINITY, since };
  return findReplayStart(context, { destroyed: false }, filterSetOf(filters), window);
}

/** Calls `parse`, and reports its failure as `invalid_cursor` with `prefix` before the message. */
function asCursor<Value>(prefix: string, parse: () => Value): Value {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    throw new JangadaError("invalid_cursor", prefix + error.message);
  }
}
