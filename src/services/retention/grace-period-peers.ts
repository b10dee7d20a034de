/**
 * Queries the retention grace periods of all members. Each member manages the grace period for its own disk,
 * so an operator's request must go to all of them.
 */

import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.ts";
import { NodeQuery, responsesOf } from "../../replica/peers/node-query.ts";
import { peerLinks } from "../../replica/peers/peer-links.ts";
import type { PostponedRemovals } from "./control.ts";
import type { GracePeriod } from "./grace-period.ts";

const questionShape = z.object({ goAhead: z.boolean() });
const responseShape = z.object({
  removal: z
    .object({ messages: z.number(), bytes: z.number(), leftMs: z.number(), cause: z.string() })
    .nullable(),
});

/**
 * Returns a function that asks every member how many messages it is keeping for a grace period, after lowered
 * retention settings or a clock jump. With `goAhead`, the function also tells the members to remove those
 * messages now.
 */
export function postponedByMembers(
  nodeId: string,
  raft: Pick<RaftNode, "calls" | "peers">,
  own: Pick<GracePeriod, "notice" | "goAhead">,
): (goAhead: boolean) => Promise<PostponedRemovals> {
  const query = new NodeQuery(
    peerLinks({ nodeId, raft }),
    { name: "postponed-removal", question: questionShape, answer: responseShape },
    async ({ goAhead }) => ({ removal: goAhead ? await own.goAhead() : own.notice }),
  );
  return async (goAhead) => {
    const gathered = await query.atAll({ goAhead });
    return {
      members: responsesOf(gathered).flatMap(({ node, removal }) => (removal ? [{ node, ...removal }] : [])),
      unanswered: gathered.unanswered,
    };
  };
}
