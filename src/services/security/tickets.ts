/** A ticket: a login that may open one stream and nothing else. It is signed like a cookie, so no node stores it and every node can read it. */
import { expand, overlap } from "../../base/access/filters.js";
import { type Login, NO_LIMITS, NO_LOGIN, type Right } from "../../base/access/model.js";
import type { AccessRules } from "../../base/access/rules.js";
import { JangadaError } from "../../base/errors.js";
import { loginLimits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import { signed, verified } from "./cookies.js";
import { digestsOf, GroupDigests } from "./group-digests.js";

/** Tells a ticket from other secrets, for a refusal that names the mistake and for scanners of logs. */
export const TICKET_PREFIX = "jgt1_";

/** The parameters of the stream that a ticket fixes. */
export interface TicketScope {
  readonly topics: readonly string[];
  readonly presence?: string | undefined;
  readonly info?: string | undefined;
  readonly grace?: string | undefined;
}

export interface Ticket {
  /** Expires with the ticket. */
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

  /** The cluster must have its key. Throws `invalid_request` for a ticket that proxies would refuse as too long. */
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
      `the ticket would have ${value.length} characters, and proxies take about ${loginLimits.ticketBytesMax}: ask for fewer or shorter filters, or use wildcards`,
    );
  }

  /** Throws `login_failed`, and never quotes the value. The gate decides whether the login is still admitted. */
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

/** Whether the group makes an administrator, or has limits or a grant that the ticket's stream uses. */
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
