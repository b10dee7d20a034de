/**
 * Performs cluster administration through this node's Raft instance: status queries, read barriers,
 * membership changes and leadership transfers.
 */

import { ClusterError } from "../../cluster/base/errors.ts";
import type { RaftNode } from "../../cluster/node.ts";
import { isConnected } from "../../cluster/transport/transport.ts";
import { ERROR_CODES, type ErrorCode, JangadaError, PAUSED } from "../base/errors.ts";
import { ACKED_NEEDS_SINGLE_NODE } from "../config/durability.ts";
import type { ClusterStatus, MembershipView, NodeStatus } from "./broker.ts";
import type { ClusterControl, JoinTicket, NewMember } from "./cluster-control.ts";

export class GroupControl implements ClusterControl {
  readonly #raft: RaftNode;
  readonly #nodeId: string;
  readonly #retention: (() => JoinTicket["retention"]) | undefined;
  readonly #mayGrow: boolean;

  /**
   * `retention` returns the retention settings that a joining member inherits. `mayGrow` is false for a node
   * with `--durability acked`.
   */
  constructor(raft: RaftNode, nodeId: string, retention?: () => JoinTicket["retention"], mayGrow = true) {
    this.#mayGrow = mayGrow;
    this.#retention = retention;
    this.#raft = raft;
    this.#nodeId = nodeId;
  }

  readBarrier(): Promise<void> {
    if (this.#raft.diskPressure.isPaused) return Promise.reject(new JangadaError("not_ready", PAUSED));
    return translated(this.#raft.barrier());
  }

  async status(local: boolean): Promise<ClusterStatus> {
    const status = local ? this.localStatus() : await this.#leadersStatus();
    return { ...status, clusterId: this.#raft.status().roster.clusterId };
  }

  async #leadersStatus(): Promise<NodeStatus> {
    await this.readBarrier();
    const members = await translated(this.#raft.matches());
    const status = this.localStatus();
    return { ...status, members: status.members.map((member) => ({ ...member, ...members.get(member.id) })) };
  }

  commonVersion(): Promise<number | null> {
    return this.#raft.clusterVersions.common();
  }

  /** Returns the cluster status as this node sees it, without asking the leader. */
  localStatus(): NodeStatus {
    const { leaderId, term, commit, applied, voters, learners, roster, progress } = this.#raft.status();
    const alive = new Set(this.#raft.peers().flatMap((peer) => (peer.isAlive ? [peer.id] : [])));
    const view = (id: string, role: "voter" | "learner"): MembershipView => ({
      id,
      role: id === leaderId ? "leader" : role,
      peer: roster.members[id]?.peer || null,
      alive: id === this.#nodeId || alive.has(id),
      matchIndex: progress.get(id)?.match ?? 0,
      catchUp: this.#raft.catchUps.of(id),
    });
    const members = [
      ...voters.map((id) => view(id, "voter")),
      ...learners.map((id) => view(id, "learner")),
    ].sort((a, b) => Number(a.id) - Number(b.id));
    return { nodeId: this.#nodeId, leaderId, term, commitIndex: commit, appliedIndex: applied, members };
  }

  /** Returns the members to which this node has no working connection. */
  unreachableMembers(): readonly string[] {
    return this.#raft.peers().flatMap((peer) => (isConnected(peer) ? [] : [peer.id]));
  }

  async addMember({ id, peer, tag, wantsVote }: NewMember): Promise<JoinTicket> {
    if (!this.#mayGrow)
      throw new JangadaError(
        "invalid_request",
        `--durability ${ACKED_NEEDS_SINGLE_NODE}; restart node ${this.#nodeId} with --durability fsync before adding a member`,
      );
    await translated(this.#raft.changes.add(id, { peer, tag, wantsVote }));
    // Wait until the membership change is applied here, because this node may lag behind the leader.
    await this.readBarrier();
    const { members } = this.localStatus();
    return {
      retention: this.#retention?.(),
      clusterId: this.#raft.status().roster.clusterId,
      members: members.map(({ id: member, peer: address, role }) => ({
        id: member,
        peer: address ?? "",
        role,
      })),
    };
  }

  promoteMember(id: string): Promise<void> {
    return translated(this.#raft.changes.promote(id));
  }

  removeMember(id: string): Promise<void> {
    return translated(this.#raft.changes.remove(id));
  }

  transferLeadership(to: string | null): Promise<string> {
    return translated(this.#raft.changes.transfer(to ?? "", true));
  }
}

/**
 * Awaits `work`. If it rejects with an error of the Raft layer (`ClusterError`), throws the equivalent error
 * that can be reported to clients (`JangadaError`).
 */
async function translated<Result>(work: Promise<Result>): Promise<Result> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    if (error.code === "shutdown") throw new JangadaError("shutting_down");
    if (isErrorCode(error.code)) throw new JangadaError(error.code, error.message);
    throw new JangadaError("no_leader", error.message, { cause: error });
  }
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERROR_CODES, code);
}
