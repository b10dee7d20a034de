/** Carries the questions of `Inquiry` between members, edges and workers. Nothing is decided here. */
import type { CallParams } from "../../cluster/transport/transport.js";
import type { Answer } from "../replica/feed/link.js";
import { MY_MEMBER, type NodeLinks } from "../services/overview/inquiry.js";
import { isEdge, nodeOfWorker } from "../state-machine/effects.js";
import type { Core } from "./core.js";
import type { EdgeCore } from "./edge-core.js";

const PATIENCE_MS = 2_000;
/** Longer, because the member that relays a question waits for its edge itself. */
const RELAY_PATIENCE_MS = 2_500;
/** The call by which a member has a peer put a question to one of that peer's edges or workers. */
const RELAY = "ask-edge";
/** A frame of twice this size would end the link that carries it. */
const ANSWER_BYTES_MAX = 32 * 1024 * 1024;

function handlerOf(answer: (question: unknown) => Promise<unknown>) {
  return async ({ question }: CallParams): Promise<Partial<Answer>> => {
    const bytes = Buffer.from(JSON.stringify(await answer(question)));
    if (bytes.length > ANSWER_BYTES_MAX) throw new Error("the answer is too large");
    return { bytes };
  };
}

function parsed({ bytes }: Answer): unknown {
  return JSON.parse(new TextDecoder().decode(bytes));
}

/** A member asks its peers and its own edges directly, and other edges through the peers. */
export function memberLinks({ member: { raft, feeds, replica }, serving: { broker } }: Core): NodeLinks {
  const askOwn = (edge: string, name: string, question: unknown): Promise<Answer> =>
    feeds.ask(edge, name, { question }, PATIENCE_MS);
  raft.calls.handle(RELAY, (_from, { edge, name, question }) => askOwn(String(edge), String(name), question));
  const call = async (node: string, name: string, question: unknown): Promise<Answer> => {
    if (feeds.has(node)) return askOwn(node, name, question);
    const { nodeId, members } = broker.status();
    const peers = members.flatMap(({ id, alive }) => (alive && id !== nodeId ? [id] : []));
    if (!isEdge(node)) {
      if (!peers.includes(node)) throw new Error(`node ${node} is down`);
      return raft.calls.call(node, name, { question }, { timeoutMs: PATIENCE_MS, isBulk: true });
    }
    // An edge may take another member at any time. All are tried, and those that do not feed it say so at once.
    const relays = peers.filter((peer) => peer === (nodeOfWorker(node) ?? peer));
    const options = { timeoutMs: RELAY_PATIENCE_MS, isBulk: true };
    return Promise.any(
      relays.map((peer) => raft.calls.call(peer, RELAY, { edge: node, name, question }, options)),
    );
  };
  return {
    self: () => broker.status().nodeId,
    nodes: () => {
      // A node that joins is not yet among the members that it knows.
      const { nodeId, members } = broker.status();
      const edges = [...replica.machine.nodes.up()].map(({ node }) => node).filter(isEdge);
      return [...new Set([nodeId, ...members.map(({ id }) => id), ...edges])];
    },
    serve: (name, answer) => {
      const handler = handlerOf(answer);
      raft.calls.handle(name, (_from, params) => handler(params));
      feeds.handle(name, handler);
    },
    ask: (node, name, question) => call(node, name, question).then(parsed),
  };
}

/** An edge or a worker asks only its member: it passes on the routes that ask the whole cluster. */
export function edgeLinks({ uplink, ports }: EdgeCore): NodeLinks {
  const { nodeId } = ports.config;
  return {
    self: () => nodeId,
    nodes: () => [nodeId],
    serve: (name, answer) => uplink.handle(name, handlerOf(answer)),
    ask: async (node, name, question) => {
      if (node !== MY_MEMBER) throw new Error(`an edge does not ask node ${node}`);
      return parsed(await uplink.call(name, { question }, PATIENCE_MS));
    },
  };
}
