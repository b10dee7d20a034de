/**
 * Moves leadership away from a member whose disk is slow. The leader acknowledges nothing before its own
 * write has completed, so its disk delays every publish, whereas the quorum can do without a slow follower.
 */
import { SLOW_WRITE_MS } from "../../cluster/disk-health.js";
import type { RaftNode } from "../../cluster/node.js";
import { asError } from "../../common/errors.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import type { Metrics } from "../base/runtime/metrics.js";
import { areLinked, canAcknowledge, type ViewsByMember } from "./overview/members/member-views.js";
import type { MemberService } from "./service.js";

const CHECK_PERIOD_MS = 5_000;
/** How long most of the leader's writes must have been slow, so that a brief stall moves nothing. */
const SLOW_FOR_MS = 10_000;
/** How many times faster than the leader's disk another one must be. */
const FASTER_FACTOR = 4;
/** The pause between two attempts, because the leader accepts no writes while it transfers leadership. */
const RETRY_MS = 60_000;
/**
 * For how long a member that has handed over is not chosen as a successor. If leading is what makes a disk
 * slow, leadership would otherwise move back and forth.
 */
const EXCLUDED_MS = 3_600_000;

export interface SlowLeaderOptions {
  readonly nodeId: string;
  readonly raft: Pick<
    RaftNode,
    "isLeader" | "isOnlyMember" | "status" | "diskHealth" | "changes" | "catchUps"
  >;
  readonly views: () => Promise<ViewsByMember>;
  readonly clock: Pick<Clock, "every" | "monotonicMs">;
  readonly logger: Pick<Logger, "warn">;
}

export class SlowLeader implements MemberService {
  readonly #options: SlowLeaderOptions;
  #cancel: Cancel | null = null;
  #attemptedAtMs: number | null = null;
  #handovers = 0;

  constructor(options: SlowLeaderOptions) {
    this.#options = options;
  }

  /** How long ago this member last tried to hand over, or `null` if it has not since it started. */
  get handedOverMs(): number | null {
    return this.#attemptedAtMs === null ? null : this.#options.clock.monotonicMs() - this.#attemptedAtMs;
  }

  start(): void {
    this.#cancel = this.#options.clock.every(CHECK_PERIOD_MS, () => void this.#check());
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  metrics(metrics: Metrics): void {
    metrics.total(
      "raft_slow_disk_handovers",
      "Times that this member gave up leadership because its disk was slow",
      () => this.#handovers,
    );
  }

  #isDue(): boolean {
    const { raft } = this.#options;
    const mayTry = this.#cancel !== null && (this.handedOverMs ?? RETRY_MS) >= RETRY_MS;
    return mayTry && raft.isLeader && !raft.isOnlyMember && raft.diskHealth.slowForMs >= SLOW_FOR_MS;
  }

  async #check(): Promise<void> {
    const { nodeId, raft, views, clock, logger } = this.#options;
    if (!this.#isDue()) return;
    const given = await views();
    const voters = raft.status().voters;
    const successor = successorOf(nodeId, voters, given, (voter) => raft.catchUps.of(voter) === undefined);
    if (successor === undefined || !this.#isDue()) return;
    this.#attemptedAtMs = clock.monotonicMs();
    const facts = { successor, writeMs: Math.round(raft.diskHealth.condition().typicalMs ?? 0) };
    logger.warn(facts, "this node hands over leadership because its disk is slow");
    try {
      await raft.changes.transfer(successor);
      this.#handovers += 1;
    } catch (error) {
      logger.warn({ successor, reason: asError(error).message }, "the handover failed, and will be retried");
    }
  }
}

/**
 * Returns the voter with the fastest disk that should take over from `leader`, if there is one. The voters
 * with fast disks must be a majority, because every commit would otherwise still wait for a slow one. The
 * successor must reach every member that the leader does, so that none is cut off by the move.
 */
export function successorOf(
  leader: string,
  voters: readonly string[],
  views: ViewsByMember,
  isCaughtUp: (voter: string) => boolean,
): string | undefined {
  const writeMsOf = (voter: string): number => views.get(voter)?.disk.typicalMs ?? Number.POSITIVE_INFINITY;
  const writeMsMax = Math.min(SLOW_WRITE_MS, writeMsOf(leader) / FASTER_FACTOR);
  const reached = [...views.keys()].filter((member) => member === leader || areLinked(views, leader, member));
  const fast = voters.filter(
    (voter) => reached.includes(voter) && canAcknowledge(views, voter) && writeMsOf(voter) <= writeMsMax,
  );
  if (2 * fast.length <= voters.length) return undefined;
  const mayLead = (voter: string): boolean =>
    isCaughtUp(voter) &&
    views.get(voter)?.starting === null &&
    (views.get(voter)?.handedOverMs ?? EXCLUDED_MS) >= EXCLUDED_MS &&
    reached.every((member) => member === voter || areLinked(views, voter, member));
  return fast.filter(mayLead).sort((one, other) => writeMsOf(one) - writeMsOf(other))[0];
}
