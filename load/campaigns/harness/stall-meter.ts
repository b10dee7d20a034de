/** Measures the longest time without an acknowledgement, in the cluster and at each node. The caller supplies the time. */

export interface Stall {
  /** The longest time without an acknowledgement from any node. */
  readonly overallMs: number;
  /** The longest time without an acknowledgement at a single watched node. */
  readonly oneNodeMs: number;
}

class Gap {
  #lastMs: number;
  #longestMs = 0;

  constructor(beginMs: number) {
    this.#lastMs = beginMs;
  }

  mark(nowMs: number): void {
    this.#longestMs = Math.max(this.#longestMs, nowMs - this.#lastMs);
    this.#lastMs = nowMs;
  }

  get longestMs(): number {
    return this.#longestMs;
  }
}

export class StallMeter {
  #overall: Gap | undefined;
  #byNode = new Map<number, Gap>();

  /** Starts measuring. `nodes` are those that should keep acknowledging during the fault. */
  begin(nowMs: number, nodes: readonly number[]): void {
    this.#overall = new Gap(nowMs);
    this.#byNode = new Map(nodes.map((id) => [id, new Gap(nowMs)]));
  }

  /** Records an acknowledgement. `node` may be left out if individual nodes are not being measured. */
  acknowledged(nowMs: number, node?: number): void {
    this.#overall?.mark(nowMs);
    if (node !== undefined) this.#byNode.get(node)?.mark(nowMs);
  }

  /** Stops measuring. The time since the last acknowledgement also counts as a stall. */
  end(nowMs: number): Stall {
    const overall = this.#overall ?? new Gap(nowMs);
    const gaps = [...this.#byNode.values()];
    for (const gap of [overall, ...gaps]) gap.mark(nowMs);
    this.#overall = undefined;
    this.#byNode = new Map();
    return {
      overallMs: overall.longestMs,
      oneNodeMs: Math.max(0, ...gaps.map(({ longestMs }) => longestMs)),
    };
  }
}
