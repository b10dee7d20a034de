/** The edges of the whole cluster. Only its member hears from an edge, so the members vouch for their edges to the leader. */
import type { Calls } from "../../../cluster/calls.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { EdgeView } from "../broker.js";
import type { Feeds } from "./feeds.js";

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

/** A member's word counts for so many beats, and it has as long to give it. */
const VALID_BEATS = 3;

export class EdgeList {
  /** While this member does not take edges yet, their silence says nothing: the whole cluster may have restarted. */
  isStarting = false;
  readonly #options: EdgeListOptions;
  /** By member. */
  readonly #vouched = new Map<string, Vouched>();
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(options: EdgeListOptions) {
    this.#options = options;
    options.calls.handle("edges", async () => ({ params: { edges: options.feeds.list() } }));
  }

  /** The edges of the members that answer, by name. One that has just moved is listed with its new member. */
  async all(): Promise<readonly EdgeView[]> {
    const { feeds, peers } = this.#options;
    const lists = await Promise.all(peers().map((peer) => this.#ask(peer)));
    const edges = [...feeds.list(), ...lists.flat()].sort((a, b) => a.sinceMs - b.sinceMs);
    return [...new Map(edges.map((edge) => [edge.name, edge])).values()].sort((a, b) =>
      a.name < b.name ? -1 : 1,
    );
  }

  /** Asks the members only while it is called, so a cluster without edges pays nothing. */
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

  /** A member of a release without edges answers with an error. */
  async #ask(peer: string): Promise<readonly EdgeView[]> {
    const { calls, clock, beatMs } = this.#options;
    const answer = await calls.call(peer, "edges", {}, { timeoutMs: VALID_BEATS * beatMs }).catch(() => null);
    if (answer === null) return [];
    const edges = answer.params["edges"] as readonly EdgeView[];
    this.#vouched.set(peer, { names: new Set(edges.map(({ name }) => name)), atMs: clock.monotonicMs() });
    return edges;
  }
}
