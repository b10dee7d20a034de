/**
 * Asks the members for the newest behaviour that they know. A behaviour numbers the state machine's rules and grows from
 * release to release. Releases that know only the first do not answer.
 */

import type { NodeId } from "./base/types.js";
import type { Calls } from "./calls.js";
import { fieldsOf, isCount } from "./log/snapshot-meta.js";
import type { Membership } from "./membership.js";

/** The behaviour that every release knows. */
const FIRST = 1;
const METHOD = "behaviour";
const TIMEOUT_MS = 1_000;

export class Behaviours {
  /** The highest version that this member lets the cluster adopt. It still follows a cluster that is beyond it. */
  limit: number;
  readonly #id: NodeId;
  readonly #calls: Calls;
  readonly #membership: Pick<Membership, "addresses">;
  /** Each member's latest answer. */
  readonly #known = new Map<NodeId, number>();

  constructor(id: NodeId, calls: Calls, newest: number, membership: Pick<Membership, "addresses">) {
    this.#id = id;
    this.#calls = calls;
    this.limit = newest;
    this.#membership = membership;
    calls.handle(METHOD, async () => ({ params: { newest, limit: this.limit } }));
  }

  /** The newest behaviour that all members know and allow, learners included; `null` when a member does not answer. */
  async common(): Promise<number | null> {
    const answers = await Promise.all(
      [...this.#membership.addresses().keys()].map((member) => this.#ask(member)),
    );
    return answers.includes(null) ? null : Math.min(this.limit, ...answers.map(Number));
  }

  /** Whether the member has reported this behaviour. If not, asks it in the background for the next call. */
  isKnownTo(member: NodeId, behaviour: number): boolean {
    if (behaviour <= (this.#known.get(member) ?? FIRST)) return true;
    void this.#ask(member);
    return false;
  }

  async #ask(member: NodeId): Promise<number | null> {
    if (member === this.#id) return this.limit;
    try {
      const { params } = await this.#calls.call(member, METHOD, {}, { timeoutMs: TIMEOUT_MS });
      const { newest, limit } = fieldsOf(params);
      if (!isCount(newest)) return null;
      this.#known.set(member, newest);
      return isCount(limit) ? limit : newest;
    } catch {
      return null;
    }
  }
}
