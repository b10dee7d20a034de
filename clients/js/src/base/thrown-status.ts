/** Interprets what an application's function throws when it fetches a token, a ticket or a URL. */
import { JangadaError } from "./errors.ts";

/** Client errors that a retry can fix. A proxy may respond with 404 during a deploy. */
const TEMPORARY_STATUSES: ReadonlySet<number> = new Set([404, 408, 429]);

/** Returns the error status of a thrown `Response`, or of an HTTP library's error. */
export function errorStatusOf(thrown: unknown): number | undefined {
  const { status, response }: { readonly status?: unknown; readonly response?: unknown } = Object(thrown);
  const found: unknown = status ?? Object(response).status;
  return typeof found === "number" && found >= 400 && found < 600 ? found : undefined;
}

/** Returns whether a thrown value has a status that a retry cannot fix, such as 401 after a logout. */
export function isPermanent(thrown: unknown): boolean {
  const status = errorStatusOf(thrown);
  return status !== undefined && status < 500 && !TEMPORARY_STATUSES.has(status);
}

/** Describes a thrown value. `String` alone would give "[object Response]". */
export function describeThrown(thrown: unknown): string {
  const status = errorStatusOf(thrown);
  if (thrown instanceof Error || Object(thrown) !== thrown) return String(thrown);
  if (status !== undefined) return `the server responded with ${status}`;
  const { message }: { readonly message?: unknown } = Object(thrown);
  return typeof message === "string" ? message : "the function threw an object, which is this error's cause";
}

/** Wraps a thrown value in an error that is retried unless its status is permanent. */
export function thrownFailure(summary: string, cause: unknown): JangadaError {
  const status = isPermanent(cause) ? errorStatusOf(cause) : undefined;
  const code = status === undefined ? "unreachable" : (`http_${status}` as const);
  return new JangadaError(code, `${summary}: ${describeThrown(cause)}`, { status, cause });
}
