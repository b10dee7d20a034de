/** Finds the next occurrence for the leader. A node with newer zone data may have accepted a zone that it lacks, so then it asks its peers. */
import type { CallAnswer, Calls } from "../../cluster/calls.js";
import { isCount } from "../../cluster/log/snapshot-meta.js";
import { RateLimitedLog } from "../../common/rate-limited-log.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { CronRule } from "../state-machine/delays/commands.js";

export interface CalendarOptions {
  /** As `nextOccurrence`. */
  readonly own: (rule: CronRule, afterMs: number) => number;
  readonly calls: Pick<Calls, "call" | "handle">;
  readonly peers: () => readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
}

const METHOD = "occurrences";
const TIMEOUT_MS = 1_000;
/** A peer names several times, because the first may have passed when the leader looks again. */
const TIMES_PER_ANSWER = 8;
const QUESTIONS_MAX = 16;
const ANSWERS_MAX = 4_096;

export class Calendar {
  readonly #options: CalendarOptions;
  readonly #log: RateLimitedLog;
  /** Both by zone and expression. */
  readonly #answers = new Map<string, readonly number[]>();
  readonly #questions = new Set<string>();

  constructor(options: CalendarOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
    options.calls.handle(METHOD, async (_, params) => {
      const { cron, zone, afterMs } = params;
      const rule = { cron: String(cron), zone: String(zone) };
      const times: number[] = [];
      while (times.length < TIMES_PER_ANSWER) {
        const nextMs = this.#own(rule, times.at(-1) ?? Number(afterMs));
        if (nextMs === null) break;
        times.push(nextMs);
      }
      return { params: { times } };
    });
  }

  /** `null` if the peers have to be asked first. */
  next(rule: CronRule, nowMs: number): number | null {
    const key = `${rule.zone}\n${rule.cron}`;
    if (this.#questions.has(key)) return null;
    const nextMs = this.#answers.get(key)?.find((ms) => ms > nowMs) ?? this.#own(rule, nowMs);
    if (nextMs === null && this.#questions.size < QUESTIONS_MAX) void this.#ask(key, rule, nowMs);
    return nextMs;
  }

  #own(rule: CronRule, afterMs: number): number | null {
    try {
      return this.#options.own(rule, afterMs);
    } catch {
      return null;
    }
  }

  async #ask(key: string, { cron, zone }: CronRule, afterMs: number): Promise<void> {
    const { calls, peers } = this.#options;
    this.#questions.add(key);
    const answers = await Promise.all(
      peers().map((peer) =>
        calls.call(peer, METHOD, { cron, zone, afterMs }, { timeoutMs: TIMEOUT_MS }).then(timesIn, () => []),
      ),
    );
    this.#questions.delete(key);
    if (this.#answers.size >= ANSWERS_MAX) this.#answers.clear();
    const times = answers.find(({ length }) => length > 0);
    if (times !== undefined) this.#answers.set(key, times);
    else
      this.#log.warn(
        zone,
        { cron, zone },
        "a schedule waits, because no running member knows its time zone; update Node, or give the schedule another zone",
      );
  }
}

function timesIn({ params }: CallAnswer): readonly number[] {
  const { times } = params;
  return Array.isArray(times) ? times.filter(isCount) : [];
}
