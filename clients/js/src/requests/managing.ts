/** Helpers for the management API: JSON bodies, pagination, and retries after a lost response. */

import { JangadaError } from "../base/errors.ts";
import { checkOptions, type OperationKind, type OptionChecks, refuse } from "../base/options.ts";
import { type Shape, shaped } from "../base/shape.ts";
import type { FailoverOptions } from "./ask.ts";
import type { Request } from "./exchange.ts";

export interface Cancellable {
  readonly signal?: AbortSignal | undefined;
}

/**
 * Sends a request and returns the parsed JSON response. Uses the client's credentials unless the request has
 * its own.
 */
export type Send = (request: Request & FailoverOptions) => Promise<unknown>;

export const CANCELLABLE: OptionChecks<Cancellable> = { signal: "an AbortSignal" };

/**
 * Validates `options` for a client method that accepts only `signal`, and returns that signal. Throws
 * `invalid_request` if they are invalid. `call` is the method's name, for the error message.
 */
export function signalOf(
  call: string,
  options: Cancellable,
  effect?: OperationKind,
): AbortSignal | undefined {
  checkOptions(call, options, CANCELLABLE, effect);
  return options.signal;
}

/**
 * Matches the names of the settings that may be `Infinity`. JSON turns `Infinity` into `null`, which for
 * these settings means "unlimited". For any other setting, `null` would restore the default instead.
 */
const MAY_BE_INFINITE = /^(?:last|maxRate|bytes)$/;

/**
 * Returns the headers and body of a JSON request.
 *
 * Throws `invalid_request` if `value` contains `NaN` or an infinite number. JSON would encode it as `null`,
 * which tells the node to reset that setting. `Infinity` is allowed for the settings in `MAY_BE_INFINITE`,
 * where `null` means "unlimited".
 */
export function json(value: object | boolean): Pick<Request, "headers" | "body"> {
  const body = JSON.stringify(value, (name, field: unknown) => {
    if (typeof field !== "number" || Number.isFinite(field)) return field;
    return field > 0 && MAY_BE_INFINITE.test(name)
      ? null
      : refuse(`${name} is ${field}: give a finite number`);
  });
  return { headers: { "content-type": "application/json" }, body };
}

/**
 * Returns the array in one field of a response, validating each element against `shape`. Throws `bad_answer`.
 */
export function rowsIn<Row extends object>(
  response: unknown,
  field: string,
  shape: Partial<Shape<Row>>,
): Row[] {
  const rows = shaped<Record<string, unknown>>(response, {})[field];
  if (!Array.isArray(rows)) throw new JangadaError("bad_answer", `the field ${field} is not a list`);
  return rows.map((row) => shaped<Row>(row, shape));
}

/** The largest page that a node serves. A list that is usually read to its end needs fewer requests with it. */
export const PAGE_ROWS = 1_000;

/**
 * Yields the rows of all pages of a paginated route. `cursorName` is the query parameter in which the
 * previous page's `next` value is sent.
 */
export async function* paged<Row extends object>(
  send: Send,
  request: Omit<Request, "method">,
  field: string,
  shape: Partial<Shape<Row>>,
  cursorName = "cursor",
): AsyncGenerator<Row, void, void> {
  let cursor: string | undefined;
  do {
    const page = await send({ ...request, method: "GET", query: { ...request.query, [cursorName]: cursor } });
    yield* rowsIn(page, field, shape);
    cursor = shaped<{ next: string | null }>(page, { next: "any" }).next ?? undefined;
  } while (cursor !== undefined);
}

/**
 * Returns whether `failure` has the error `code` and may only be a side effect of retrying. For example, if a
 * delete succeeds but its response is lost, the retry fails with "not found".
 */
export function mayFollowOwnAttempt(failure: unknown, code: string): boolean {
  return failure instanceof JangadaError && failure.code === code && failure.mayBeDone;
}

/**
 * Awaits a delete request. Ignores the not-found error `code` if an earlier attempt, whose response was lost,
 * may already have deleted the item.
 */
export async function awaitRemoval(removal: Promise<unknown>, code: string): Promise<void> {
  try {
    await removal;
  } catch (failure) {
    if (!mayFollowOwnAttempt(failure, code)) throw failure;
  }
}
