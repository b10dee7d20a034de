/**
 * Tickets are credentials that can open one SSE stream and nothing else. They are signed like cookies, so no
 * node stores them and every node can verify them.
 */
import { expand, overlap } from "../../base/access/filters.js";
import { type Login, NO_LIMITS, NO_LOGIN, type Right } from "../../base/access/model.js";
import type { AccessRules } from "../../base/access/rules.js";
import { JangadaError } from "../../base/errors.js";
import { loginLimits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import { signed, verified } from "./cookies.js";
import { digestsOf, GroupDigests } from "./group-digests.js";

/**
 * The prefix that identifies a ticket, so that errors can explain its misuse and log scanners can detect it.
 */
export const TICKET_PREFIX = "jgt1_";

/** The stream parameters that are fixed by a ticket. */
export interface TicketScope {
  readonly topics: readonly string[];
  readonly presence?: string | undefined;
  readonly info?: string | undefined;
  readonly grace?: string | undefined;
}

export interface Ticket {
  /** The identity that the ticket carries, which expires when the ticket does. */
  readonly login: Login;
  readonly scope: TicketScope;
}

export class Tickets {
  readonly #rules: () => AccessRules;
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #groups: GroupDigests;

  constructor(rules: () => AccessRules, clock: Pick<Clock, "nowMs">) {
    this.#rules = rules;
    this.#clock = clock;
    this.#groups = new GroupDigests(rules);
  }

  /**
   * Creates a signed ticket. The cluster must already have a signing key. Throws `invalid_request` if the
   * ticket would be too long for proxies.
   */
  write(
    login: Login,
    scope: TicketScope,
    lifeMs: number,
  ): { readonly value: string; readonly expiresAtMs: number } {
    const rules = this.#rules();
    const expiresAtMs = Math.min(login.expiresAtMs || Infinity, this.#clock.nowMs() + lifeMs);
    const kept = isShort(login.groups)
      ? login.groups
      : login.groups.filter((group) => matters(rules, group, login, scope));
    const digests = isShort(kept) ? undefined : digestsOf(kept, rules.key);
    const groups = digests === undefined && kept.length > 0 ? kept : undefined;
    const used = (right: Right): readonly string[] | undefined =>
      login.grants?.[right].filter((filter) => isUsed({ right, filter }, login.user, scope));
    const grants = login.grants && { read: used("read"), write: used("write") };
    const json = JSON.stringify([
      { ...login, groups, grants, issuer: login.issuer || undefined, expiresAtMs },
      scope,
    ]);
    const value =
      TICKET_PREFIX + signed("ticket 1", Buffer.from(json).toString("base64url"), rules.key, digests);
    if (value.length <= loginLimits.ticketBytesMax) return { value, expiresAtMs };
    throw new JangadaError(
      "invalid_request",
      `the ticket would have ${value.length} characters, and proxies accept about ${loginLimits.ticketBytesMax}: ask for fewer or shorter filters, or use wildcards`,
    );
  }

  /**
   * Verifies and decodes a ticket, or throws `login_failed` without quoting it. `Gate` checks separately
   * whether its identity has been revoked.
   */
  read(value: string): Ticket {
    const parts = value.startsWith(TICKET_PREFIX)
      ? verified("ticket 1", value.slice(TICKET_PREFIX.length), this.#rules().key)
      : null;
    if (parts === null) {
      const remedy = value.includes("?")
        ? "add parameters to its address with &, not ?"
        : "ask for a new one";
      throw new JangadaError(
        "login_failed",
        `the ticket is altered, cut short or of another cluster; ${remedy}`,
      );
    }
    const [fields, scope]: [Partial<Login>, TicketScope] = JSON.parse(parts.json);
    const login = { ...NO_LOGIN, ...fields };
    if (login.expiresAtMs <= this.#clock.nowMs())
      throw new JangadaError("login_failed", "the ticket has expired; ask for a new one");
    return {
      login: parts.digests === undefined ? login : this.#groups.loginWith(login, parts.digests),
      scope,
    };
  }
}

function isShort(groups: readonly string[]): boolean {
  return Buffer.byteLength(JSON.stringify(groups)) <= loginLimits.ticketGroupBytesMax;
}

/**
 * Returns whether a ticket must include `group`: it is the admin group, has limits, or has a grant that the
 * ticket's stream uses.
 */
function matters(rules: AccessRules, group: string, { user, issuer }: Login, scope: TicketScope): boolean {
  if (group === rules.adminGroups.get(issuer)) return true;
  return (
    rules.limitsTo(group) !== NO_LIMITS || rules.grantsTo(group).some((grant) => isUsed(grant, user, scope))
  );
}

function isUsed(
  { right, filter }: { readonly right: Right; readonly filter: string },
  user: string,
  { topics, presence }: TicketScope,
): boolean {
  const used = { read: topics, write: presence === undefined ? [] : [presence] };
  const granted = expand(filter, user, "");
  return granted !== null && used[right].some((asked) => overlap(granted, asked) !== null);
}
