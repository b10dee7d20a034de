/** Classifies the errors thrown by an app's Jangada client. */
import type { JangadaError } from "jangada";

/**
 * How long an app waits for the broker when a browser opens an SSE stream. After that, the app ends the
 * response, and the browser tries again.
 */
export const BROKER_TIMEOUT_MS = 5_000;

/**
 * Returns whether `failure` is a `JangadaError`, optionally with the given code. It avoids `instanceof`,
 * because a bundler may give each route its own copy of the class.
 */
export function isJangadaError(failure: unknown, code?: string): failure is JangadaError {
  const found = failure as Partial<JangadaError> | undefined;
  return found?.name === "JangadaError" && (code === undefined || found.code === code);
}

export function isTransientFailure(failure: unknown): failure is Error {
  if (!isJangadaError(failure)) return (failure as Error | undefined)?.name === "TimeoutError";
  const { code, status = 0 } = failure;
  return (
    ["unreachable", "no_answer", "client_closed"].includes(code) || [429, 502, 503, 504].includes(status)
  );
}
