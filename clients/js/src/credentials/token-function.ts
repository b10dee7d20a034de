/** Calls the application's token function, which may be slow or fail because it uses the network. */
import { JangadaError } from "../base/errors.ts";
import { thrownFailure } from "../base/thrown-status.ts";

const TOKEN_MS_MAX = 12_000;

/**
 * Resolves with the result of `call`. Its errors and its timeout become retryable `unreachable` errors, unless
 * they have a permanent status such as 401.
 */
export function fetchToken(
  call: () => string | Promise<string>,
  signal: AbortSignal | undefined,
  isTicket = false,
): Promise<string> {
  return new Promise((resolve, reject) => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const stopWaiting = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    };
    const fail = (cause: unknown): void => {
      stopWaiting();
      // A ticket function usually calls a node. Its error is kept, because it may be one that a retry cannot
      // fix, such as a missing permission.
      if (isTicket && cause instanceof JangadaError) reject(cause);
      else reject(thrownFailure(`there is no ${isTicket ? "ticket" : "token"}`, cause));
    };
    const abort = (): void => fail("the request was aborted");
    try {
      // The function is called at once, because the application's user may change before the next microtask.
      const result = call();
      if (typeof result === "string") return resolve(result);
      timer = setTimeout(fail, TOKEN_MS_MAX, "the function timed out");
      signal?.addEventListener("abort", abort);
      if (signal?.aborted === true) abort();
      Promise.resolve(result).then(resolve, fail).finally(stopWaiting);
    } catch (cause) {
      fail(cause);
    }
  });
}
