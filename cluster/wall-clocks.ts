/** Asks the voters for their wall clocks, and for the log's time if they have it. */

import type { LogTime, TimeBounds } from "../common/log-time.js";
import type { NodeId, Ticker } from "./base/types.js";
import type { Calls } from "./calls.js";
import { fieldsOf, isCount } from "./log/snapshot-meta.js";

const METHOD = "wall-clock";
const TIMEOUT_MS_MIN = 1_000;
/** A wall clock that gains or loses more within one poll has been set. */
const DRIFT_MS_MAX = 1_000;

export interface ClockPoll extends TimeBounds {
  /** The asking node is the only voter. */
  readonly isAlone: boolean;
  /** A voter runs a release that does not tell the log's time. */
  readonly hasOlderVoter: boolean;
}

interface Answer {
  /** The voter's wall clock minus the local monotonic clock. */
  readonly offsetMs: number;
  readonly isOlder: boolean;
}

export class WallClocks {
  readonly #id: NodeId;
  readonly #calls: Calls;
  readonly #own: Pick<Ticker, "nowMs" | "monotonicMs">;
  readonly #voters: () => readonly NodeId[];
  readonly #timeoutMs: number;

  constructor(
    id: NodeId,
    calls: Calls,
    own: Pick<Ticker, "nowMs" | "monotonicMs">,
    voters: () => readonly NodeId[],
    logTime: () => LogTime | null = () => null,
    electionMs = 0,
  ) {
    this.#timeoutMs = Math.max(TIMEOUT_MS_MIN, electionMs);
    this.#id = id;
    this.#calls = calls;
    this.#own = own;
    this.#voters = voters;
    calls.handle(METHOD, async () => ({ params: { wallMs: own.nowMs(), timeMs: null, ...logTime() } }));
  }

  /** `null` when no majority answers in time. `onLogTime` is called with each answer that has one, and waits for no silent voter. */
  async poll(onLogTime: (time: LogTime) => void): Promise<ClockPoll | null> {
    const asked = this.#voters();
    const all = await Promise.all(asked.map((voter) => this.#ask(voter, onLogTime)));
    const nowMs = this.#own.monotonicMs();
    // If this node's clock was set meanwhile, its reading could make a majority with a clock that was never wrong at the same time.
    const isSet = ({ offsetMs }: Answer): boolean =>
      Math.abs(this.#own.nowMs() - nowMs - offsetMs) > DRIFT_MS_MAX;
    const answers = all.filter(
      (answer, at): answer is Answer => answer !== null && !(asked[at] === this.#id && isSet(answer)),
    );
    const bounds = boundsOf(
      answers.map(({ offsetMs }) => nowMs + offsetMs),
      asked.length,
    );
    const isAlone = asked.every((voter) => voter === this.#id);
    return bounds && { ...bounds, isAlone, hasOlderVoter: answers.some(({ isOlder }) => isOlder) };
  }

  async #ask(voter: NodeId, onLogTime: (time: LogTime) => void): Promise<Answer | null> {
    const own = this.#own;
    const askedMs = own.monotonicMs();
    if (voter === this.#id) return { offsetMs: own.nowMs() - askedMs, isOlder: false };
    const answer = await this.#calls
      .call(voter, METHOD, {}, { timeoutMs: this.#timeoutMs })
      .catch(() => null);
    const atMs = own.monotonicMs();
    // A node that was frozen may read an old answer before its timer runs.
    if (answer === null || atMs - askedMs > this.#timeoutMs) return null;
    const { wallMs, timeMs, lagMs, offsetMs } = fieldsOf(answer.params);
    if (isCount(timeMs) && isCount(lagMs))
      onLogTime({ timeMs, lagMs, ...(typeof offsetMs === "number" && { offsetMs }) });
    return isCount(wallMs) ? { offsetMs: wallMs - atMs, isOlder: timeMs === undefined } : null;
  }
}

/** More than half of `voters` clocks have reached the earliest time, and more than half have not passed the latest. `null` for too few. */
export function boundsOf(clocksMs: readonly number[], voters: number): TimeBounds | null {
  const sorted = [...clocksMs].sort((a, b) => a - b);
  const half = Math.floor(voters / 2);
  const [earliestMs, latestMs] = [sorted.at(-1 - half), sorted[half]];
  return earliestMs === undefined || latestMs === undefined ? null : { earliestMs, latestMs };
}
