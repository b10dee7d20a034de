/**
 * Refuses a command that would take its user beyond a fair share of a counted limit, such as that of topics. Like a lack of memory,
 * this is decided before the command is submitted. The limits themselves are checked elsewhere.
 */

import type { ErrorCode } from "../base/errors.js";
import { fairRoom, GROWTH_SHARE, WORK_SHARE } from "../base/limits/limits.js";
import type { Command } from "../state-machine/command.js";
import { Holdings } from "../state-machine/holdings.js";
import type { Machine } from "../state-machine/machine.js";
import type { Demand, Needs, Pool } from "../state-machine/needs.js";
import type { Done } from "./submitter.js";

const CLEAR = "delete some by retaining an empty payload";
const CANCEL = "wait until some are due, or cancel some with `jangada delayed clear`";
const END = "end some sessions with `jangada sessions rm`";

const REFUSALS: Readonly<Record<Pool, readonly [code: ErrorCode, subject: string, remedy: string]>> = {
  topics: ["too_many_topics", "topics", "delete topics or raise --max-topics"],
  retained: ["retained_full", "retained messages", CLEAR],
  retainedBytes: ["retained_full", "bytes of retained messages", CLEAR],
  delayed: ["delayed_full", "delayed messages", CANCEL],
  delayedBytes: ["delayed_full", "bytes of delayed messages", CANCEL],
  sessions: ["too_many_sessions", "sessions", END],
  subscriptions: ["too_many_subscriptions", "subscriptions", END],
  willBytes: ["too_many_sessions", "bytes of wills", END],
};

const NONE: readonly Demand[] = Object.freeze([]);

type Source = Pick<Machine, "access" | "needsOf" | "holdings">;

export class PoolWatch {
  readonly #machine: () => Source;
  readonly #topicsMax: number;
  /** The demands of commands that are submitted and not answered, or one burst would pass the share. */
  readonly #booked = new Holdings();
  readonly #bookedTopics = new Set<string | undefined>();

  /** `machine` is a getter because a snapshot replaces the machine. */
  constructor(machine: () => Source, topicsMax: number) {
    this.#machine = machine;
    this.#topicsMax = topicsMax;
  }

  hasRoom(command: Command, user: string): boolean {
    return this.#firstRefused(this.#demandsOf(this.#machine().needsOf(command)), user) === undefined;
  }

  /** Returns the callback with which to submit the command, or `null` after refusing it through `done`. */
  admit(
    command: Command,
    done: Done,
    user: string,
    needs: Needs = this.#machine().needsOf(command),
  ): Done | null {
    const demands = this.#demandsOf(needs);
    if (demands.length === 0) return done;
    const refused = this.#firstRefused(demands, user);
    if (refused !== undefined) {
      const [code, subject, remedy] = REFUSALS[refused.pool];
      const detail = `this user has its fair share of the ${this.#maxOf(refused)} ${subject}, and the rest is for other users; ${remedy}`;
      done({ kind: "failed", code, detail });
      return null;
    }
    this.#book(demands, user, 1);
    return (result) => {
      this.#book(demands, user, -1);
      done(result);
    };
  }

  #demandsOf({ demands }: Needs): readonly Demand[] {
    if (demands.length === 0 || !this.#machine().access.hasSeveralUsers) return NONE;
    const open = demands.filter(({ more, topic }) => more > 0 && !this.#bookedTopics.has(topic));
    // Several writes make their topic only once.
    return [...new Map(open.map((demand) => [demand.topic ?? demand, demand])).values()];
  }

  /** A transaction may have many demands on one pool. */
  #firstRefused(demands: readonly Demand[], user: string): Demand | undefined {
    const sums: Partial<Record<Pool, number>> = {};
    return demands.find((demand) => {
      const more = (sums[demand.pool] ?? 0) + demand.more;
      sums[demand.pool] = more;
      return !this.#fits({ ...demand, more }, user);
    });
  }

  #maxOf({ pool, max }: Demand): number {
    return pool === "topics" ? Math.min(max, this.#topicsMax) : max;
  }

  #fits(demand: Demand, user: string): boolean {
    const { pool, used, more } = demand;
    const held = this.#machine().holdings.of(user)[pool];
    return (
      this.#booked.of(user)[pool] + more <=
      fairRoom({ max: this.#maxOf(demand), used, held }, demand.isWork ? WORK_SHARE : GROWTH_SHARE)
    );
  }

  #book(demands: readonly Demand[], user: string, sign: 1 | -1): void {
    const booked = this.#booked.count(user, sign);
    for (const { pool, more, topic } of demands) {
      booked[pool] += sign * more;
      if (topic === undefined) continue;
      if (sign === 1) this.#bookedTopics.add(topic);
      else this.#bookedTopics.delete(topic);
    }
  }
}
