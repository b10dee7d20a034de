/**
 * Authorizes `?publisher=true`. A request needs the `publisher` permission for every topic that it could
 * return. It is refused otherwise, so that a response never has the publisher in only some of its records.
 */

import type { IncomingMessage } from "node:http";
import type { Identity } from "../../../base/access/model.ts";
import { denialReason } from "../../../base/access/refusal-cause.ts";
import type { Gate } from "../../../services/security/gate.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { lenientFlag } from "../request/query.ts";
import type { Guard } from "./guard.ts";
import { accessError } from "./requirement.ts";

export const publisherQuery = {
  publisher: lenientFlag({
    description:
      "Adds each message's `publisher`. Requires the `publisher` permission for all topics that the request can return.",
  }),
};

/** Throws a 401 or 403 error unless the client has the `publisher` permission for all of `filters`. */
export function assertMaySeePublishers(gate: Gate, identity: Identity, filters: readonly string[]): void {
  const permissions = gate.permissionsOf(identity);
  const hidden = filters.find((filter) => !permissions.maySeePublisher(filter));
  if (hidden === undefined) return;
  throw accessError(
    identity,
    `see the publishers of ${JSON.stringify(hidden)}`,
    denialReason(permissions, "publisher", hidden) ??
      "that needs the permission publisher for these topics; ask for fewer topics, or leave ?publisher= out",
  );
}

/** Returns the filters from which a set delivers, after it was restricted to what its client may read. */
export function deliveredFilters({ filters }: FilterSet): string[] {
  return filters.map(({ filter }) => filter);
}

/** Authenticates a request, and rejects unless its client may currently see the publishers of `topic`. */
export function admitToPublishers(
  { gate, guard }: { readonly gate: Gate; readonly guard: Guard },
  request: IncomingMessage,
  topic: string,
): Promise<void> {
  return guard.admit(request, (identity) => assertMaySeePublishers(gate, identity, [topic]));
}
