/**
 * Audit lines: the user, the address and the act. Query and body are left out, except for a route's notes, so no secret
 * is logged.
 */

import { RateLimitedLog } from "../../../../common/rate-limited-log.js";
import type { Login } from "../../../base/access/model.js";
import type { ErrorCode } from "../../../base/errors.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Logger } from "../../../base/runtime/logger.js";
import { withoutReplySecret } from "../../../base/topic-names/topic-name.js";
import type { RequestHead } from "../request/request-head.js";
import { pathOf } from "../request/topic-path.js";

/** Collectors cut long lines (Docker at 16 KiB), so a large import takes several. */
const CHANGES_PER_LINE = 100;
const FORWARDED_LENGTH_MAX = 256;

export type Actor = Pick<Login, "user" | "issuer"> & { readonly by: Login["by"] | "cluster-secret" };

function factsOf({ headers, method, socket, url = "" }: RequestHead, { user, by, issuer }: Actor): object {
  return {
    act: `${method} ${withoutReplySecret(pathOf(url))}`,
    user,
    by,
    issuer: issuer || undefined,
    from: socket.remoteAddress,
    // Any client can send this header, so it never replaces `from`.
    forwardedFor: headers["x-forwarded-for"]?.slice(-FORWARDED_LENGTH_MAX),
  };
}

export class Audit {
  readonly #logger: Logger;
  readonly #refusals: RateLimitedLog;
  readonly #notes = new WeakMap<RequestHead, readonly string[]>();

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger.audit ?? logger;
    this.#refusals = new RateLimitedLog(this.#logger, clock);
  }

  /** The changes that a request asks for, where its method and path do not tell. */
  note(request: RequestHead, changes: readonly string[]): void {
    this.#notes.set(request, changes);
  }

  /** Gives the function that writes the line of an act. The address is taken now: the client may be gone by then. */
  begin(request: RequestHead, actor: Actor): (outcome: "done" | ErrorCode) => void {
    const facts = factsOf(request, actor);
    return (outcome) => {
      const all = this.#notes.get(request) ?? [];
      for (let at = 0; at === 0 || at < all.length; at += CHANGES_PER_LINE)
        this.#logger.info({ ...facts, outcome, changes: all.slice(at, at + CHANGES_PER_LINE) }, "audit");
    };
  }

  /** One line a minute for each address, user and code. */
  refused(request: RequestHead, actor: Actor, outcome: ErrorCode): void {
    const kind = `${request.socket.remoteAddress} ${outcome} ${actor.user}`;
    this.#refusals.warn(kind, { ...factsOf(request, actor), outcome }, "audit");
  }
}
