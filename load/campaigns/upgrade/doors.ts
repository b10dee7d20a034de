/**
 * Checks that an upgrade refuses no client. A node that is being replaced may close or refuse a connection, but the
 * client's next attempt, at another node, must then succeed. Any other failure is a violation.
 */

/** Records how an attempt ended: null for success, or else the reason for its failure. */
export type Answer = (refusal: string | null) => void;

export class Doors {
  /** The number of connections that ended because their node was stopped. The next field counts the failed attempts at such nodes. */
  ended = 0;
  refused = 0;
  readonly #report: (detail: string) => void;
  /** Nodes that are being replaced. */
  readonly #closed = new Set<number>();
  /** Each client's failed attempts since its last successful one. */
  readonly #refusals = new Map<string, readonly string[]>();

  constructor(report: (detail: string) => void) {
    this.#report = report;
  }

  /** Allows a node to refuse and disconnect clients, until `open` is called. */
  close(node: number): void {
    this.#closed.add(node);
  }

  open(node: number): void {
    this.#closed.delete(node);
  }

  /** Records that a client begins an attempt at a node, and returns the function that records the result. */
  knock(client: string, node: number): Answer {
    const wasClosed = this.#closed.has(node);
    return (refusal) => {
      if (refusal === null) this.#refusals.delete(client);
      else this.#refuse(client, `node ${node}: ${refusal}`, wasClosed || this.#closed.has(node));
    };
  }

  #refuse(client: string, refusal: string, isExcused: boolean): void {
    this.refused += 1;
    const refusals = [...(this.#refusals.get(client) ?? []), refusal];
    this.#refusals.set(client, refusals);
    if (!isExcused) this.#report(`${client} was turned away by a node that runs: ${refusal}`);
    else if (refusals.length > 1) this.#report(`${client} was turned away: ${refusals.join("; then ")}`);
  }

  /** Records a connection that ended although its client did not close it. */
  lost(client: string, node: number, why: string): void {
    this.ended += 1;
    if (!this.#closed.has(node))
      this.#report(`${client} was disconnected by node ${node}, which runs: ${why}`);
  }
}
