/**
 * Transports monitoring requests (see `NodeQuery`) and their responses between members, edges and workers.
 * This file contains only wiring.
 */
import type { CallParams } from "../../cluster/transport/transport.js";
import type { LinkResponse } from "../replica/feed/link.js";
import { MY_MEMBER, type NodeLinks } from "../services/overview/node-query.js";
import { isEdge, nodeOfWorker } from "../state-machine/effects.js";
import type { Core } from "./core.js";
import type { EdgeCore } from "./edge-core.js";

const TIMEOUT_MS = 2_000;
/**
 * The timeout of a request that another member relays to its edge. It is longer than the direct timeout,
 * because the relaying member may itself wait that long.
 */
const RELAY_TIMEOUT_MS = 2_500;
/** The name of the RPC that asks a peer to relay a request to one of its edges or workers. */
const RELAY = "ask-edge";
/** The maximum size of a response. A frame of twice this size would close the connection that carries it. */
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
 * Creates a member's transport for monitoring requests. The member contacts its peers and its own edges
 * directly, and reaches other edges through its peers.
 */
export function memberLinks({ member: { raft, feeds, replica }, serving: { broker } }: Core): NodeLinks {
  const askOwn = (edge: string, name: string, question: unknown): Promise<LinkResponse> =>
    feeds.ask(edge, name, { question }, TIMEOUT_MS);
  raft.calls.handle(RELAY, (_from, { edge, name, question }) => askOwn(String(edge), String(name), question));
  const call = async (node: string, name: string, question: unknown): Promise<LinkResponse> => {
    if (feeds.has(node)) return askOwn(node, name, question);
    const { nodeId, members } = broker.status();
    const peers = members.flatMap(({ id, alive }) => (alive && id !== nodeId ? [id] : []));
    if (!isEdge(node)) {
      if (!peers.includes(node)) throw new Error(`node ${node} is down`);
      return raft.calls.call(node, name, { question }, { timeoutMs: TIMEOUT_MS, isBulk: true });
    }
    // Relay through all peers, because an edge can switch members at any time. Peers that are not connected
    // to the edge fail immediately. A worker is reached only through its own node.
    const relays = peers.filter((peer) => peer === (nodeOfWorker(node) ?? peer));
    const options = { timeoutMs: RELAY_TIMEOUT_MS, isBulk: true };
    return Promise.any(
      relays.map((peer) => raft.calls.call(peer, RELAY, { edge: node, name, question }, options)),
    );
  };
  return {
    self: () => broker.status().nodeId,
    nodes: () => {
      // Include this node explicitly: while it is joining, it is not yet in its own member list.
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
 * Creates an edge's or a worker's transport for monitoring requests. It only needs to reach its own member,
 * because HTTP requests about the whole cluster are forwarded to that member.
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
