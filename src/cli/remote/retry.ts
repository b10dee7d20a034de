/** The retry policy, with full jitter so that clients do not all return at once. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Clock } from "../../runtime/clock.js";
import { type Random, systemRandom } from "../../runtime/random.js";
import { ClientFailure } from "../base/failure.js";
import { note } from "../base/output.js";

const FIRST_CEILING_MS = 500;
const CEILING_MS_MAX = 30_000;

/** A wait before attempt `attempt` (1 is the first repeat): anything from 0 to a ceiling that doubles, milliseconds. */
export function fullJitterMs(random: Random, attempt: number): number {
  return random.unit() * Math.min(CEILING_MS_MAX, FIRST_CEILING_MS * 2 ** (attempt - 1));
}

/** The node's Retry-After, if any, plus jitter. */
export function waitMs(random: Random, attempt: number, failure: unknown): number {
  const asked = failure instanceof ClientFailure ? (failure.retryAfterMs ?? 0) : 0;
  return Math.min(asked, CEILING_MS_MAX) + fullJitterMs(random, attempt);
}

/**
 * Whether a retry may succeed. `hasAnswered`: the node has answered before, so an unreachable node is down and not a
 * wrong address.
 */
export function isWorthRetrying(failure: unknown, hasAnswered: boolean): failure is ClientFailure {
  if (!(failure instanceof ClientFailure)) return false;
  return failure.retryable || (hasAnswered && failure.code === "unreachable");
}

/** Attempts for a node that has not answered yet. */
const ATTEMPTS_MAX = 5;
/** The time limit for a node that has never answered; the user is waiting. */
const TRYING_MS_MAX = 30_000;
/**
 * The time limit for a node that has answered before: a slow restart takes 30 s, and an election may follow.
 */
const AWAY_MS_MAX = 60_000;

/** Runs any request, and again after the wait that the node asks for. Throws the last failure. */
export async function withRetryAfter<Result>(task: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await task();
    } catch (failure) {
      if (!(failure instanceof ClientFailure && failure.asksToWait) || attempt === ATTEMPTS_MAX)
        throw failure;
      if (attempt === 1) note(`waiting for the node: ${failure.message}`);
      await sleep(waitMs(systemRandom, attempt, failure));
    }
  }
}

export interface RetryPorts {
  readonly random: Random;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Called once a request, when a node that has answered before stays unavailable. */
  readonly onAway: (failure: ClientFailure) => void;
}

/** Runs idempotent requests to one node, and runs them again after failures that may pass. */
export class Retries {
  readonly #ports: RetryPorts;
  #hasAnswered = false;

  constructor(ports: RetryPorts) {
    this.#ports = ports;
  }

  /**
   * Retries `task` while that may help. Throws the last failure, or the last with an unknown outcome: a later
   * refusal does not rule out an earlier success.
   */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    const { random, clock, onAway } = this.#ports;
    let firstFailureMs: number | undefined;
    let open: ClientFailure | undefined;
    for (let attempt = 1; ; attempt += 1) {
      try {
        const result = await task();
        this.#hasAnswered = true;
        return result;
      } catch (failure) {
        if (failure instanceof ClientFailure && failure.mayBeDone) open = failure;
        // A node that holds the user to a rate is not away, however long a large batch takes to pay for.
        if (failure instanceof ClientFailure && failure.code === "rate_limited") firstFailureMs = undefined;
        firstFailureMs ??= clock.monotonicMs();
        const tryingMs = clock.monotonicMs() - firstFailureMs;
        const isWorthIt = this.#hasAnswered
          ? tryingMs < AWAY_MS_MAX
          : attempt < ATTEMPTS_MAX && tryingMs < TRYING_MS_MAX;
        if (!isWorthRetrying(failure, this.#hasAnswered) || !isWorthIt) throw outcomeOf(failure, open);
        if (this.#hasAnswered && attempt === 2) onAway(failure);
        await sleep(waitMs(random, attempt, failure));
      }
    }
  }
}

/** The failure to report; `open` is the last one with an unknown outcome. */
function outcomeOf(last: unknown, open: ClientFailure | undefined): unknown {
  if (open === undefined || open === last || !(last instanceof ClientFailure)) return last;
  return new ClientFailure(open.code, `${open.message}; the last try: ${last.code}`);
}
