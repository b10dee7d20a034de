/** Estimates the memory use of sessions, subscriptions and will messages. See footprint.ts. */
import type { Identity } from "../../base/access/model.ts";
import { bodyCost, COSTS, newTopicCost, textCost } from "../footprint.ts";
import type { SubscriptionOptions, Will } from "./commands.ts";

/**
 * Returns the estimated memory of a will message, in bytes. It includes the topic and retained message that
 * publishing the will may create. That memory must be reserved at CONNECT, because it is too late to reject
 * the will once the client is gone.
 */
export function willCost(will: Will | null): number {
  if (will === null) return 0;
  const retained = will.retain ? COSTS.retained + COSTS.leaf + COSTS.branch : 0;
  return newTopicCost(will.topic) + bodyCost(will, 0) + retained;
}

export function sessionCost(clientId: string): number {
  return COSTS.session + textCost(clientId);
}

/**
 * The fixed memory cost of the grant lists that a login service returns, in bytes. Each list element adds
 * `LIST_ELEMENT_COST`.
 */
const GRANT_LISTS_COST = 250;
const LIST_ELEMENT_COST = 12;
/** The memory of the id and time by which a token can be revoked. */
const TOKEN_FACTS_COST = 130;

/** The memory of one certificate in an identity, without its texts. */
const CERTIFICATE_COST = 100;

/** Returns the bytes of memory in which an identity keeps the certificates by which it can be revoked. */
export function certificatesCost(certificates: Identity["certificates"]): number {
  let bytes = 0;
  for (const { issuer, serial } of certificates ?? [])
    bytes += CERTIFICATE_COST + textCost(issuer) + textCost(serial);
  return bytes;
}

/** Returns the bytes of memory that a client's groups and grants use in addition to `sessionCost`. */
export function identityCost({ groups, grants, token, certificates }: Identity): number {
  let bytes = certificatesCost(certificates) + (grants === undefined ? 0 : GRANT_LISTS_COST);
  if (token?.iat || token?.jti) bytes += TOKEN_FACTS_COST;
  for (const list of grants === undefined ? [groups] : [groups, grants.read, grants.write])
    for (const text of list) bytes += LIST_ELEMENT_COST + textCost(text);
  return bytes;
}

export function subscriptionsCost(subscriptions: readonly SubscriptionOptions[]): number {
  let bytes = 0;
  for (const { filter, share, subscriptionId, within, except } of subscriptions) {
    bytes += COSTS.subscription + textCost(filter);
    // Subscriptions with equal options share one options object. A Subscription Identifier or a list of
    // permitted filters (`within`) usually makes the options unique, so add the memory of a separate object.
    if (subscriptionId !== 0 || within !== undefined) bytes += COSTS.subscription;
    if (share !== "") bytes += COSTS.member + textCost(share);
    bytes += partsCost(within) + partsCost(except);
  }
  return bytes;
}

function partsCost(parts: readonly string[] | undefined): number {
  return parts?.reduce((bytes, part) => bytes + textCost(part), 0) ?? 0;
}

export function passCost({
  subscriptions,
}: {
  readonly subscriptions: readonly Pick<SubscriptionOptions, "filter" | "within" | "except">[];
}): number {
  let bytes = COSTS.pass;
  // Count the text of each topic filter, even though the subscription already counts it. Every SUBSCRIBE
  // keeps its own copy until its retained messages are delivered, so repeating a SUBSCRIBE with a long filter
  // uses more memory each time.
  for (const { filter, within, except } of subscriptions) {
    bytes += Math.max(COSTS.passFilter, textCost(filter));
    bytes += partsCost(within) + partsCost(except);
  }
  return bytes;
}
