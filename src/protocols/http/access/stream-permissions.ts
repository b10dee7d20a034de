/**
 * Restricts an event stream's filters to the topics that its client may read, and enforces the user's
 * connection and subscription quotas.
 */

import type { Identity } from "../../../base/access/model.ts";
import { narrowedBytes, type Permissions } from "../../../base/access/permissions.ts";
import { subscriptionDenialReason } from "../../../base/access/refusal-cause.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Gate } from "../../../services/security/gate.ts";
import type { UserAccount } from "../../../services/security/usage.ts";
import { FilterSet } from "../../../topics/filter-set.ts";
import { assertMaySeePublishers, deliveredFilters } from "./publisher-permission.ts";
import { accessError, assertMet } from "./requirement.ts";

/**
 * Restricts each requested filter to the topics that the client may read. Returns the same `set` object if
 * nothing changes.
 */
function narrowed(permissions: Permissions, set: FilterSet): FilterSet {
  const filters = set.asked.map((filter) => permissions.narrow(filter));
  return filters.every((filter, at) => filter === set.asked[at]) ? set : new FilterSet(filters);
}

function isTooLarge({ asked }: FilterSet): boolean {
  return narrowedBytes(asked) > limits.narrowedBytesMax;
}

interface ReadOptions {
  /** Whether the client must also be allowed to see the publishers of all topics that it may read. */
  readonly withPublisher?: boolean | undefined;
  /** Whether the client expects to get permissions later, and so accepts filters of which it may read nothing. */
  readonly waitsForAccess?: boolean;
}

/**
 * Returns whether a client may open a stream that it cannot read yet. An unauthenticated client may not,
 * because its page needs the 401 to ask for a login.
 */
function mayWait({ user }: Identity, { waitsForAccess = false }: ReadOptions): boolean {
  return waitsForAccess && user !== "";
}

/**
 * Returns a new stream's filters, restricted to the topics that the client may read. Throws a permission
 * error if a filter matches no readable topic, because the client might wait for its messages forever.
 */
export function readableFilters(
  gate: Gate,
  identity: Identity,
  asked: FilterSet,
  options: ReadOptions = {},
): FilterSet {
  assertMet(gate, identity, "admission");
  const readable = narrowed(gate.permissionsOf(identity), asked);
  const unreadable = readable.asked.find(({ within }) => within?.length === 0);
  if (unreadable !== undefined && !mayWait(identity, options))
    throw accessError(
      identity,
      `read ${JSON.stringify(unreadable.filter)}`,
      subscriptionDenialReason(gate.permissionsOf(identity), unreadable.filter),
    );
  if (isTooLarge(readable))
    throw new JangadaError(
      "too_many_subscriptions",
      "the filters overlap too many grants: ask for fewer wildcards",
    );
  if (options.withPublisher) assertMaySeePublishers(gate, identity, deliveredFilters(readable));
  return readable;
}

/**
 * Throws if a client may read no topic at all. `POST /stream` checks this before it reads the filters, so
 * that such a client cannot make the node read a large body.
 */
export function assertMayReadAny(gate: Gate, identity: Identity, options: ReadOptions): void {
  if (gate.permissionsOf(identity).read.length === 0 && !mayWait(identity, options))
    throw accessError(identity, "read any topic");
}

/**
 * Recomputes an open stream's readable filters after the access rules have changed. Returns `null` if the
 * stream must be closed.
 */
export function reauthorizeFilters(
  gate: Gate,
  identity: Identity,
  before: FilterSet,
  withPublisher: boolean,
): FilterSet | null {
  const permissions = gate.permissionsOf(identity);
  if (!permissions.mayReadAll(deliveredFilters(before), before.except)) return null;
  // The user's quota limits may have changed along with the access rules. `usage.of` is called for its side
  // effect of storing the new limits. Usage reports would otherwise show the old ones for as long as the user
  // is idle.
  gate.usage.of(identity.user, permissions.limits);
  const readable = narrowed(permissions, before);
  if (withPublisher && !deliveredFilters(readable).every((filter) => permissions.maySeePublisher(filter)))
    return null;
  return isTooLarge(readable) ? null : readable;
}

/** What a stream takes of its user's quota. Streams that share a response count as one connection together. */
export interface StreamQuota {
  readonly connections: number;
  /** One for each topic filter. */
  readonly subscriptions: number;
}

/**
 * Calls `open` once it is known how much of the user's quota is in use, which may require asking the node's
 * other processes. `open` must then call `checkStreamQuota` before it starts the SSE stream.
 */
export function withStreamQuota<Result>(
  gate: Gate,
  identity: Identity,
  wanted: StreamQuota,
  open: () => Result,
): Result | Promise<Result> {
  return gate.usage.withCapacity(identity.user, gate.permissionsOf(identity).limits, wanted, open);
}

/**
 * Throws `quota_exceeded` if one more event stream would exceed the user's connection or subscription limit.
 * Otherwise returns the user's quota counters, unchanged.
 */
export function checkStreamQuota(gate: Gate, identity: Identity, wanted: StreamQuota): UserAccount {
  const account = gate.usage.of(identity.user, gate.permissionsOf(identity).limits);
  const assertCapacity = (kind: "connections" | "subscriptions", more: number): void => {
    if (account.hasCapacity(kind, more)) return;
    const detail = `the user's limit of ${kind} on this node is ${account.limits[kind]}: close a stream, or have the limit raised`;
    throw new JangadaError("quota_exceeded", detail);
  };
  if (wanted.connections > 0) assertCapacity("connections", wanted.connections);
  assertCapacity("subscriptions", wanted.subscriptions);
  return account;
}

/** Adds an event stream to its user's quota usage. Returns a function that releases it. */
export function reserveStreamQuota(
  account: UserAccount,
  { connections, subscriptions }: StreamQuota,
): () => void {
  account.connections += connections;
  account.subscriptions += subscriptions;
  return () => {
    account.connections -= connections;
    account.subscriptions -= subscriptions;
  };
}
