/** A fake `ClusterControl` that records its calls. A test can make it lag or reject them. */

import { type ErrorCode, JangadaError } from "../../src/base/errors.ts";
import type { ClusterStatus, NodeBroker } from "../../src/replica/broker.ts";
import type { ClusterControl, JoinTicket, NewMember } from "../../src/replica/cluster-control.ts";

export class FakeCluster implements ClusterControl {
  /** Every call, in order, with its arguments. */
  readonly calls: (readonly [string, ...unknown[]])[] = [];
  /** If set, every call is rejected with this error code. */
  refusal: ErrorCode | null = null;
  /** Runs during a read barrier, so that a test can apply commands while the caller waits. */
  onBarrier: () => void | Promise<void> = () => undefined;
  leaderId = "1";
  readonly #broker: Pick<NodeBroker, "status">;

  constructor(broker: Pick<NodeBroker, "status">) {
    this.#broker = broker;
  }

  async readBarrier(): Promise<void> {
    this.#called("readBarrier");
    await this.onBarrier();
  }

  async status(local: boolean): Promise<ClusterStatus> {
    this.#called("status", local);
    return { ...this.#broker.status(), clusterId: "c1" };
  }

  async commonVersion(): Promise<number | null> {
    this.#called("commonVersion");
    return null;
  }

  async addMember(member: NewMember): Promise<JoinTicket> {
    this.#called("addMember", member);
    const { id, peer } = member;
    return {
      clusterId: "c1",
      retention: { retentionAgeMs: 1, retentionBytes: 2, sessionBacklogBytes: 3 },
      members: [{ id, peer, role: "learner" }],
    };
  }

  async promoteMember(id: string): Promise<void> {
    this.#called("promoteMember", id);
  }

  async removeMember(id: string): Promise<void> {
    this.#called("removeMember", id);
  }

  async transferLeadership(to: string | null): Promise<string> {
    this.#called("transferLeadership", to);
    if (to !== null) this.leaderId = to;
    return this.leaderId;
  }

  #called(name: string, ...args: readonly unknown[]): void {
    this.calls.push([name, ...args]);
    if (this.refusal !== null) throw new JangadaError(this.refusal);
  }
}
