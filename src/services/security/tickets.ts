/**
 * Tickets are credentials that can open one SSE stream and nothing else. They are signed like cookies, so no
 * node stores them and every node can verify them.
 */
import { expand, overlap } from "../../base/access/filters.ts";
import { ANONYMOUS_IDENTITY, type Identity, NO_LIMITS, type Permission } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { signed, verified } from "./cookies.ts";
import { digestsOf, GroupDigests } from "./group-digests.ts";

/**
 * The first characters of every ticket, a signed credential that opens one SSE stream. They let the broker
 * give a helpful error if a ticket is used in the wrong place, and let secret scanners find tickets in logs.
 */
export const TICKET_PREFIX = "jgt1_";

/**
 * The parameters of the one SSE stream that a ticket (a signed, expiring credential) allows its holder to
 * open.
 */
export interface TicketScope {
  readonly topics: readonly string[];
  readonly presence?: string | undefined;
  readonly info?: string | undefined;
  readonly grace?: string | undefined;
  /** Whether the stream shows each message's publisher. */
  readonly publisher?: true | undefined;
  /** The date before which messages are hidden, in milliseconds since 1970. */
  readonly sinceMs?: number | undefined;
}

export interface Ticket {
  /** The identity that the ticket carries, which expires when the ticket does. */
  readonly identity: Identity;
  readonly scope: TicketScope;
}

/** An identity as a ticket holds it. `groupsAsOf` is `null` if the ticket has all groups. */
type SignedIdentity = Partial<Omit<Identity, "groupsAsOf">> & { readonly groupsAsOf?: number | null };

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
    identity: Identity,
    scope: TicketScope,
    ttlMs: number,
  ): { readonly value: string; readonly expiresAtMs: number } {
    const rules = this.#rules();
    const expiresAtMs = Math.min(identity.expiresAtMs || Infinity, this.#clock.nowMs() + ttlMs);
    const included = isShort(identity.groups)
      ? identity.groups
      : identity.groups.filter((group) => matters(rules, group, identity, scope));
    const digests = isShort(included) ? undefined : digestsOf(included, rules.key);
    const groups = digests === undefined && included.length > 0 ? included : undefined;
    const used = (right: Permission): readonly string[] | undefined =>
      identity.grants?.[right]?.filter((filter) => isUsed({ right, filter }, identity.user, scope));
    const grants = identity.grants && {
      read: used("read"),
      write: used("write"),
      publisher: scope.publisher && used("publisher"),
    };
    const groupsAsOf =
      identity.groupsAsOf ?? (included.length < identity.groups.length ? rules.revision : null);
    const json = JSON.stringify([
      { ...identity, groups, groupsAsOf, grants, issuer: identity.issuer || undefined, expiresAtMs },
      scope,
    ]);
    const value =
      TICKET_PREFIX + signed("ticket 1", Buffer.from(json).toString("base64url"), rules.key, digests);
    if (value.length <= authenticationLimits.ticketBytesMax) return { value, expiresAtMs };
    throw new JangadaError(
      "invalid_request",
      `the ticket would have ${value.length} characters, and proxies accept about ${authenticationLimits.ticketBytesMax}: ask for fewer or shorter filters, or use wildcards`,
    );
  }

  /**
   * Verifies the signature and expiry of an SSE ticket, and decodes it. Throws `login_failed` for an invalid
   * ticket; the error text never contains the ticket. Whether the ticket holder's login has been revoked is
   * checked separately, by `Gate`.
   */
  read(value: string): Ticket {
    const [rest, { key }] = [value.slice(TICKET_PREFIX.length), this.#rules()];
    // Release 2.0.0 signs a ticket that has `sinceMs` as "ticket 2".
    const parts = value.startsWith(TICKET_PREFIX)
      ? (verified("ticket 1", rest, key) ?? verified("ticket 2", rest, key))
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
    const [{ groupsAsOf, ...fields }, scope]: [SignedIdentity, TicketScope] = JSON.parse(parts.json);
    const signedIdentity = { ...ANONYMOUS_IDENTITY, ...fields };
    // A ticket from before 1.3.0, which stays valid after an upgrade, does not say whether it left out any groups.
    const isComplete = groupsAsOf === null || signedIdentity.by === "password" || signedIdentity.user === "";
    const identity = isComplete
      ? signedIdentity
      : { ...signedIdentity, groupsAsOf: groupsAsOf ?? signedIdentity.revision };
    if (identity.expiresAtMs <= this.#clock.nowMs())
      throw new JangadaError("login_failed", "the ticket has expired; ask for a new one");
    return {
      identity: parts.digests === undefined ? identity : this.#groups.identityWith(identity, parts.digests),
      scope,
    };
  }
}

function isShort(groups: readonly string[]): boolean {
  return Buffer.byteLength(JSON.stringify(groups)) <= authenticationLimits.ticketGroupBytesMax;
}

/**
 * Returns whether a user group affects an SSE stream, and so must be listed in the signed ticket that opens
 * the stream. It does if it is the admin group, has usage limits or deny rules, or grants a permission that
 * the stream uses.
 */
function matters(rules: AccessRules, group: string, { user, issuer }: Identity, scope: TicketScope): boolean {
  if (group === rules.adminGroups.get(issuer) || rules.denialsTo(group).length > 0) return true;
  return (
    rules.limitsTo(group) !== NO_LIMITS || rules.grantsTo(group).some((grant) => isUsed(grant, user, scope))
  );
}

function isUsed(
  { right, filter }: { readonly right: Permission; readonly filter: string },
  user: string,
  { topics, presence, publisher }: TicketScope,
): boolean {
  const used = {
    read: topics,
    write: presence === undefined ? [] : [presence],
    publisher: publisher ? topics : [],
  };
  const granted = expand(filter, user, "");
  return granted !== null && used[right].some((asked) => overlap(granted, asked) !== null);
}
