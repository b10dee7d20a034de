/** Decides whether to tell a refused client that a deny rule applies, instead of advising it to ask for a grant. */
import { covers, overlap } from "./filters.ts";
import type { Permission } from "./model.ts";
import type { Permissions } from "./permissions.ts";

/**
 * The reason for a client that a deny rule refuses. It does not name the rule, whose filter could reveal a
 * topic that the client has not named.
 */
export const DENY_RULE_APPLIES = "a deny rule applies, which no grant overrides";

/** The reason for a client that may read a shared subscription's topics, but may not join it. */
export const NOT_A_WORKER = "the group has named workers, and this user is not among them";

/**
 * Returns `DENY_RULE_APPLIES` if a deny rule forbids the topic `name`, or a part of it if it is a filter. Use
 * it for a request that needs the permission for every topic that it names.
 */
export function denialReason(
  permissions: Permissions,
  permission: Permission,
  name: string,
): string | undefined {
  return permissions.denialOf(permission, name) === undefined ? undefined : DENY_RULE_APPLIES;
}

/**
 * Returns `DENY_RULE_APPLIES` if deny rules are the reason why a client may read nothing of `filter`. They are
 * not if they forbid only a part of the filter, and the client has no grant for any of it.
 */
export function subscriptionDenialReason(permissions: Permissions, filter: string): string | undefined {
  const isRelevant =
    permissions.read.some((granted) => overlap(granted, filter) !== null) ||
    permissions.denied.read.some((denied) => covers(denied, filter));
  return isRelevant ? denialReason(permissions, "read", filter) : undefined;
}
