/** A member with a fake Raft core. The test controls its role, its view of the peers, and the outcome of its proposals. */

import type { ClusterError } from "../../cluster/base/errors.ts";
import {
  EMPTY_CONF_STATE,
  type MembershipChange,
  type Roster,
  type RosterMember,
} from "../../cluster/base/types.ts";
import { DiskHealth } from "../../cluster/disk-health.ts";
import type { MemberProgress } from "../../cluster/engine/patches/engine-state.ts";
import type { CoreStatus } from "../../cluster/engine/raft-core.ts";
import type { MetPeer } from "../../cluster/known-peers.ts";
import { Leadership } from "../../cluster/leadership.ts";
import { MemberChanges } from "../../cluster/member-changes.ts";
import { RaftMembership } from "../../cluster/membership.ts";
import type { CallingPeers } from "./calling-peers.ts";
import { type HandTicker, TICK_MS, turnOfLoop } from "./memory-group.ts";

export const member = (id: string, tag = `t${id}`, wantsVote = true): RosterMember => ({
  peer: `h${id}:1`,
  tag,
  wantsVote,
});
export const rosterOf = (...ids: string[]): Roster => ({
  clusterId: "c",
  members: Object.fromEntries(ids.map((id) => [id, member(id)])),
  removed: ["9"],
});

export class PlayedMember {
  readonly membership = new RaftMembership();
  readonly met = new Map<string, MetPeer>();
  /** The members' addresses, as reported by other peers. */
  readonly told = new Map<string, string>();
  readonly progress = new Map<string, MemberProgress>();
  readonly proposed: MembershipChange[] = [];
  readonly transfers: string[] = [];
  dead = new Set<string>();
  /** The peers that do not support the current cluster version. */
  readonly older = new Set<string>();
  isLeader: boolean;
  leaderId: string;
  isTransferring = false;
  /** If set, the Raft core rejects membership changes. */
  isBusy = false;
  /** If set, a proposal is applied immediately. */
  isQuick = true;
  lastIndex = 100;
  readonly changes: MemberChanges;

  constructor(
    peers: CallingPeers,
    id: string,
    leaderId: string,
    voters: readonly string[],
    roster = rosterOf(...voters),
  ) {
    this.isLeader = id === leaderId;
    this.leaderId = leaderId;
    this.membership.reset(1, { ...EMPTY_CONF_STATE, voters, roster });
    for (const voter of voters) this.progress.set(voter, { match: 100, awaitsSnapshot: false });
    const leadership = new Leadership({
      id,
      core: { isLeader: true, term: 1, status: () => this.status() },
      voters: () => this.membership.current.voters,
      isAlive: (other) => !this.dead.has(other),
      catchUps: { of: () => undefined },
      diskPressure: { diskOf: () => undefined },
      diskHealth: new DiskHealth(peers.ticker, TICK_MS, () => undefined),
      transfer: (to) => this.changes.transfer(to),
      electionMs: 1_000,
      monotonicMs: peers.ticker.monotonicMs,
      onWarning: () => undefined,
    });
    this.changes = new MemberChanges({
      id,
      calls: peers.join(id),
      membership: this.membership,
      status: () => this.status(),
      lastIndex: () => this.lastIndex,
      propose: (change) => this.#propose(change),
      transferLeader: (to) => this.transfers.push(to),
      successor: () => leadership.successor(),
      met: (other) => this.met.get(other),
      onMoved: (other, address) => this.told.set(other, address),
      isAlive: (other) => !this.dead.has(other),
      mayVote: (other) => !this.older.has(other),
      after: (delayMs, task) => peers.ticker.after(delayMs, task),
      monotonicMs: peers.ticker.monotonicMs,
    });
  }

  status(): CoreStatus {
    return {
      role: this.isLeader ? "leader" : "follower",
      leaderId: this.leaderId,
      term: 1,
      commit: this.lastIndex,
      applied: this.lastIndex,
      progress: this.progress,
      isTransferring: this.isTransferring,
    };
  }

  /** Applies a log entry that contains `change`. */
  apply(change: MembershipChange | null, index = this.lastIndex): void {
    if (change !== null) this.membership.changed(index, this.#votesAfter(change), change);
    this.changes.applied(index, change);
  }

  #propose(change: MembershipChange): number | null {
    if (this.isBusy) return null;
    this.proposed.push(change);
    this.lastIndex += 1;
    const index = this.lastIndex;
    if (this.isQuick) queueMicrotask(() => this.apply(change, index));
    return index;
  }

  #votesAfter({ kind, id }: MembershipChange) {
    const { voters, learners } = this.membership.current;
    const without = { voters: voters.filter((v) => v !== id), learners: learners.filter((l) => l !== id) };
    if (kind === "update") return { ...EMPTY_CONF_STATE, voters, learners };
    if (kind === "add-learner")
      return { ...EMPTY_CONF_STATE, ...without, learners: [...without.learners, id] };
    if (kind === "promote") return { ...EMPTY_CONF_STATE, ...without, voters: [...without.voters, id] };
    return { ...EMPTY_CONF_STATE, ...without };
  }
}

/** Ticks until the promise settles, and returns its value or its error code. */
export async function outcomeOf<Result>(
  ticker: HandTicker,
  promise: Promise<Result>,
): Promise<Result | string> {
  let result: { value: Result | string } | null = null;
  promise.then(
    (value) => {
      result = { value };
    },
    (error: ClusterError) => {
      result = { value: error.code };
    },
  );
  for (let turn = 0; turn < 200 && result === null; turn += 1) {
    await turnOfLoop();
    if (result === null) ticker.tick();
  }
  if (result === null) throw new Error("it never settles");
  return (result as { value: Result | string }).value;
}
