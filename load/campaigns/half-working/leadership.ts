/** Counts the elections of a cluster. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import type { Log } from "../harness/campaign.ts";

/** Follows the term and the leader that some members report. Each new term counts as an election, also one that nobody won. */
export class Leadership {
  readonly #nodes: readonly ClusterNode[];
  readonly #record: Log;
  #firstTerm: number | null = null;
  #term = 0;
  #leaderId = "";

  /** `record` receives each change. */
  constructor(nodes: readonly ClusterNode[], record: Log) {
    this.#nodes = nodes;
    this.#record = record;
  }

  /** The number of elections since the first poll. */
  get elections(): number {
    return this.#term - (this.#firstTerm ?? this.#term);
  }

  /** The id of the leader at the last poll, or "" if there was none. */
  get leaderId(): string {
    return this.#leaderId;
  }

  async poll(): Promise<void> {
    const statuses = (await Promise.all(this.#nodes.map((node) => node.status()))).filter(
      (one) => one !== null,
    );
    const term = Math.max(this.#term, ...statuses.map((status) => status.term));
    const current = statuses.filter((status) => status.term === term);
    if (current.length === 0) return;
    const leaderId = current.find((status) => status.leaderId !== "")?.leaderId ?? "";
    if (term !== this.#term || leaderId !== this.#leaderId)
      this.#record(`term ${term}, leader ${leaderId || "none"}`);
    this.#firstTerm ??= term;
    this.#term = term;
    this.#leaderId = leaderId;
  }
}
