/**
 * Asks each member which cluster version it supports, to find the newest one that all can use. The cluster
 * version identifies the state machine's logic, which must be the same on all members even if they run
 * different releases.
 */

import type { NodeId } from "./base/types.ts";
import type { Calls } from "./calls.ts";
import { isCount, objectFields } from "./log/snapshot-meta.ts";
import type { RaftMembership } from "./membership.ts";

/**
 * The first version of the replicated state machine's logic. Every release supports it, so a member can be
 * assumed to support it without being asked.
 */
const FIRST_CLUSTER_VERSION = 1;
const METHOD = "behaviour";
const TIMEOUT_MS = 1_000;

export class ClusterVersions {
  /**
   * The highest cluster version (the version of the state machine's logic) to which this member agrees to
   * upgrade. Lowering it does not undo an upgrade that the cluster has already made.
   */
  limit: number;
  readonly #id: NodeId;
  readonly #calls: Calls;
  readonly #membership: Pick<RaftMembership, "addresses">;
  /** Returns whether a member is running, but cannot connect because its release is too old. */
  readonly #isTooOld: (member: NodeId) => boolean;
  /** The newest cluster version that each member supports, according to its latest response. */
  readonly #known = new Map<NodeId, number>();

  constructor(
    id: NodeId,
    calls: Calls,
    newest: number,
    membership: Pick<RaftMembership, "addresses">,
    isTooOld: (member: NodeId) => boolean,
  ) {
    this.#isTooOld = isTooOld;
    this.#id = id;
    this.#calls = calls;
    this.limit = newest;
    this.#membership = membership;
    calls.handle(METHOD, async () => ({ params: { newest, limit: this.limit } }));
  }

  /**
   * Returns the newest version of the state machine's logic to which the cluster can upgrade. That is the
   * lowest of the limits that its members, including learners, report. Returns `null` if any member does not
   * respond.
   */
  async common(): Promise<number | null> {
    const versions = [...(await this.limits()).values()];
    return versions.includes(null) ? null : Math.min(this.limit, ...versions.map(Number));
  }

  /** Returns the limit that each member reports, or `null` for one that does not respond. */
  async limits(): Promise<ReadonlyMap<NodeId, number | null>> {
    const members = [...this.#membership.addresses().keys()];
    return new Map(await Promise.all(members.map(async (id) => [id, await this.#ask(id)] as const)));
  }

  /**
   * Returns whether `member` is known to support `clusterVersion`, a version of the state machine's logic. If
   * not, it also asks the member in the background, so a later call may return true.
   */
  isKnownTo(member: NodeId, clusterVersion: number): boolean {
    if (clusterVersion <= (this.#known.get(member) ?? FIRST_CLUSTER_VERSION)) return true;
    void this.#ask(member);
    return false;
  }

  async #ask(member: NodeId): Promise<number | null> {
    if (member === this.#id) return this.limit;
    // Such a member is not absent, so an upgrade must wait for it.
    if (this.#isTooOld(member)) return FIRST_CLUSTER_VERSION;
    try {
      const { params } = await this.#calls.call(member, METHOD, {}, { timeoutMs: TIMEOUT_MS });
      const { newest, limit } = objectFields(params);
      if (!isCount(newest) || !isCount(limit)) return null;
      this.#known.set(member, newest);
      return limit;
    } catch {
      return null;
    }
  }
}
