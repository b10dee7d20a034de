/** Checks the replies in a transaction whose client may write nothing. */
import type { Identity } from "../../../base/access/model.ts";
import { isReplyTopic } from "../../../base/topic-names/topic-name.ts";
import { holdsRequest, replyGrantError } from "../../../services/requests/replies.ts";
import { writesAnything } from "../../../state-machine/requests/repliers.ts";
import { pulledConsumer, retryAfterCatchUp } from "../consumers/consumer-access.ts";
import type { HttpContext } from "../context.ts";
import type { NamedJob, Parts } from "./transaction-body.ts";

/**
 * Returns the parts to commit, or throws `not_authorized` if the client does not hold a request to which it
 * replies.
 *
 * A worker that has lost its lease must get `lease_lost` instead, or the first result if this is a retry. So
 * its transaction goes on, with a job of the nonexistent consumer 0, which cannot be held.
 */
export async function withCheckedReplies(
  context: HttpContext,
  identity: Identity,
  parts: Parts,
): Promise<Parts> {
  if (writesAnything(context.gate.permissionsOf(identity))) return parts;
  for (const { topic } of parts.writes) {
    if (!isReplyTopic(topic) || (await holdsRequest(context, identity, topic))) continue;
    const jobs = [...parts.conditions, ...parts.done].filter((it) => "receipt" in it);
    const isLost = ({ name, receipt }: NamedJob): boolean => {
      const job = pulledConsumer(context, identity, name).job(receipt.number);
      return job?.state !== "leased" || job.lease !== receipt.lease;
    };
    const lost = await retryAfterCatchUp(context, async () => jobs.find(isLost));
    if (lost === undefined) throw replyGrantError(identity);
    const unheld = { ...lost, receipt: { ...lost.receipt, consumer: 0 } };
    return {
      ...parts,
      conditions: parts.conditions.map((it) => (it === lost ? unheld : it)),
      done: parts.done.map((it) => (it === lost ? unheld : it)),
    };
  }
  return parts;
}
