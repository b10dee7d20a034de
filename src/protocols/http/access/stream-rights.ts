/** The part of its filters that a stream may read, and its place within its user's limits. */
import type { Login } from "../../../base/access/model.js";
import { narrowedBytes, type Rights } from "../../../base/access/rights.js";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { Gate } from "../../../services/security/gate.js";
import type { Account } from "../../../services/security/usage.js";
import { FilterSet } from "../../../topics/filter-set.js";
import { assertMet, refusal } from "./requirement.js";

/** Returns `set` itself if its readable parts are unchanged. */
function narrowed(rights: Rights, set: FilterSet): FilterSet {
  const filters = set.asked.map((filter) => rights.narrow(filter));
  return filters.every((filter, at) => filter === set.asked[at]) ? set : new FilterSet(filters);
}

function isTooLarge({ asked }: FilterSet): boolean {
  return narrowedBytes(asked) > limits.narrowedBytesMax;
}

/** The filters of a new stream. Throws the refusal if one has no readable part: the client would wait for its messages for ever. */
export function readableFilters(gate: Gate, login: Login, asked: FilterSet): FilterSet {
  assertMet(gate, login, "admission");
  const readable = narrowed(gate.rightsOf(login), asked);
  const unreadable = readable.asked.find(({ within }) => within?.length === 0);
  if (unreadable !== undefined) throw refusal(login, `read ${JSON.stringify(unreadable.filter)}`);
  if (isTooLarge(readable))
    throw new JangadaError(
      "too_many_subscriptions",
      "the filters overlap too many grants: ask for fewer wildcards",
    );
  return readable;
}

/** The filters of an open stream after a change of the rules; `null` when it has to end. */
export function keptFilters(gate: Gate, login: Login, before: FilterSet): FilterSet | null {
  const rights = gate.rightsOf(login);
  if (!rights.mayReadAll(before.filters.map(({ filter }) => filter))) return null;
  // The account of an idle user would else show its old limits.
  gate.usage.of(login.user, rights.limits);
  const readable = narrowed(rights, before);
  return isTooLarge(readable) ? null : readable;
}

/** Runs `open`, which calls `accountWithRoom`, as `Usage.withRoom` does. */
export function withRoomForStream<Result>(
  gate: Gate,
  login: Login,
  { asked }: FilterSet,
  open: () => Result,
): Result | Promise<Result> {
  const wanted = { connections: 1, subscriptions: asked.length };
  return gate.usage.withRoom(login.user, gate.rightsOf(login).limits, wanted, open);
}

/** The user's account, if one more stream fits. Throws `quota_exceeded`. */
export function accountWithRoom(gate: Gate, login: Login, { asked }: FilterSet): Account {
  const account = gate.usage.of(login.user, gate.rightsOf(login).limits);
  const assertRoom = (kind: "connections" | "subscriptions", more: number): void => {
    if (account.hasRoom(kind, more)) return;
    const detail = `the user's limit of ${kind} on this node is ${account.limits[kind]}: close a stream, or have the limit raised`;
    throw new JangadaError("quota_exceeded", detail);
  };
  assertRoom("connections", 1);
  assertRoom("subscriptions", asked.length);
  return account;
}

/** Counts a stream as a connection and its filters as subscriptions, until the returned function is called. */
export function takePlace(account: Account, { asked: { length } }: FilterSet): () => void {
  account.connections += 1;
  account.subscriptions += length;
  return () => {
    account.connections -= 1;
    account.subscriptions -= length;
  };
}
