/** Puts one question to every member, also to this one. */
import type * as z from "zod";
import type { RaftNode } from "../../cluster/node.js";
import type { CallParams } from "../../cluster/transport/transport.js";

const TIMEOUT_MS = 5_000;

export interface Answers<Answer> {
  /** In the order of their ids. */
  readonly members: readonly (Answer & { readonly node: string })[];
  /** Members that are down, or of an older release. */
  readonly unanswered: readonly string[];
}

/** `here` gives this member's answer, also when a peer asks by the name `call`. */
export function askingMembers<Answer extends CallParams>(
  { nodeId, raft }: { readonly nodeId: string; readonly raft: Pick<RaftNode, "calls" | "peers"> },
  call: string,
  shape: z.ZodType<Answer>,
  here: (question: CallParams) => Promise<Answer>,
): (question: CallParams) => Promise<Answers<Answer>> {
  raft.calls.handle(call, async (_from, question) => ({ params: await here(question) }));
  return async (question) => {
    const at = (node: string): Promise<Answer | null> =>
      node === nodeId
        ? here(question)
        : raft.calls
            .call(node, call, question, { timeoutMs: TIMEOUT_MS })
            .then(({ params }) => shape.parse(params))
            .catch(() => null);
    const nodes = [...new Set([nodeId, ...raft.peers().map(({ id }) => id)])].sort();
    const all = await Promise.all(nodes.map(async (node) => ({ node, answer: await at(node) })));
    return {
      members: all.flatMap(({ node, answer }) => (answer === null ? [] : [{ node, ...answer }])),
      unanswered: all.filter(({ answer }) => answer === null).map(({ node }) => node),
    };
  };
}
