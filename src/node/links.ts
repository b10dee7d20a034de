/**
 * Lets one process of the cluster ask another for monitoring data (see `NodeQuery`). The requests travel over
 * the connections that already exist for replication.
 */
import type { CallParams } from "../../cluster/transport/transport.ts";
import type { LinkResponse } from "../replica/feed/link.ts";
import { MY_MEMBER, type NodeLinks } from "../replica/peers/node-query.ts";
import { isEdge, nodeOfWorker } from "../state-machine/effects.ts";
import type { Core } from "./core.ts";
import type { EdgeCore } from "./edge-core.ts";

const TIMEOUT_MS = 2_000;
/**
 * The timeout of a monitoring request that reaches an edge node through another Raft member. It exceeds
 * `TIMEOUT_MS`, because that member may itself wait that long for the edge.
 */
const RELAY_TIMEOUT_MS = 2_500;
/**
 * The name of the RPC that asks another Raft member to forward a monitoring request. It is used to reach an
 * edge node or worker process that is connected only to that member.
 */
const RELAY = "ask-edge";
/**
 * The maximum size of a node's response to a monitoring request from another node. It is half of the largest
 * message that the connection between nodes allows. An oversized response thus fails only its own request,
 * instead of closing the connection.
 */
const RESPONSE_BYTES_MAX = 32 * 1024 * 1024;

function handlerOf(respond: (question: unknown) => Promise<unknown>) {
  return async ({ question }: CallParams): Promise<Partial<LinkResponse>> => {
    const bytes = Buffer.from(JSON.stringify(await respond(question)));
    if (bytes.length > RESPONSE_BYTES_MAX) throw new Error("the response is too large");
    return { bytes };
  };
}

function parsed({ bytes }: LinkResponse): unknown {
  return JSON.parse(new TextDecoder().decode(bytes));
}

/**
 * Creates the transport over which a Raft member exchanges monitoring requests with other nodes. Other
 * members are contacted directly, unless the link is broken. An edge node, which takes no part in Raft, is
 * reached through the one member that it is connected to.
 */
export function memberLinks({
  ports,
  member: { raft, feeds, replica },
  serving: { broker },
}: Core): NodeLinks {
  const askOwn = (edge: string, name: string, question: unknown): Promise<LinkResponse> =>
    feeds.ask(edge, name, { question }, TIMEOUT_MS);
  raft.calls.handle(RELAY, (_from, { edge, name, question }) => askOwn(String(edge), String(name), question));
  const call = async (node: string, name: string, question: unknown): Promise<LinkResponse> => {
    if (feeds.has(node)) return askOwn(node, name, question);
    if (!isEdge(node))
      return raft.relayedCalls.call(node, name, { question }, { timeoutMs: TIMEOUT_MS, isBulk: true });
    const { nodeId, members } = broker.status();
    const peers = members.map(({ id }) => id).filter((id) => id !== nodeId);
    // `node` is not a Raft member, so a member that is connected to it must relay the request. For a worker
    // process, that is its parent node. For a standalone edge node, it could be any member, so ask them all.
    // Those without a connection to it fail immediately.
    const relays = peers.filter((peer) => peer === (nodeOfWorker(node) ?? peer));
    const options = { timeoutMs: RELAY_TIMEOUT_MS, isBulk: true };
    return Promise.any(
      relays.map((peer) => raft.relayedCalls.call(peer, RELAY, { edge: node, name, question }, options)),
    );
  };
  return {
    self: () => ports.config.nodeId,
    nodes: () => {
      // List all nodes that can be asked for monitoring data. Add this node's own id explicitly, because it
      // is missing from `members` while the node is still joining the cluster.
      const { nodeId, members } = broker.status();
      const edges = [...replica.machine.nodes.up()].map(({ node }) => node).filter(isEdge);
      return [...new Set([nodeId, ...members.map(({ id }) => id), ...edges])];
    },
    serve: (name, respond) => {
      const handler = handlerOf(respond);
      raft.calls.handle(name, (_from, params) => handler(params));
      feeds.handle(name, handler);
    },
    ask: (node, name, question) => call(node, name, question).then(parsed),
  };
}

/**
 * Creates the transport for monitoring requests on an edge node, which copies the state from one Raft member.
 * It can reach only that member. That is enough, because HTTP requests for cluster-wide data are forwarded to
 * the member, which then queries the other nodes.
 */
export function edgeLinks({ uplink, ports }: EdgeCore): NodeLinks {
  const { nodeId } = ports.config;
  return {
    self: () => nodeId,
    nodes: () => [nodeId],
    serve: (name, respond) => uplink.handle(name, handlerOf(respond)),
    ask: async (node, name, question) => {
      if (node !== MY_MEMBER) throw new Error(`an edge does not ask node ${node}`);
      return parsed(await uplink.call(name, { question }, TIMEOUT_MS));
    },
  };
}
