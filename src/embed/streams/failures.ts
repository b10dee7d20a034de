/** Tells the failures of an app's client apart. */
import type { JangadaError } from "jangada";

/** How long a request waits for a broker that is away, before its reader is told to ask again. */
export const PATIENCE_MS = 5_000;

/** Not by `instanceof`: a bundler may give each route its own copy of the client's code. */
export function isJangadaError(failure: unknown, code?: string): failure is JangadaError {
  const found = failure as Partial<JangadaError> | undefined;
  return found?.name === "JangadaError" && (code === undefined || found.code === code);
}

export function isPassing(failure: unknown): failure is Error {
  if (!isJangadaError(failure)) return (failure as Error | undefined)?.name === "TimeoutError";
  const { code, status = 0 } = failure;
  return (
    ["unreachable", "no_answer", "client_closed"].includes(code) || [429, 502, 503, 504].includes(status)
  );
}
