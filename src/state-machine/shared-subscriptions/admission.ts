/** Decides who may be a worker of a shared subscription, from cluster version 12. */
import { ADMINS, type Identity } from "../../base/access/model.ts";
import type { Permissions } from "../../base/access/permissions.ts";
import type { AccessRules } from "../../base/access/rules.ts";

/** Returns whether a group's list of named workers admits a client. An empty list admits everybody. */
export function isNamedWorker(
  access: Pick<AccessRules, "subjectsOf">,
  identity: Identity,
  workers: readonly string[],
): boolean {
  return (
    workers.length === 0 || access.subjectsOf(identity).some((it) => it === ADMINS || workers.includes(it))
  );
}

/**
 * Returns whether permissions suffice to subscribe to a group. A new worker needs a grant for the whole filter,
 * or a device that may read its own topics could take their messages from the real workers. Deny rules may take
 * some topics out of that grant.
 */
export function mayJoin(permissions: Permissions, filter: string, isSubscribed: boolean): boolean {
  return permissions.within(filter)?.length !== 0 && (isSubscribed || permissions.hasReadGrant(filter));
}
