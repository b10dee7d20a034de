/** The stores, limits and callbacks with which a member of a Raft group is created. */

import type { EngineLimits, GroupId, LogIndex, NodeId, Ticker } from "./base/types.ts";
import type { ProposalNamer } from "./commit-watch.ts";
import type { CopyFlag } from "./copy-guard.ts";
import type { Space } from "./disk-pressure.ts";
import type { Timestamper } from "./engine/raft-core.ts";
import type { LogStore } from "./log/log-store.ts";
import type { SnapshotStore } from "./log/snapshot-store.ts";
import type { CrashPoint, ReadyLoopOptions } from "./ready-loop.ts";
import type { StateMachine } from "./state-machine.ts";
import type { Transport } from "./transport/transport.ts";

export interface RaftNodeLimits extends EngineLimits {
  readonly tickMs: number;
  /** The number of bytes by which the log may grow before a snapshot is taken and the log is compacted. */
  readonly snapshotLogBytes: number;
  /** The combined rate limit of all snapshot transfers to peers. */
  readonly snapshotBytesPerSecondMax: number;
}

export interface RaftNodeOptions {
  readonly id: NodeId;
  /** A random value that identifies this node's data directory, generated when the directory was created. */
  readonly tag: string;
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  readonly dating?: Timestamper;
  readonly nameOf: ProposalNamer;
  /**
   * Returns when to sync an append of `entries`, by default at once. A new term, a new vote and a snapshot
   * are always synced at once.
   */
  readonly syncTimingOf?: ReadyLoopOptions["syncTimingOf"];
  /**
   * Whether the state was restored from a backup. If so and there is no log, a new Raft group is bootstrapped
   * from that state.
   */
  readonly isRestored?: boolean;
  readonly copyFlag?: CopyFlag;
  readonly space?: Space | undefined;
  /**
   * Returns the oldest log index that an edge node has yet to receive from this node, or `null` if no entries
   * need to be kept. Edge nodes follow the log without being Raft members. Log compaction tries to keep the
   * entries from that index on.
   */
  readonly readersNeedFrom?: () => LogIndex | null;
  /** The newest cluster version that the state machine supports. */
  readonly clusterVersion: number;
  /** Returns the cluster version in effect, according to the entries that this node has applied. */
  readonly activeClusterVersion: () => number;
  readonly transport: Transport;
  readonly group: GroupId;
  readonly ticker: Ticker;
  readonly random: () => number;
  readonly limits: RaftNodeLimits;
  readonly onWarning: (facts: object, text: string) => void;
  /**
   * Called at most once when the node must stop, because replication failed or the node is no longer a
   * member.
   */
  readonly onFailed: (error: Error) => void;
  /** Called when the leader changes or is re-elected. `leaderId` is "" if there is no leader. */
  readonly onLeader?: (leaderId: NodeId | "") => void;
  /** Called after each durable log append with the time that it took. */
  readonly onAppended?: (seconds: number) => void;
  readonly onSnapshot?: (index: LogIndex) => void;
  /** Called after a snapshot from a peer has replaced this node's state. */
  readonly onInstalled?: (index: LogIndex) => void;
  readonly crashPoint?: (point: CrashPoint) => void;
}
