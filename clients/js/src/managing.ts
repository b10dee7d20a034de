/** What the calls that manage a cluster have in common: JSON bodies, pages, and repeats after a lost answer. */
import type { Attempts } from "./ask.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { checkOptions, type Declared, type Effect, refuse } from "./options.js";
import { type Shape, shaped } from "./shape.js";

export interface Cancellable {
  readonly signal?: AbortSignal | undefined;
}

/** Sends a request, with the client's login unless it has its own, and gives the JSON of the answer. */
export type Send = (request: Request & Attempts) => Promise<unknown>;

export const CANCELLABLE: Declared<Cancellable> = { signal: "an AbortSignal" };

/** For a call that changes something and has no other option. Throws like `checkOptions`. */
export function signalOf(call: string, options: Cancellable, effect?: Effect): AbortSignal | undefined {
  checkOptions(call, options, CANCELLABLE, effect);
  return options.signal;
}

/** For these `null` means no limit, as Infinity does. For the others it means the default. */
const MAY_BE_INFINITE = /^(?:last|maxRate|bytes)$/;

/** Throws `invalid_request` for a number that JSON would turn into `null`, which removes a setting. */
export function json(value: object): Pick<Request, "headers" | "body"> {
  const body = JSON.stringify(value, (name, field: unknown) => {
    if (typeof field !== "number" || Number.isFinite(field)) return field;
    return field > 0 && MAY_BE_INFINITE.test(name)
      ? null
      : refuse(`${name} is ${field}: give a finite number`);
  });
  return { headers: { "content-type": "application/json" }, body };
}

/** The list in one field of an answer. Throws `bad_answer`. */
export function rowsIn<Row extends object>(
  answer: unknown,
  field: string,
  shape: Partial<Shape<Row>>,
): Row[] {
  const rows = shaped<Record<string, unknown>>(answer, {})[field];
  if (!Array.isArray(rows)) throw new JangadaError("bad_answer", `the ${field} are no list`);
  return rows.map((row) => shaped<Row>(row, shape));
}

/** The rows of all pages. `cursorName` is the parameter that takes a page's `next`. */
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

/** Whether an earlier attempt of the same request may have caused this refusal. */
export function mayFollowOwnAttempt(failure: unknown, code: string): boolean {
  return failure instanceof JangadaError && failure.code === code && failure.mayBeDone;
}

/** Awaits a removal, whose repeat after a lost answer finds nothing and is refused with `code`. */
export async function removed(removal: Promise<unknown>, code: string): Promise<void> {
  try {
    await removal;
  } catch (failure) {
    if (!mayFollowOwnAttempt(failure, code)) throw failure;
  }
}
