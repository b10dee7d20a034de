/**
 * Warns about request values that were accepted but are probably mistakes, in a response header and in the
 * log.
 */
import { RateLimitedLog } from "../../../../common/rate-limited-log.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Logger } from "../../../base/runtime/logger.js";
import type { Warn } from "../../../config/units.js";
import type { WholeResponse } from "./request-head.js";

export const WARNING_HEADER = "Jangada-Warning";

/** The maximum number of warnings in `Jangada-Warning`. Proxies limit the size of response headers. */
const WARNINGS_MAX = 3;
const LENGTH_MAX = 400;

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
      // Sanitize the warning, because it may quote the request, and the publish fast path does not validate
      // header values.
      const warning = text.slice(0, LENGTH_MAX).replace(/[^ -~]/g, "?");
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
