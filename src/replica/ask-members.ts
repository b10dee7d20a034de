/** Sends a request to every member, including this one, and collects the responses. */
import type * as z from "zod";
import type { RaftNode } from "../../cluster/node.js";
import type { CallParams } from "../../cluster/transport/transport.js";

const TIMEOUT_MS = 5_000;

export interface MemberResponses<Result> {
  /** The members' responses, ordered by member id. */
  readonly members: readonly (Result & { readonly node: string })[];
  /** The ids of the members that did not respond, because they are down or run an older release. */
  readonly unanswered: readonly string[];
}

/**
 * Registers `here` as this member's handler for the RPC named `call`. Returns a function that sends that RPC
 * to all members, including this one, and collects the responses.
 */
export function createMemberQuery<Result extends CallParams>(
  { nodeId, raft }: { readonly nodeId: string; readonly raft: Pick<RaftNode, "calls" | "peers"> },
  call: string,
  shape: z.ZodType<Result>,
  here: (question: CallParams) => Promise<Result>,
): (question: CallParams) => Promise<MemberResponses<Result>> {
  raft.calls.handle(call, async (_from, question) => ({ params: await here(question) }));
  return async (question) => {
    const at = (node: string): Promise<Result | null> =>
      node === nodeId
        ? here(question)
        : askPeer(raft, node, { call, shape, question, timeoutMs: TIMEOUT_MS });
    const nodes = [...new Set([nodeId, ...raft.peers().map(({ id }) => id)])].sort();
    const all = await Promise.all(nodes.map(async (node) => ({ node, response: await at(node) })));
    return {
      members: all.flatMap(({ node, response }) => (response === null ? [] : [{ node, ...response }])),
      unanswered: all.filter(({ response }) => response === null).map(({ node }) => node),
    };
  };
}

interface PeerRequest<Result> {
  readonly call: string;
  readonly shape: z.ZodType<Result>;
  readonly question: CallParams;
  readonly timeoutMs: number;
}

/** Sends an RPC to one other member. Resolves to `null` unless a valid response arrives in time. */
export function askPeer<Result>(
  raft: Pick<RaftNode, "calls">,
  node: string,
  { call, shape, question, timeoutMs }: PeerRequest<Result>,
): Promise<Result | null> {
  return raft.calls
    .call(node, call, question, { timeoutMs })
    .then(({ params }) => shape.parse(params))
    .catch(() => null);
}
