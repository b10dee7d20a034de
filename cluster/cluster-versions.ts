/**
 * Finds the newest cluster version that all members support, by asking each one. The cluster version is a
 * number that identifies the state machine's logic, and increases across releases. Releases that support only
 * version 1 do not implement this RPC.
 */

import type { NodeId } from "./base/types.js";
import type { Calls } from "./calls.js";
import { isCount, objectFields } from "./log/snapshot-meta.js";
import type { RaftMembership } from "./membership.js";

/** The lowest cluster version, which every release supports. */
const FIRST_CLUSTER_VERSION = 1;
const METHOD = "behaviour";
const TIMEOUT_MS = 1_000;

export class ClusterVersions {
  /**
   * The highest version of the state machine's logic to which this member lets the cluster upgrade. It only
   * blocks upgrades: if the cluster already uses a higher version, this member uses it too.
   */
  limit: number;
  readonly #id: NodeId;
  readonly #calls: Calls;
  readonly #membership: Pick<RaftMembership, "addresses">;
  /** The newest cluster version that each member supports, according to its latest response. */
  readonly #known = new Map<NodeId, number>();

  constructor(id: NodeId, calls: Calls, newest: number, membership: Pick<RaftMembership, "addresses">) {
    this.#id = id;
    this.#calls = calls;
    this.limit = newest;
    this.#membership = membership;
    calls.handle(METHOD, async () => ({ params: { newest, limit: this.limit } }));
  }

  /**
   * Returns the newest cluster version that all members, including learners, support and allow. Returns
   * `null` if any member does not respond.
   */
  async common(): Promise<number | null> {
    const versions = await Promise.all(
      [...this.#membership.addresses().keys()].map((member) => this.#ask(member)),
    );
    return versions.includes(null) ? null : Math.min(this.limit, ...versions.map(Number));
  }

  /**
   * Returns whether `member` has reported support for the given cluster version. If not, queries the member
   * in the background, so that a later call can use its response.
   */
  isKnownTo(member: NodeId, clusterVersion: number): boolean {
    if (clusterVersion <= (this.#known.get(member) ?? FIRST_CLUSTER_VERSION)) return true;
    void this.#ask(member);
    return false;
  }

  async #ask(member: NodeId): Promise<number | null> {
    if (member === this.#id) return this.limit;
    try {
      const { params } = await this.#calls.call(member, METHOD, {}, { timeoutMs: TIMEOUT_MS });
      const { newest, limit } = objectFields(params);
      if (!isCount(newest)) return null;
      this.#known.set(member, newest);
      return isCount(limit) ? limit : newest;
    } catch {
      return null;
    }
  }
}
