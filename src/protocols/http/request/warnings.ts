/**
 * Warns about request values that were accepted but are probably mistakes, in a response header and in the
 * log.
 */
import type { ServerResponse } from "node:http";
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import type { Warn } from "../../../../common/units.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import type { WholeResponse } from "./request-head.ts";

export const WARNING_HEADER = "Jangada-Warning";

/** The maximum number of warnings in `Jangada-Warning`. Proxies limit the size of response headers. */
const WARNINGS_MAX = 3;
const LENGTH_MAX = 400;

/** Makes a warning safe for a header. It may quote a request, and the publish fast path validates no header. */
function sanitized(text: string): string {
  return text.slice(0, LENGTH_MAX).replace(/[^ -~]/g, "?");
}

/**
 * Adds warnings about the data in a response to its `Jangada-Warning` header, for a format such as CSV that
 * has no place for them. They are not logged, because the request is not at fault.
 */
export function addDataWarnings(response: ServerResponse, warnings: readonly string[]): void {
  if (warnings.length === 0) return;
  const more = warnings.length > WARNINGS_MAX ? `the JSON response has all ${warnings.length} warnings` : "";
  const texts = [response.getHeader(WARNING_HEADER), ...warnings.slice(0, WARNINGS_MAX).map(sanitized), more];
  response.setHeader(WARNING_HEADER, texts.filter(Boolean).join(". "));
}

export class Warnings {
  readonly #log: RateLimitedLog;

  constructor(logger: Logger, clock: Clock) {
    this.#log = new RateLimitedLog(logger, clock);
  }

  /**
   * Returns a function that logs a warning about a request and adds it to the `Jangada-Warning` header of
   * `response`. Call that function only before the headers are sent.
   */
  to(response: Pick<WholeResponse, "req" | "setHeader">): Warn {
    const said = new Set<string>();
    return (text) => {
      const warning = sanitized(text);
      if (said.size === WARNINGS_MAX || said.has(warning)) return;
      response.setHeader(WARNING_HEADER, [...said.add(warning)].join(". "));
      const facts = { warning, from: response.req.socket.remoteAddress };
      // Rate-limit the log line by the warning's text without its numbers. A client could otherwise flood the
      // log by sending a different number in each request.
      this.#log.warn(
        warning.replace(/[\d.]+/g, ""),
        facts,
        "a request has a value that is probably a mistake",
      );
    };
  }
}
