/**
 * The peer RPCs used by a member with corrupt files: fetching intact message blocks from other members, and
 * asking whether another member is healthy enough to become the leader.
 */
import { ClusterError } from "../../../cluster/base/errors.js";
import { isCount } from "../../../cluster/log/snapshot-meta.js";
import type { RaftNode } from "../../../cluster/node.js";
import type { CallParams } from "../../../cluster/transport/transport.js";
import { systemCode } from "../../../common/errors.js";
import type { BlockQuery, BlockSource, Repairs } from "../../store/repairs.js";

const BLOCKS = "message-blocks";
const IS_DAMAGED = "is-damaged";
const BLOCKS_TIMEOUT_MS = 10_000;
const IS_DAMAGED_TIMEOUT_MS = 2_000;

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
  #isHandingOver = false;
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

  /**
   * Transfers leadership away from this member. The target must be a voter with intact files and free disk
   * space, so that leadership does not keep moving when every member is unhealthy. Never rejects.
   */
  async handOver(): Promise<void> {
    const { raft, nodeId } = this.#options;
    if (!raft.isLeader || this.#isHandingOver) return;
    this.#isHandingOver = true;
    const { voters, progress, commit } = raft.status();
    // Skip voters that are catching up, because a transfer blocks all writes until its target has caught up.
    const isCurrent = (voter: string): boolean =>
      (progress.get(voter)?.match ?? 0) >= commit || raft.catchUps.of(voter) === undefined;
    const match = (voter: string): number => progress.get(voter)?.match ?? 0;
    const others = voters.filter((voter) => voter !== nodeId && isCurrent(voter));
    for (const voter of others.sort((a, b) => match(b) - match(a))) {
      if (!(await this.#isFit(voter))) continue;
      if (raft.isLeader && !this.#isStopped) await raft.changes.transfer(voter).catch(() => undefined);
      break;
    }
    this.#isHandingOver = false;
  }

  stop(): void {
    const { raft } = this.#options;
    this.#isStopped = true;
    for (const { id } of raft.peers()) raft.calls.giveUp(id, BLOCKS);
  }

  #isAlive(member: string): boolean {
    return this.#options.raft.peers().some(({ id, isAlive }) => id === member && isAlive);
  }

  async #isFit(voter: string): Promise<boolean> {
    const { calls, diskPressure } = this.#options.raft;
    if (!this.#isAlive(voter) || (diskPressure.diskOf(voter)?.state ?? "ok") !== "ok") return false;
    return calls.call(voter, IS_DAMAGED, {}, { timeoutMs: IS_DAMAGED_TIMEOUT_MS }).then(
      ({ params }) => params["isDamaged"] === false,
      // A voter on an older release cannot say whether its files are corrupt, and responds with
      // `call_failed`. Let it become leader anyway. The check keeps two corrupt members from handing
      // leadership back and forth, and an older release never gives up leadership because of corruption.
      (error: unknown) => systemCode(error) === "call_failed",
    );
  }
}

function queryOf({ after, through, topicIds }: CallParams): BlockQuery {
  const isList = topicIds === null || (Array.isArray(topicIds) && topicIds.every(isCount));
  if (isCount(after) && isCount(through) && after < through && isList)
    return { after, through, topicIds: topicIds as number[] | null };
  throw new ClusterError("call_failed", "the request for blocks is malformed");
}
