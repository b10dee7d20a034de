/** The memory of sessions and their parts; see footprint.ts. */
import type { Login } from "../../base/access/model.js";
import { bodyCost, COSTS, newTopicCost, textCost } from "../footprint.js";
import type { SubscriptionOptions, Will } from "./commands.js";

/** Includes the topic and the retained message that it may become, because nothing can refuse a will once it is due. */
export function willCost(will: Will | null): number {
  if (will === null) return 0;
  const retained = will.retain ? COSTS.retained + COSTS.leaf + COSTS.branch : 0;
  return newTopicCost(will.topic) + bodyCost(will, 0) + retained;
}

export function sessionCost(clientId: string): number {
  return COSTS.session + textCost(clientId);
}

/** The lists of a login service's answer, and each place in them. */
const ANSWER_COST = 250;
const PLACE_COST = 12;

/** What a login takes beyond `sessionCost`. */
export function loginCost({ groups, grants }: Login): number {
  let bytes = grants === undefined ? 0 : ANSWER_COST;
  for (const list of grants === undefined ? [groups] : [groups, grants.read, grants.write])
    for (const text of list) bytes += PLACE_COST + textCost(text);
  return bytes;
}

export function subscriptionsCost(subscriptions: readonly SubscriptionOptions[]): number {
  let bytes = 0;
  for (const { filter, share, subscriptionId, within } of subscriptions) {
    bytes += COSTS.subscription + textCost(filter);
    // Such terms are seldom shared with other subscriptions.
    if (subscriptionId !== 0 || within !== undefined) bytes += COSTS.subscription;
    if (share !== "") bytes += COSTS.member + textCost(share);
    if (within !== undefined) for (const part of within) bytes += textCost(part);
  }
  return bytes;
}

export function passCost({
  subscriptions,
}: {
  readonly subscriptions: readonly Pick<SubscriptionOptions, "filter" | "within">[];
}): number {
  let bytes = COSTS.pass;
  // A pass has its own copy of a long filter that the client has repeated.
  for (const { filter, within } of subscriptions) {
    bytes += Math.max(COSTS.passFilter, textCost(filter));
    if (within !== undefined) for (const part of within) bytes += textCost(part);
  }
  return bytes;
}
