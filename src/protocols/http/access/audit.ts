/**
 * Writes the audit log: the user, remote address, method and path of a request. The query and body are
 * omitted so that no secret is logged, but a route can add descriptions of its changes.
 */

import querystring from "node:querystring";
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import type { Identity } from "../../../base/access/model.ts";
import type { ErrorCode } from "../../../base/errors.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import { withoutReplySecret } from "../../../base/topic-names/topic-name.ts";
import { OS_USER_HEADER } from "../../../services/security/local-secret.ts";
import type { RequestHead } from "../request/request-head.ts";
import { pathOf } from "../request/topic-path.ts";

/**
 * The maximum number of changes in one audit line. A large import is split over several lines, because log
 * collectors cut long ones (Docker at 16 KiB).
 */
const CHANGES_PER_LINE = 100;
const FORWARDED_LENGTH_MAX = 256;
const OS_USER_LENGTH_MAX = 256;

export type AuditActor = Pick<Identity, "user" | "issuer"> & {
  readonly by: Identity["by"] | "cluster-secret";
};

function factsOf(
  { headers, method, socket, url = "" }: RequestHead,
  { user, by, issuer }: AuditActor,
): object {
  return {
    act: `${method} ${withoutReplySecret(pathOf(url))}`,
    user,
    by,
    issuer: issuer || undefined,
    from: socket.remoteAddress,
    // Log `X-Forwarded-For` as a separate field. It must not replace the socket's address, because any client
    // can forge the header.
    forwardedFor: headers["x-forwarded-for"]?.slice(-FORWARDED_LENGTH_MAX),
  };
}

/**
 * Returns the operating system account that the CLI reports, which the node cannot verify. It is also
 * logged by a node without users, which ignores the local admin secret, to show who added the first user.
 */
function osUserOf({ headers }: RequestHead, { by }: AuditActor): string | undefined {
  const name = headers[OS_USER_HEADER];
  if (typeof name !== "string" || (by !== "local" && by !== "open")) return undefined;
  return querystring.unescape(name).slice(0, OS_USER_LENGTH_MAX);
}

export class Audit {
  readonly #logger: Logger;
  readonly #refusals: RateLimitedLog;
  readonly #notes = new WeakMap<RequestHead, readonly string[]>();

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger.audit ?? logger;
    this.#refusals = new RateLimitedLog(this.#logger, clock);
  }

  /**
   * Adds descriptions of the requested changes to a request's audit line, for routes whose method and path do
   * not show them.
   */
  note(request: RequestHead, changes: readonly string[]): void {
    this.#notes.set(request, changes);
  }

  /**
   * Returns a function that writes the request's audit line once the outcome is known. The remote address is
   * read now, because the client may have disconnected by then.
   */
  begin(request: RequestHead, actor: AuditActor): (outcome: "done" | ErrorCode) => void {
    const facts = { ...factsOf(request, actor), osUser: osUserOf(request, actor) };
    return (outcome) => {
      const all = this.#notes.get(request) ?? [];
      for (let at = 0; at === 0 || at < all.length; at += CHANGES_PER_LINE)
        this.#logger.info({ ...facts, outcome, changes: all.slice(at, at + CHANGES_PER_LINE) }, "audit");
    };
  }

  /** Writes an audit line for a rejected request, at most once a minute per address, user and error code. */
  refused(request: RequestHead, actor: AuditActor, outcome: ErrorCode): void {
    const kind = `${request.socket.remoteAddress} ${outcome} ${actor.user}`;
    this.#refusals.warn(kind, { ...factsOf(request, actor), outcome }, "audit");
  }
}
