/** Asks the node what an action would remove, and words the answer for a confirmation. */
import { formatCount, formatNumber } from "../../../common/format.ts";
import {
  lossSentences,
  type Removals,
  removalsText,
  skippingText,
} from "../../../src/base/texts/removals.ts";
import { request } from "./api.ts";

/** The timeout for a count. It is long because the node may scan all its files. */
const COUNT_MS_MAX = 120_000;

/** Counts what would go with a topic, user, session or consumer. `action` is the body of the route. */
export async function countRemovals(action: object): Promise<Removals> {
  return (await request("POST", "removals/count", action, AbortSignal.timeout(COUNT_MS_MAX))).json();
}

/**
 * Returns the sentences that say what is skipped or lost, or "" if nothing is. For a change of retention, `total` is the
 * number of messages that the affected topics have.
 */
export function lossText(removals: Removals, total = 0): string {
  const isPart = removals.messages > 0 && removals.messages <= total && !removals.deadLetters;
  const lost = isPart
    ? `${formatNumber(removals.messages)} of ${formatCount(total, "message")}`
    : removalsText(removals);
  return lossSentences(lost, skippingText(removals));
}
