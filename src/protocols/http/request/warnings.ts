/** Tells the sender of a request, and the log, about a value that was taken as written but is probably a mistake. */
import { RateLimitedLog } from "../../../../common/rate-limited-log.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Logger } from "../../../base/runtime/logger.js";
import type { Warn } from "../../../config/units.js";
import type { WholeResponse } from "./request-head.js";

export const WARNING_HEADER = "Jangada-Warning";

/** These bound the header, for which proxies have little room. */
const WARNINGS_MAX = 3;
const LENGTH_MAX = 400;

export class Warnings {
  readonly #log: RateLimitedLog;

  constructor(logger: Logger, clock: Clock) {
    this.#log = new RateLimitedLog(logger, clock);
  }

  /** Takes all warnings of one request, before its answer begins. */
  to(response: Pick<WholeResponse, "req" | "setHeader">): Warn {
    const said = new Set<string>();
    return (text) => {
      // A warning may quote the request, and the shortcut does not check the values of headers.
      const warning = text.slice(0, LENGTH_MAX).replace(/[^ -~]/g, "?");
      if (said.size === WARNINGS_MAX || said.has(warning)) return;
      response.setHeader(WARNING_HEADER, [...said.add(warning)].join(". "));
      const facts = { warning, from: response.req.socket.remoteAddress };
      // Without its numbers, since any client can invent them.
      this.#log.warn(
        warning.replace(/[\d.]+/g, ""),
        facts,
        "a request has a value that is probably a mistake",
      );
    };
  }
}
