/**
 * Polls the voters for their wall-clock times, and the leader for the log time (the monotonic clock written
 * into log entries).
 */

import type { ClockPoll, LeaderTime, TimeBounds } from "../common/log-time.js";
import type { NodeId, Ticker } from "./base/types.js";
import type { Calls } from "./calls.js";
import { isCount, objectFields } from "./log/snapshot-meta.js";
import type { RaftCore } from "./raft-core.js";

const METHOD = "wall-clock";
const TIMEOUT_MS_MIN = 1_000;
/**
 * The maximum drift between the wall clock and the monotonic clock during one poll. A larger difference means
 * that the wall clock was stepped.
 */
const DRIFT_MS_MAX = 1_000;

type Core = Pick<RaftCore, "leaderId" | "followedTerm" | "logTime">;

interface ClockReading {
  /** The voter's wall clock minus the local monotonic clock. */
  readonly offsetMs: number;
  /** The voter's log time minus the local monotonic clock, or `null` if the voter reported no log time. */
  readonly logOffsetMs: number | null;
  readonly ageMs: number;
  readonly isOlder: boolean;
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
   * Polls all voters' clocks, and returns the time bounds that a majority supports, or `null` if no majority
   * responds in time. Calls `onLeaderTime` as soon as the leader responds, without waiting for the other
   * voters.
   */
  async poll(onLeaderTime: (time: LeaderTime) => void): Promise<ClockPoll | null> {
    const asked = this.#voters();
    const { leaderId } = this.#core;
    // Ask the leader even if it is not a known voter, because this node may not have applied its promotion
    // yet.
    if (leaderId !== "" && !asked.includes(leaderId)) void this.#ask(leaderId, onLeaderTime);
    const all = await Promise.all(asked.map((voter) => this.#ask(voter, onLeaderTime)));
    const nowMs = this.#own.monotonicMs();
    // Discard this node's reading if its wall clock was stepped during the poll. Otherwise two clocks that
    // were wrong at different moments could form a majority.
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
      hasOlderVoter: responses.some(({ isOlder }) => isOlder),
    };
  }

  async #ask(voter: NodeId, onLeaderTime: (time: LeaderTime) => void): Promise<ClockReading | null> {
    const own = this.#own;
    const askedMs = own.monotonicMs();
    if (voter === this.#id)
      return { offsetMs: own.nowMs() - askedMs, logOffsetMs: null, ageMs: 0, isOlder: false };
    const term = this.#core.followedTerm;
    const response = await this.#calls
      .call(voter, METHOD, {}, { timeoutMs: this.#timeoutMs })
      .catch(() => null);
    const atMs = own.monotonicMs();
    const ageMs = atMs - askedMs;
    // Check the timeout explicitly, because a process that was suspended may read a stale response before its
    // timer fires.
    if (response === null || ageMs > this.#timeoutMs) return null;
    const { wallMs, timeMs, lagMs, offsetMs } = objectFields(response.params);
    const isLeader = voter === this.#core.leaderId && term === this.#core.followedTerm;
    if (isLeader && isCount(timeMs) && isCount(lagMs))
      onLeaderTime({ timeMs, lagMs, term, ageMs, ...(typeof offsetMs === "number" && { offsetMs }) });
    if (!isCount(wallMs)) return null;
    const logOffsetMs = isCount(timeMs) ? timeMs - atMs : null;
    return { offsetMs: wallMs - atMs, logOffsetMs, ageMs, isOlder: timeMs === undefined };
  }
}

/**
 * Returns the time bounds that a majority supports: more than half of all `voters` have a clock at or after
 * `earliestMs`, and more than half at or before `latestMs`. Returns `null` if there are too few readings for
 * a majority.
 */
export function boundsOf(clocksMs: readonly number[], voters: number): TimeBounds | null {
  const sorted = [...clocksMs].sort((a, b) => a - b);
  const half = Math.floor(voters / 2);
  const earliestMs = sorted.at(-1 - half);
  const latestMs = sorted[half];
  return earliestMs === undefined || latestMs === undefined ? null : { earliestMs, latestMs };
}
