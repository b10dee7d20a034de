/**
 * The peer RPCs used by a member with corrupt files: fetching intact message blocks from other members, and
 * asking whether another member has corrupt files too.
 */
import { ClusterError } from "../../../cluster/base/errors.ts";
import { isCount } from "../../../cluster/log/snapshot-meta.ts";
import type { RaftNode } from "../../../cluster/node.ts";
import type { CallParams } from "../../../cluster/transport/transport.ts";
import type { BlockQuery, BlockSource, Repairs } from "../../store/repairs.ts";

const BLOCKS = "message-blocks";
const IS_DAMAGED = "is-damaged";
const BLOCKS_TIMEOUT_MS = 10_000;
/** This is shorter than a follower waits for its snapshot, because the leader asks before it sends one. */
const IS_DAMAGED_TIMEOUT_MS = 1_000;

export interface RepairPeersOptions {
  readonly nodeId: string;
  readonly raft: RaftNode;
  /**
   * Returns the part of the message store that supplies intact data to peers with corrupt files. Returns
   * `undefined` while this member's own copy of the messages is missing.
   */
  readonly repairs: () => Repairs | undefined;
  readonly isDamaged: () => boolean;
}

export class RepairPeers {
  readonly #options: RepairPeersOptions;
  #isStopped = false;

  constructor(options: RepairPeersOptions) {
    this.#options = options;
    const { raft, repairs, isDamaged } = options;
    raft.calls.handle(IS_DAMAGED, async () => ({ params: { isDamaged: isDamaged() } }));
    raft.calls.handle(BLOCKS, async (_from, params) => {
      const before = repairs();
      const page = await before?.blocks(queryOf(params));
      // Fail if this member's messages are missing or were replaced during the read. The requesting peer
      // would take an empty response to mean that retention has removed them.
      if (page === undefined || repairs() !== before)
        throw new ClusterError("call_failed", "this member is replacing its messages");
      return { params: { next: page.next, isDamaged: page.isDamaged }, bytes: page.bytes };
    });
  }

  /**
   * Returns a source of message blocks for each other member. Members that are down are included, because one
   * of them may come back with the only intact copy.
   */
  sources(): BlockSource[] {
    const { raft, nodeId } = this.#options;
    const { voters, learners } = raft.status();
    const others = [...voters, ...learners].filter((member) => member !== nodeId);
    return others.map((member) => async (query) => {
      if (this.#isStopped || !this.#isAlive(member)) throw new Error(`node ${member} is out of reach`);
      const options = { timeoutMs: BLOCKS_TIMEOUT_MS, isBulk: true };
      const { params, bytes } = await raft.calls.call(member, BLOCKS, { ...query }, options);
      const { next, isDamaged } = params;
      if (!isCount(next)) throw new Error(`the response of node ${member} is malformed`);
      return { bytes, next, isDamaged: isDamaged === true };
    });
  }

  /** Asks a member whether it has corrupt files. Resolves to `null` if it does not respond. */
  isDamaged(member: string): Promise<boolean | null> {
    return this.#options.raft.calls.call(member, IS_DAMAGED, {}, { timeoutMs: IS_DAMAGED_TIMEOUT_MS }).then(
      ({ params }) => params["isDamaged"] !== false,
      () => null,
    );
  }

  stop(): void {
    const { raft } = this.#options;
    this.#isStopped = true;
    for (const { id } of raft.peers()) raft.calls.giveUp(id, BLOCKS);
  }

  #isAlive(member: string): boolean {
    return this.#options.raft.peers().some(({ id, isAlive }) => id === member && isAlive);
  }
}

function queryOf({ after, through, topicIds }: CallParams): BlockQuery {
  const isList = topicIds === null || (Array.isArray(topicIds) && topicIds.every(isCount));
  if (isCount(after) && isCount(through) && after < through && isList)
    return { after, through, topicIds: topicIds as number[] | null };
  throw new ClusterError("call_failed", "the request for blocks is malformed");
}
