/** Each member postpones removals on its own disk. An operator, and the leader before it ends topics, have to ask them all. */
import * as z from "zod";
import type { RaftNode } from "../../cluster/node.js";
import type { PostponedRemoval, PostponedRemovals } from "../broker.js";
import type { Postponement } from "./postponement.js";

const CALL = "postponed-removal";
const TIMEOUT_MS = 5_000;

const answer = z.object({
  removal: z
    .object({ messages: z.number(), bytes: z.number(), leftMs: z.number(), cause: z.string() })
    .nullable(),
});

/** The function that it returns gives what the members postpone, and with `goAhead` ends that. */
export function askingMembers(
  nodeId: string,
  raft: Pick<RaftNode, "calls" | "peers">,
  own: Pick<Postponement, "notice" | "goAhead">,
): (goAhead: boolean) => Promise<PostponedRemovals> {
  const here = async (goAhead: boolean): Promise<PostponedRemoval | null> =>
    goAhead ? own.goAhead() : own.notice;
  raft.calls.handle(CALL, async (_from, { goAhead }) => ({
    params: { removal: await here(goAhead === true) },
  }));
  return async (goAhead) => {
    const unanswered: string[] = [];
    const at = async (node: string): Promise<PostponedRemoval | null> => {
      if (node === nodeId) return here(goAhead);
      try {
        const { params } = await raft.calls.call(node, CALL, { goAhead }, { timeoutMs: TIMEOUT_MS });
        return answer.parse(params).removal;
      } catch {
        unanswered.push(node);
        return null;
      }
    };
    const nodes = [...new Set([nodeId, ...raft.peers().map(({ id }) => id)])].sort();
    const found = await Promise.all(nodes.map(async (node) => ({ node, removal: await at(node) })));
    const members = found.flatMap(({ node, removal }) => (removal === null ? [] : [{ node, ...removal }]));
    return { members, unanswered: unanswered.sort() };
  };
}
