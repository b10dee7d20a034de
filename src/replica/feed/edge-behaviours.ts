/** Finds the edges that the next behaviour would end. Only its member knows an edge's release, so the leader asks all members. */
import type { Calls } from "../../../cluster/calls.js";
import type { Clock } from "../../base/runtime/clock.js";
import { isEdge, nodeOfWorker } from "../../state-machine/effects.js";
import type { Feeds } from "./feeds.js";

export interface EdgeBehavioursOptions {
  readonly feeds: Pick<Feeds, "behaviours">;
  readonly calls: Pick<Calls, "call" | "handle">;
  /** All other members. */
  readonly peers: () => readonly string[];
  /** The members, edges and workers that the state counts as up. */
  readonly nodesUp: () => readonly { readonly node: string }[];
  /** This member takes no edges yet. */
  readonly isStarting: () => boolean;
  /** An edge that is alive finds a serving member within this time. */
  readonly returnMs: number;
  readonly clock: Clock;
}

type Fed = {
  readonly behaviours: ReturnType<Feeds["behaviours"]>;
  /** The member's edges have had time to return after its start. */
  readonly isComplete: boolean;
};

const METHOD = "edge-behaviours";
const TIMEOUT_MS = 1_000;

export class EdgeBehaviours {
  readonly #options: EdgeBehavioursOptions;
  /** When this member was first seen to take edges, on the monotonic clock. */
  #servingSinceMs: number | null = null;

  constructor(options: EdgeBehavioursOptions) {
    this.#options = options;
    options.calls.handle(METHOD, async () => ({ params: this.#own() }));
  }

  /**
   * The names of the edges that are not known to support `behaviour`; `null` while further ones may turn up. An edge between
   * two members counts until it has a member again, or is declared down.
   */
  async lacking(behaviour: number): Promise<readonly string[] | null> {
    const { peers, nodesUp } = this.#options;
    const ofPeers = await Promise.all(peers().map((peer) => this.#ask(peer)));
    const answers = [this.#own(), ...ofPeers];
    const known = new Map(answers.flatMap(({ behaviours }) => behaviours));
    const names = new Set([...known.keys(), ...nodesUp().map(({ node }) => node)]);
    // A worker runs its node's release.
    const edges = [...names].filter((name) => isEdge(name) && nodeOfWorker(name) === null);
    const lacking = edges.filter((name) => (known.get(name) ?? 0) < behaviour).sort();
    // While a member restarts, the others declare down the edges that reach only that one. A lone node has no such others.
    const isComplete = ofPeers.length === 0 || answers.every((answer) => answer.isComplete);
    return lacking.length > 0 || isComplete ? lacking : null;
  }

  #own(): Fed {
    const { feeds, isStarting, returnMs, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    if (!isStarting()) this.#servingSinceMs ??= nowMs;
    return {
      behaviours: feeds.behaviours(),
      isComplete: nowMs - (this.#servingSinceMs ?? nowMs) >= returnMs,
    };
  }

  #ask(peer: string): Promise<Fed> {
    return this.#options.calls.call(peer, METHOD, {}, { timeoutMs: TIMEOUT_MS }).then(
      ({ params }) => params as Fed,
      () => ({ behaviours: [], isComplete: false }),
    );
  }
}
