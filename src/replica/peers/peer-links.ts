/**
 * Carries queries (`NodeQuery`) between members directly over their Raft connections, so that maintenance does
 * not depend on the monitoring that reaches edges too. The question and the response are the parameters of the
 * call.
 */
import type { RaftNode } from "../../../cluster/node.ts";
import type { CallParams } from "../../../cluster/transport/transport.ts";
import type { NodeLinks } from "./node-query.ts";

const TIMEOUT_MS = 5_000;

interface Peers {
  readonly nodeId: string;
  readonly raft: Pick<RaftNode, "calls" | "peers">;
}

/** Returns links to all members, including this one, ordered by id. */
export function peerLinks({ nodeId, raft }: Peers, timeoutMs = TIMEOUT_MS): NodeLinks {
  return {
    self: () => nodeId,
    nodes: () => [...new Set([nodeId, ...raft.peers().map(({ id }) => id)])].sort(),
    serve: (name, answer) =>
      raft.calls.handle(name, async (_from, question) => ({
        params: (await answer(question)) as CallParams,
      })),
    ask: async (node, name, question) =>
      (await raft.calls.call(node, name, question as CallParams, { timeoutMs })).params,
  };
}
