/**
 * Finds the edge servers whose release is too old for the next cluster version, so that raising it would stop
 * them. Only the Raft member to which an edge server is connected knows its release, so the leader asks all
 * members.
 */
import type { Calls } from "../../../cluster/calls.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { isEdge, nodeOfWorker } from "../../state-machine/effects.ts";
import type { Feeds } from "./feeds.ts";

export interface EdgeClusterVersionsOptions {
  readonly feeds: Pick<Feeds, "clusterVersions">;
  readonly calls: Pick<Calls, "call" | "handle">;
  /** Returns the ids of all other members. */
  readonly peers: () => readonly string[];
  /** Returns the members, edges and workers that the replicated state lists as running. */
  readonly nodesUp: () => readonly { readonly node: string }[];
  /** Returns whether this Raft member is still starting, so that edge servers cannot connect to it yet. */
  readonly isStarting: () => boolean;
  /**
   * How long edge servers need to reconnect after a Raft member has started. Until then, the member's list of
   * them counts as incomplete.
   */
  readonly returnMs: number;
  readonly clock: Clock;
}

type EdgeVersionReport = {
  readonly behaviours: ReturnType<Feeds["clusterVersions"]>;
  /**
   * Whether the Raft member's list of edge servers is complete, because it has been running long enough for
   * all of them to reconnect.
   */
  readonly isComplete: boolean;
};

const METHOD = "edge-behaviours";
const TIMEOUT_MS = 1_000;

export class EdgeClusterVersions {
  readonly #options: EdgeClusterVersionsOptions;
  /** The monotonic time at which this member was first seen to accept edges. */
  #servingSinceMs: number | null = null;

  constructor(options: EdgeClusterVersionsOptions) {
    this.#options = options;
    options.calls.handle(METHOD, async () => ({ params: this.#own() }));
  }

  /**
   * Resolves with the names of the edge servers that block an upgrade to `clusterVersion`. An edge server
   * blocks it if its release is too old, or is unknown because it is not connected to any member right now.
   *
   * Resolves with `null` instead of an empty list if it is too early to tell, for example because edge
   * servers may still be reconnecting to a restarted member.
   */
  async lacking(clusterVersion: number): Promise<readonly string[] | null> {
    const { peers, nodesUp } = this.#options;
    const ofPeers = await Promise.all(peers().map((peer) => this.#ask(peer)));
    const responses = [this.#own(), ...ofPeers];
    const known = new Map(responses.flatMap(({ behaviours }) => behaviours));
    const names = new Set([...known.keys(), ...nodesUp().map(({ node }) => node)]);
    // Check the versions of edge servers only. `isEdge` also matches a node's worker processes, but those
    // refuse to start unless they run the same release as their parent node.
    const edges = [...names].filter((name) => isEdge(name) && nodeOfWorker(name) === null);
    const lacking = edges.filter((name) => (known.get(name) ?? 0) < clusterVersion).sort();
    // Before an upgrade, make sure that the members have reported all edge servers, since any of those might
    // run a release that is too old. A member that has just restarted reports an incomplete list, because its
    // edge servers are still reconnecting. A cluster without peers need not wait: no other member can have
    // dropped those servers from the replicated list of running nodes.
    const isComplete = ofPeers.length === 0 || responses.every((response) => response.isComplete);
    return lacking.length > 0 || isComplete ? lacking : null;
  }

  #own(): EdgeVersionReport {
    const { feeds, isStarting, returnMs, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    if (!isStarting()) this.#servingSinceMs ??= nowMs;
    return {
      behaviours: feeds.clusterVersions(),
      isComplete: nowMs - (this.#servingSinceMs ?? nowMs) >= returnMs,
    };
  }

  #ask(peer: string): Promise<EdgeVersionReport> {
    return this.#options.calls.call(peer, METHOD, {}, { timeoutMs: TIMEOUT_MS }).then(
      ({ params }) => params as EdgeVersionReport,
      () => ({ behaviours: [], isComplete: false }),
    );
  }
}
