/**
 * Asks the Raft voters for their wall-clock times, to find a time that a majority agrees on. It also fetches
 * the leader's reading of the cluster's replicated clock, the monotonic clock that timestamps log entries.
 */

import type { ClockPoll, LeaderTime, TimeBounds } from "../common/log-time.ts";
import type { NodeId, Ticker } from "./base/types.ts";
import type { Calls } from "./calls.ts";
import type { RaftCore } from "./engine/raft-core.ts";
import { isCount, objectFields } from "./log/snapshot-meta.ts";

const METHOD = "wall-clock";
const TIMEOUT_MS_MIN = 1_000;
/**
 * The threshold for detecting that this node's wall clock jumped while it was asking the voters for their
 * times. The clock has jumped if it moved by more than this relative to the monotonic clock.
 */
const DRIFT_MS_MAX = 1_000;

type Core = Pick<RaftCore, "leaderId" | "followedTerm" | "logTime">;

interface ClockReading {
  /**
   * A voter's wall-clock time, stored as an offset from this node's monotonic clock. Adding the current
   * monotonic time gives an estimate of the voter's clock now.
   */
  readonly offsetMs: number;
  /**
   * The voter's reading of the clock that timestamps Raft log entries, or `null` if it sent none. It is
   * stored as an offset: add this node's monotonic time to estimate what that clock shows now.
   */
  readonly logOffsetMs: number | null;
  readonly ageMs: number;
}

export class WallClocks {
  readonly #id: NodeId;
  readonly #calls: Calls;
  readonly #own: Pick<Ticker, "nowMs" | "monotonicMs">;
  readonly #voters: () => readonly NodeId[];
  readonly #core: Core;
  readonly #timeoutMs: number;

  constructor(
    id: NodeId,
    calls: Calls,
    own: Pick<Ticker, "nowMs" | "monotonicMs">,
    voters: () => readonly NodeId[],
    core: Core,
    electionMs = 0,
  ) {
    this.#timeoutMs = Math.max(TIMEOUT_MS_MIN, electionMs);
    this.#id = id;
    this.#calls = calls;
    this.#own = own;
    this.#core = core;
    this.#voters = voters;
    calls.handle(METHOD, async () => ({ params: { wallMs: own.nowMs(), timeMs: null, ...core.logTime() } }));
  }

  /**
   * Asks all Raft voters for their wall-clock times. Returns an interval that contains the true time if a
   * majority of the clocks are correct, or `null` if no majority responds in time.
   *
   * `onLeaderTime` is called as soon as the leader responds. It gets the timestamp that the leader would give
   * a new log entry, so that this node can synchronize with the leader.
   */
  async poll(onLeaderTime: (time: LeaderTime) => void): Promise<ClockPoll | null> {
    const asked = this.#voters();
    const { leaderId } = this.#core;
    // Ask the leader even if it is not a known voter, because this node may not have applied its promotion
    // yet.
    if (leaderId !== "" && !asked.includes(leaderId)) void this.#ask(leaderId, onLeaderTime);
    const all = await Promise.all(asked.map((voter) => this.#ask(voter, onLeaderTime)));
    const nowMs = this.#own.monotonicMs();
    // Ignore this node's own clock reading if its wall clock jumped while it waited for the other voters. The
    // jump may have been a correction, in which case the reading was wrong. With three voters, that reading
    // and one other wrong clock would be enough to outvote the correct time.
    const isSet = ({ offsetMs }: ClockReading): boolean =>
      Math.abs(this.#own.nowMs() - nowMs - offsetMs) > DRIFT_MS_MAX;
    const responses = all.filter(
      (response, at): response is ClockReading =>
        response !== null && !(asked[at] === this.#id && isSet(response)),
    );
    const bounds = boundsOf(
      responses.map(({ offsetMs }) => nowMs + offsetMs),
      asked.length,
    );
    if (bounds === null) return null;
    const logTimesMs = responses.flatMap(({ logOffsetMs }) =>
      logOffsetMs === null ? [] : nowMs + logOffsetMs,
    );
    return {
      ...bounds,
      ageMs: Math.max(...responses.map(({ ageMs }) => ageMs)),
      term: this.#core.followedTerm,
      runningMs: boundsOf(logTimesMs, asked.length)?.latestMs ?? null,
      isAlone: asked.every((voter) => voter === this.#id),
    };
  }

  async #ask(voter: NodeId, onLeaderTime: (time: LeaderTime) => void): Promise<ClockReading | null> {
    const own = this.#own;
    const askedMs = own.monotonicMs();
    if (voter === this.#id) return { offsetMs: own.nowMs() - askedMs, logOffsetMs: null, ageMs: 0 };
    const term = this.#core.followedTerm;
    const response = await this.#calls
      .call(voter, METHOD, {}, { timeoutMs: this.#timeoutMs })
      .catch(() => null);
    const atMs = own.monotonicMs();
    const ageMs = atMs - askedMs;
    // Ignore a response that took longer than the timeout. The RPC's own timer does not guarantee this: a
    // process that resumes after being suspended may read the response before the overdue timer fires.
    if (response === null || ageMs > this.#timeoutMs) return null;
    const { wallMs, timeMs, lagMs, offsetMs } = objectFields(response.params);
    const isLeader = voter === this.#core.leaderId && term === this.#core.followedTerm;
    if (isLeader && isCount(timeMs) && isCount(lagMs))
      onLeaderTime({ timeMs, lagMs, term, ageMs, ...(typeof offsetMs === "number" && { offsetMs }) });
    if (!isCount(wallMs)) return null;
    const logOffsetMs = isCount(timeMs) ? timeMs - atMs : null;
    return { offsetMs: wallMs - atMs, logOffsetMs, ageMs };
  }
}

/**
 * Computes an interval that contains the true time if a majority of the voters have correct clocks.
 * `clocksMs` holds the times of the voters that responded, and `voters` counts all voters. Returns `null` if
 * no majority responded.
 *
 * With three voters, the times 10, 11 and 99 give the interval from 11 to 11. If only 10 and 99 are known,
 * either could be wrong, so the interval is from 10 to 99.
 */
export function boundsOf(clocksMs: readonly number[], voters: number): TimeBounds | null {
  const sorted = [...clocksMs].sort((a, b) => a - b);
  const half = Math.floor(voters / 2);
  const earliestMs = sorted.at(-1 - half);
  const latestMs = sorted[half];
  return earliestMs === undefined || latestMs === undefined ? null : { earliestMs, latestMs };
}
