/** Puts a question to every node and gathers the answers. Both are plain JSON, so any link between processes can carry them. */
import { isEdge, nodeOfWorker } from "../../state-machine/effects.js";

/** Port: the way to the processes that serve clients, by the names that sessions have for them: members, edges and workers. */
export interface NodeLinks {
  readonly self: () => string;
  /** All that should answer, this one too. */
  readonly nodes: () => readonly string[];
  /** Answers the other nodes' questions of this name. */
  readonly serve: (name: string, answer: (question: unknown) => Promise<unknown>) => void;
  /** Rejects for a node that is down, late, still starting, or of a release that does not know the question. */
  readonly ask: (node: string, name: string, question: unknown) => Promise<unknown>;
}

/** How an edge or a worker names the member that feeds it. */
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

/** The shapes check what comes from another node, which may run another release. */
export interface QuestionKind<Question, Answer> {
  readonly name: string;
  readonly question: Shape<Question>;
  readonly answer: Shape<Answer>;
}

export interface Gathered<Answer> {
  /** By node. */
  readonly answers: ReadonlyMap<string, Answer>;
  readonly unanswered: readonly string[];
}

export class Inquiry<Question, Answer> {
  readonly #links: NodeLinks;
  readonly #kind: QuestionKind<Question, Answer>;
  readonly #answer: (question: Question) => Promise<Answer>;

  /** From here on this node answers the question with `answer`. */
  constructor(
    links: NodeLinks,
    kind: QuestionKind<Question, Answer>,
    answer: (question: Question) => Promise<Answer>,
  ) {
    this.#links = links;
    this.#kind = kind;
    this.#answer = answer;
    links.serve(kind.name, async (question) => answer(kind.question.parse(question)));
  }

  /** `null` if the node gives no answer that can be read. */
  async at(node: string, question: Question): Promise<Answer | null> {
    if (node === this.#links.self()) return this.#answer(question);
    return this.#links
      .ask(node, this.#kind.name, question)
      .then((answer) => this.#kind.answer.parse(answer))
      .catch(() => null);
  }

  /** Asks all at once, so the slowest node alone decides how long it takes. */
  async atAll(question: Question, nodes = this.#links.nodes()): Promise<Gathered<Answer>> {
    const given = await Promise.all(
      nodes.map(async (node) => [node, await this.at(node, question)] as const),
    );
    const answers = new Map<string, Answer>();
    for (const [node, answer] of given) if (answer !== null) answers.set(node, answer);
    return { answers, unanswered: nodes.filter((node) => !answers.has(node)) };
  }
}
