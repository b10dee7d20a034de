/**
 * Sends a query to every node and collects the responses. Both are plain JSON, so they work over any
 * transport between processes.
 */
import { isEdge, nodeOfWorker } from "../../state-machine/effects.ts";

/**
 * Sends queries between the processes that serve clients: cluster members, edge nodes and worker processes.
 * Each process is addressed by the name under which the replicated state knows it.
 */
export interface NodeLinks {
  readonly self: () => string;
  /** Returns the names of all processes that are expected to respond, including this process. */
  readonly nodes: () => readonly string[];
  /** Registers the handler for queries of this name from other nodes. */
  readonly serve: (name: string, answer: (question: unknown) => Promise<unknown>) => void;
  /**
   * Sends a query to a node. Rejects if the node is down, times out, is still starting, or runs a release
   * that does not support the query.
   */
  readonly ask: (node: string, name: string, question: unknown) => Promise<unknown>;
}

/** The node name with which an edge or worker addresses the cluster member that it replicates from. */
export const MY_MEMBER = "member";

export function roleOf(links: Pick<NodeLinks, "self">): "member" | "edge" | "worker" {
  const self = links.self();
  return nodeOfWorker(self) !== null ? "worker" : isEdge(self) ? "edge" : "member";
}

export function workersOf(links: NodeLinks): readonly string[] {
  const self = links.self();
  return links.nodes().filter((node) => nodeOfWorker(node) === self);
}

interface Shape<Value> {
  parse(value: unknown): Value;
}

/**
 * Defines a query between nodes. The schemas validate data from other nodes, which may run a different
 * release.
 */
export interface QuestionKind<Question, Result> {
  readonly name: string;
  readonly question: Shape<Question>;
  readonly answer: Shape<Result>;
}

export interface Gathered<Result> {
  /** Each node's response to the query, keyed by node name. */
  readonly responses: ReadonlyMap<string, Result>;
  readonly unanswered: readonly string[];
}

/** Lists the responses to a query, each with the name of its node. */
export function responsesOf<Result>({ responses }: Gathered<Result>): (Result & { readonly node: string })[] {
  return Array.from(responses, ([node, response]) => ({ node, ...response }));
}

export class NodeQuery<Question, Result> {
  readonly #links: NodeLinks;
  readonly #kind: QuestionKind<Question, Result>;
  readonly #handler: (question: Question) => Promise<Result>;

  /** Creates the query and registers `answer` as this node's handler for it. */
  constructor(
    links: NodeLinks,
    kind: QuestionKind<Question, Result>,
    answer: (question: Question) => Promise<Result>,
  ) {
    this.#links = links;
    this.#kind = kind;
    this.#handler = answer;
    links.serve(kind.name, async (question) => answer(kind.question.parse(question)));
  }

  /** Queries one node. Returns `null` if the node does not respond or its response is invalid. */
  async at(node: string, question: Question): Promise<Result | null> {
    if (node === this.#links.self()) return this.#handler(question);
    return this.#links
      .ask(node, this.#kind.name, question)
      .then((answer) => this.#kind.answer.parse(answer))
      .catch(() => null);
  }

  /** Queries the nodes in parallel, so the call takes only as long as the slowest node. */
  async atAll(question: Question, nodes = this.#links.nodes()): Promise<Gathered<Result>> {
    const given = await Promise.all(
      nodes.map(async (node) => [node, await this.at(node, question)] as const),
    );
    const responses = new Map<string, Result>();
    for (const [node, answer] of given) if (answer !== null) responses.set(node, answer);
    return { responses, unanswered: nodes.filter((node) => !responses.has(node)) };
  }
}
