/**
 * Tracks this node's progress in catching up with the leader, for logging and GET /readyz. It polls the
 * leader, because only the leader knows how much is left.
 */

import type { MemberCatchUp } from "../../../cluster/catch-ups.ts";
import type { RaftNode } from "../../../cluster/node.ts";
import { formatBytes } from "../../../common/format.ts";
import { IdleAwareTimer } from "../../../common/idle-aware-timer.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";

const ASK_MS = 500;
/**
 * How often an up-to-date node asks the leader whether it has fallen behind. The node asks more often until
 * it has been up to date for this long.
 */
const IDLE_POLL_MS = 5_000;
/**
 * A node that is catching up polls the leader for how much is left, and logs one line per this many
 * responses.
 */
const RESPONSES_PER_LINE = 10;

/** Formats catch-up progress, for example as `120MiB of 400MiB left by log, about 3 s`. */
export function catchUpText({ by, bytesLeft, bytesTotal, secondsLeft }: MemberCatchUp): string {
  const bytes = `${formatBytes(bytesLeft, "compact")} of ${formatBytes(bytesTotal, "compact")} left by ${by}`;
  if (secondsLeft === null) return bytes;
  return `${bytes}, about ${secondsLeft < 120 ? `${secondsLeft} s` : `${Math.round(secondsLeft / 60)} min`}`;
}

export class CatchUpWatch {
  readonly #raft: Pick<RaftNode, "matches">;
  readonly #nodeId: string;
  readonly #logger: Pick<Logger, "info">;
  #current: MemberCatchUp | undefined;
  /**
   * How many progress responses this node has received from the leader during its current catch-up. It is
   * used to log only some of them.
   */
  #responses = 0;
  /** The number of consecutive responses from the current leader that showed this node as up to date. */
  #upToDateResponses = 0;
  #timer: IdleAwareTimer | null = null;

  constructor(raft: Pick<RaftNode, "matches">, nodeId: string, logger: Pick<Logger, "info">) {
    this.#raft = raft;
    this.#nodeId = nodeId;
    this.#logger = logger;
  }

  start(clock: Clock): void {
    const restMs = (): number => (this.#upToDateResponses * ASK_MS >= IDLE_POLL_MS ? IDLE_POLL_MS : 0);
    this.#timer = new IdleAwareTimer({ clock, periodMs: ASK_MS, task: () => void this.#ask(), restMs });
  }

  stop(): void {
    this.#timer?.stop();
  }

  /**
   * Goes back to asking the leader frequently how far behind this node is. Call it when this node may have
   * fallen behind.
   */
  wake(): void {
    this.#upToDateResponses = 0;
    this.#timer?.wake();
  }

  /**
   * Appends this node's progress in catching up with the leader to a status text, as in "catching up: 120MiB
   * of 400MiB left by log". Returns `sentence` unchanged if the node is not catching up.
   */
  addTo(sentence: string): string {
    return this.#current === undefined ? sentence : `${sentence}: ${catchUpText(this.#current)}`;
  }

  async #ask(): Promise<void> {
    const reports = await this.#raft.matches().catch(() => undefined);
    const own = reports?.get(this.#nodeId);
    this.#current = own?.catchUp;
    if (own?.alive === true && this.#current === undefined) this.#upToDateResponses += 1;
    else this.wake();
    if (this.#current !== undefined) {
      if (this.#responses % RESPONSES_PER_LINE === 0)
        this.#logger.info({ ...this.#current }, this.addTo("catching up"));
      this.#responses += 1;
    } else if (this.#responses > 0 && own?.alive === true && own.matchIndex > 0) {
      this.#responses = 0;
      this.#logger.info({}, "caught up");
    }
  }
}
