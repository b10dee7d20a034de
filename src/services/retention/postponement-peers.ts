/** Each member postpones removals on its own disk. An operator has to ask them all. */

import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.js";
import { askingMembers } from "../../replica/ask-members.js";
import type { PostponedRemovals } from "./control.js";
import type { Postponement } from "./postponement.js";

const answer = z.object({
  removal: z
    .object({ messages: z.number(), bytes: z.number(), leftMs: z.number(), cause: z.string() })
    .nullable(),
});

/** The function that it returns gives what the members postpone, and with `goAhead` ends that. */
export function postponedByMembers(
  nodeId: string,
  raft: Pick<RaftNode, "calls" | "peers">,
  own: Pick<Postponement, "notice" | "goAhead">,
): (goAhead: boolean) => Promise<PostponedRemovals> {
  const ask = askingMembers({ nodeId, raft }, "postponed-removal", answer, async ({ goAhead }) => ({
    removal: goAhead === true ? await own.goAhead() : own.notice,
  }));
  return async (goAhead) => {
    const { members, unanswered } = await ask({ goAhead });
    return {
      members: members.flatMap(({ node, removal }) => (removal ? [{ node, ...removal }] : [])),
      unanswered,
    };
  };
}
