/**
 * Queries the retention grace periods of all members. Each member manages the grace period for its own disk,
 * so an operator's request must go to all of them.
 */

import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.js";
import { createMemberQuery } from "../../replica/ask-members.js";
import type { PostponedRemovals } from "./control.js";
import type { GracePeriod } from "./grace-period.js";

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
  const ask = createMemberQuery(
    { nodeId, raft },
    "postponed-removal",
    responseShape,
    async ({ goAhead }) => ({
      removal: goAhead === true ? await own.goAhead() : own.notice,
    }),
  );
  return async (goAhead) => {
    const { members, unanswered } = await ask({ goAhead });
    return {
      members: members.flatMap(({ node, removal }) => (removal ? [{ node, ...removal }] : [])),
      unanswered,
    };
  };
}
