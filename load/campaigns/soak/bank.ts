/** Bank accounts that are stored as retained values, and the job in which a worker transfers an amount between two accounts. */
import type { PulledJob } from "../../lib/consumer-api.ts";
import {
  type Ask,
  bodyOf,
  CONFLICT,
  type Conflict,
  committing,
  readValue,
  repeatable,
} from "../../lib/retained-api.ts";
import { type Entry, OPENING_BALANCE, type Outcome, transferOf } from "./bank-audit.ts";

/** One in this many jobs first writes a note to the journal. That write succeeds only if the worker still has the job's lease. */
const ANNOUNCE_EVERY = 5;

export class Bank {
  readonly consumer: string;
  /** The topic of the jobs. A job's payload is its number, starting at 0. */
  readonly jobs: string;
  readonly journal: string;
  readonly #accounts: readonly string[];

  /** `name` is the consumer's name, and also the first level of all topics. */
  constructor(name: string, accounts: number) {
    this.consumer = name;
    this.jobs = `${name}/jobs`;
    this.journal = `${name}/journal`;
    this.#accounts = Array.from({ length: accounts }, (_, at) => `${name}/accounts/${at}`);
  }

  async open(ask: Ask): Promise<void> {
    const publish = this.#accounts.map((topic) => ({
      topic,
      payload: String(OPENING_BALANCE),
      retain: true,
    }));
    bodyOf(await ask(repeatable(committing({ publish }))), 201);
  }

  async balances(ask: Ask): Promise<number[]> {
    const balances: number[] = [];
    for (const topic of this.#accounts) balances.push(Number((await readValue(ask, topic)).payload));
    return balances;
  }

  /**
   * Performs one transfer, and retries with fresh balances after each conflict. It never checks the time, so only the
   * job's receipt stops a worker whose lease has expired. `ask` may repeat a request. Half of the jobs have no
   * Idempotency-Key, so the receipt must also prevent their duplicates.
   */
  async work(ask: Ask, { payload, attempt, receipt }: PulledJob): Promise<Outcome> {
    const job = Number(payload);
    const { from, to, amount } = transferOf(job, this.#accounts.length);
    const held = [{ consumer: this.consumer, receipt }];
    const hasKey = job % 2 === 0;
    const entryOf = (step: Entry["step"]): { topic: string; payload: string } => ({
      topic: this.journal,
      payload: JSON.stringify({ step, job, attempt, receipt } satisfies Entry),
    });
    if (job % ANNOUNCE_EVERY === 0) {
      const answer = await ask(committing({ if: held, publish: [entryOf("begun")] }));
      if (answer.status !== CONFLICT) bodyOf(answer, 201);
    }
    const change = async (
      account: number,
      by: number,
    ): Promise<Record<"topic" | "version" | "payload", string>> => {
      const topic = this.#accounts[account] ?? "";
      const { version, payload } = await readValue(ask, topic);
      return { topic, version, payload: String(Number(payload) + by) };
    };
    for (let conflicts = 0; ; conflicts++) {
      const changes = [await change(from, -amount), await change(to, amount)];
      const request = committing({
        if: changes.map(({ topic, version }) => ({ topic, version })),
        publish: [
          ...changes.map(({ topic, payload }) => ({ topic, payload, retain: true })),
          entryOf("done"),
        ],
        done: held,
      });
      const answer = await ask(hasKey ? repeatable(request) : request);
      const isCommitted = answer.status === 201;
      if (isCommitted || bodyOf<Conflict>(answer, CONFLICT).code === "lease_lost")
        return { job, receipt, isCommitted, hasKey, conflicts };
    }
  }
}
