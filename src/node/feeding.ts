/**
 * Sets up the part of a Raft member that streams its state and committed log entries to edge nodes, which
 * serve clients without a log of their own. This file contains only wiring.
 */

import type { RaftNode } from "../../cluster/node.ts";
import type { Replica } from "../replica/applying/replica.ts";
import type { TagRenewal } from "../replica/durability/tag-renewal.ts";
import { EdgeList } from "../replica/feed/edge-list.ts";
import { Feeds } from "../replica/feed/feeds.ts";
import type { MemberStatus } from "../replica/feed/protocol.ts";
import type { GroupControl } from "../replica/group-control.ts";
import { diskStatusOf } from "../replica/storage.ts";
import { seriesHandlers } from "../store/summaries/remote.ts";
import type { MemberPorts } from "./ports.ts";
import type { Serving } from "./serving.ts";

interface Parts {
  readonly raft: RaftNode;
  readonly replica: Replica;
  readonly cluster: GroupControl;
  readonly serving: Serving;
  readonly tagRenewal: TagRenewal;
  readonly otherNode: () => string | null;
}

export function createFeeding(
  { config: { nodeId }, storage: { log, store, space }, clock, logger, limits }: MemberPorts,
  { raft, replica, cluster, serving, tagRenewal, otherNode }: Parts,
): { readonly feeds: Feeds; readonly edges: EdgeList } {
  const { diskPressure } = raft;
  const refuses = (): MemberStatus["refuses"] => diskStatusOf(space, diskPressure).refuses;
  const feeds = new Feeds({
    nodeId,
    replica,
    log,
    tagRenewal,
    store,
    seriesHandlers: seriesHandlers(store),
    clock,
    logger,
    limits: limits.feed,
    selection: (filters) => serving.brokers.selection(filters),
    // Pass on to Raft a proposal from an edge node, which does not run Raft itself. If this node is the
    // leader, it first checks that there is enough disk space for the proposal.
    propose: (payload) => (!raft.isLeader || diskPressure.admitsProposal(payload)) && raft.propose(payload),
    submit: (command, done) => serving.submitter.submit(command, done),
    barrier: () => cluster.readBarrier(),
    refuses,
    spareBytes: () => space.freeSpace().spareBytes,
    status: () => ({
      cluster: cluster.localStatus(),
      isPaused: diskPressure.isPaused,
      isInDoubt: serving.contact.isInDoubt,
      refuses: refuses(),
      // Tell each edge node (a node without a disk, which forwards writes to a Raft member) how many bytes
      // its clients may still write. This member and all edge nodes get equal shares of the free disk space.
      // `Math.min` replaces `Infinity`, which JSON cannot represent.
      spareBytes:
        Math.min(space.bytesAbove("pause"), Number.MAX_SAFE_INTEGER) / (replica.machine.nodes.edgeCount + 1),
      diskRoom: serving.diskQuotas.freeSpace,
      beatMs: limits.feed.beatMs,
      memories: [[nodeId, serving.memory.report()], ...diskPressure.memories],
      otherNode: otherNode(),
      unreachableMembers: cluster.unreachableMembers(),
      clock: serving.clock.report(),
    }),
  });
  const peers = (): readonly string[] => raft.peers().flatMap(({ id, isAlive }) => (isAlive ? [id] : []));
  return {
    feeds,
    edges: new EdgeList({ feeds, calls: raft.calls, peers, clock, beatMs: limits.feed.beatMs }),
  };
}
