/**
 * Lists the cluster's edge servers, which serve clients but do not take part in Raft. Each talks to only one
 * Raft member, so the leader asks the members which ones are alive.
 */
import type { Calls } from "../../../cluster/calls.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { EdgeView } from "../broker.ts";
import type { Feeds } from "./feeds.ts";

export interface EdgeListOptions {
  readonly feeds: Pick<Feeds, "has" | "list">;
  readonly calls: Pick<Calls, "call" | "handle">;
  /** The other members that are alive. */
  readonly peers: () => readonly string[];
  readonly clock: Clock;
  readonly beatMs: number;
}

interface Vouched {
  readonly names: ReadonlySet<string>;
  readonly atMs: number;
}

/**
 * For how many heartbeat intervals a peer's list of its connected edge servers is trusted. It is also the
 * timeout for requesting that list.
 */
const VALID_BEATS = 3;

export class EdgeList {
  /**
   * Whether this node is still starting, so that edge servers cannot connect to it yet. Meanwhile, none is
   * declared down: if the whole cluster has restarted, they have had no node to connect to.
   */
  isStarting = false;
  readonly #options: EdgeListOptions;
  /** The edges that each member last reported as connected, keyed by member id. */
  readonly #vouched = new Map<string, Vouched>();
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(options: EdgeListOptions) {
    this.#options = options;
    options.calls.handle("edges", async () => ({ params: { edges: options.feeds.list() } }));
  }

  /**
   * Returns the edges of all members that respond, sorted by name. An edge that has just switched members is
   * listed with its new member.
   */
  async all(): Promise<readonly EdgeView[]> {
    const { feeds, peers } = this.#options;
    const lists = await Promise.all(peers().map((peer) => this.#ask(peer)));
    const edges = [...feeds.list(), ...lists.flat()].sort((a, b) => a.sinceMs - b.sinceMs);
    return [...new Map(edges.map((edge) => [edge.name, edge])).values()].sort((a, b) =>
      a.name < b.name ? -1 : 1,
    );
  }

  /**
   * Returns whether the edge server `name` was recently connected to any Raft member, and so counts as alive.
   * While this node is starting, all count as alive, since they cannot connect to it yet.
   *
   * The other members' lists of edge servers are cached. Calling this method refreshes them in the
   * background; no timer does.
   */
  isVouchedFor(name: string): boolean {
    const { feeds, peers, clock, beatMs } = this.#options;
    if (this.isStarting || feeds.has(name)) return true;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#askedMs >= beatMs) {
      this.#askedMs = nowMs;
      for (const peer of peers()) void this.#ask(peer);
    }
    return [...this.#vouched.values()].some(
      ({ names, atMs }) => nowMs - atMs < VALID_BEATS * beatMs && names.has(name),
    );
  }

  /**
   * Asks the Raft member `peer` which edge servers are connected to it, and caches the response. Resolves
   * with an empty list on any error.
   */
  async #ask(peer: string): Promise<readonly EdgeView[]> {
    const { calls, clock, beatMs } = this.#options;
    const response = await calls
      .call(peer, "edges", {}, { timeoutMs: VALID_BEATS * beatMs })
      .catch(() => null);
    if (response === null) return [];
    const edges = response.params["edges"] as readonly EdgeView[];
    this.#vouched.set(peer, { names: new Set(edges.map(({ name }) => name)), atMs: clock.monotonicMs() });
    return edges;
  }
}
