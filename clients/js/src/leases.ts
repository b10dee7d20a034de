/** The jobs that a worker holds: extends their leases until they are answered, and sends the answers in batches. */
import { hasCode, isRetryable, JangadaError } from "./errors.js";
import type { MessageRecord } from "./message.js";
import { pause } from "./retry.js";
import { shaped } from "./shape.js";
import type * as Wire from "./wire.js";

type Outcome = Exclude<keyof Wire.Acknowledgement, "extend">;

export interface Answer {
  readonly outcome: Outcome;
  readonly afterSeconds?: number | undefined;
  readonly reason?: string | undefined;
}

/** For a job that was not worked on. It spends no attempt. */
export const GIVE_BACK: Answer = { outcome: "release" };

/** The body of `POST /consumers/NAME/ack`. */
export type Acks = Partial<Record<keyof Wire.Acknowledgement, unknown[]>>;

/** Resolves with the node's answer. With `extension`, it should give up when the signal is aborted. */
export type SendAcks = (acks: Acks, extension?: Extension) => Promise<unknown>;

export interface Extension {
  readonly signal: AbortSignal;
  /** A silent node must be left while there is still time to ask another. */
  readonly answerMsMax: number;
  /** A lease runs on once the cluster is back, so the pauses between tries must stay shorter than it. */
  readonly pauseMsMax: number;
}

/** One attempt at one message. */
export interface Lease {
  readonly record: MessageRecord;
  readonly receipt: string;
  readonly attempt: number;
  /** Its lease has run out before, so it may be the job that crashes workers. */
  readonly isAlone: boolean;
  /** Aborted when an extension or a transaction finds the receipt stale. */
  readonly lost: AbortController;
  /** The result of its first answer. */
  counted?: Promise<boolean>;
  /** A transaction with its `done` is under way, so a stale receipt may mean success. */
  isFinishing?: boolean;
}

interface Batch {
  readonly acks: Acks;
  /** The stale receipts. */
  readonly stale: Promise<ReadonlySet<unknown>>;
  size: number;
}

/** Far below a node's limits for one request, also with the longest reasons. */
const BATCH_ANSWERS_MAX = 250;
/** A node keeps no more of a reason. */
const REASON_LENGTH_MAX = 500;
/** Two extensions may fail before a lease ends. */
export const EXTENSIONS_PER_LEASE = 3;
/** Also a long lease is extended this often, so that the worker soon learns of a seek or a removal. */
const EXTEND_MS_MAX = 10_000;
const ANSWER_MS_MIN = 1_000;
const ANSWER_AGAIN_MS = 1_000;

export class Leases {
  readonly #send: SendAcks;
  readonly #isOver: () => boolean;
  readonly #held = new Set<Lease>();
  /** Ends the extension under way when nothing is held any more. */
  #holding = new AbortController();
  #everyMs = EXTEND_MS_MAX;
  #extendAtMs = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #extending: Promise<void> | undefined;
  /** Collects answers while the batch before it is under way. */
  #filling: Batch | undefined;
  #sent: Promise<unknown> = Promise.resolve();

  /** Answers are repeated through an outage of any length, until `isOver` says that the worker wants to stop. */
  constructor(send: SendAcks, isOver: () => boolean) {
    this.#isOver = isOver;
    this.#send = send;
  }

  /**
   * Takes the leases of one pull. Those of the pull before must have been answered or dropped. Resolves when none is held
   * any more, and their answers have arrived or failed.
   */
  async hold(leases: readonly Lease[], ackWaitSeconds: number): Promise<void> {
    for (const lease of leases) this.#held.add(lease);
    this.#holding = new AbortController();
    this.#everyMs = Math.min(EXTEND_MS_MAX, (ackWaitSeconds * 1_000) / EXTENSIONS_PER_LEASE);
    this.#extendAtMs = performance.now() + this.#everyMs;
    this.#plan();
    await new Promise((resolve) => this.#holding.signal.addEventListener("abort", resolve));
    await this.#sent;
  }

  has(lease: Lease): boolean {
    return this.#held.has(lease);
  }

  /** The lease is not extended any more. */
  drop(lease: Lease): void {
    if (!this.#held.delete(lease) || this.#held.size > 0) return;
    clearTimeout(this.#timer);
    this.#holding.abort();
  }

  /** Work that never yields to the event loop keeps the timer from firing, so the loop calls this between jobs. */
  async extendIfDue(): Promise<void> {
    if (performance.now() >= this.#extendAtMs) await this.#extend();
  }

  /** Resolves with false for a stale receipt. Only a lease's first answer is sent. */
  answer(lease: Lease, answer: Answer): Promise<boolean> {
    if (lease.counted === undefined) {
      this.drop(lease);
      lease.counted = this.#queue(lease.receipt, answer).then((stale) => !stale.has(lease.receipt));
      // A worker need not await its answers. If one fails, the job comes again.
      lease.counted.catch(() => undefined);
    }
    return lease.counted;
  }

  /** Answers by a transaction, which `commit` sends. The lease is extended meanwhile, and goes on if that throws. */
  async finish(lease: Lease, commit: () => Promise<unknown>): Promise<void> {
    lease.isFinishing = true;
    try {
      await commit();
      lease.counted = Promise.resolve(true);
      this.drop(lease);
    } finally {
      lease.isFinishing = false;
    }
  }

  lose(lease: Lease): void {
    this.drop(lease);
    lease.lost.abort(new JangadaError("lease_lost", "the job's lease has ended: another worker may get it"));
  }

  /** Gives back what is still held, and resolves when all answers have arrived or failed. */
  async giveBack(): Promise<void> {
    for (const lease of this.#held) void this.answer(lease, GIVE_BACK);
    await this.#sent;
  }

  /** Gives back even the job that is being worked on, whose answer then counts as too late. */
  abandon(): Promise<void> {
    const leases = [...this.#held];
    const givenBack = this.giveBack();
    for (const lease of leases) {
      lease.counted = Promise.resolve(false);
      this.lose(lease);
    }
    return givenBack;
  }

  #queue(receipt: string, { outcome, afterSeconds, reason }: Answer): Batch["stale"] {
    if (this.#filling === undefined || this.#filling.size === BATCH_ANSWERS_MAX) {
      const acks: Acks = {};
      const stale = this.#sent.then(async () => {
        if (this.#filling?.acks === acks) this.#filling = undefined;
        return staleIn(await throughOutage(() => this.#send(acks), this.#isOver));
      });
      this.#sent = stale.catch(() => undefined);
      this.#filling = { acks, stale, size: 0 };
    }
    const batch = this.#filling;
    const isBare = afterSeconds === undefined && reason === undefined;
    const entries = batch.acks[outcome] ?? [];
    entries.push(isBare ? receipt : { receipt, afterSeconds, reason: reason?.slice(0, REASON_LENGTH_MAX) });
    batch.acks[outcome] = entries;
    batch.size += 1;
    return batch.stale;
  }

  #plan(): void {
    clearTimeout(this.#timer);
    if (this.#held.size === 0) return;
    this.#timer = setTimeout(() => void this.#extend(), this.#extendAtMs - performance.now());
  }

  #extend(): Promise<void> {
    this.#extending ??= this.#extendHeld().finally(() => {
      this.#extending = undefined;
      this.#plan();
    });
    return this.#extending;
  }

  async #extendHeld(): Promise<void> {
    const leases = [...this.#held];
    if (leases.length === 0) return;
    this.#extendAtMs = performance.now() + this.#everyMs;
    const extension = {
      signal: this.#holding.signal,
      answerMsMax: Math.max(ANSWER_MS_MIN, this.#everyMs),
      pauseMsMax: this.#everyMs / 2,
    };
    const extend = leases.map(({ receipt }) => receipt);
    const stale = await this.#send({ extend }, extension)
      .then(staleIn)
      // After any other failure the leases may still hold, and the next extension tries again.
      .catch((failure: unknown) => new Set<unknown>(hasCode(failure, "consumer_not_found") ? extend : []));
    for (const lease of leases)
      if (stale.has(lease.receipt) && this.#held.has(lease) && !lease.isFinishing) this.lose(lease);
  }
}

/** Time without a leader does not count against a lease, so an answer is worth sending however late it is. */
export async function throughOutage(send: () => Promise<unknown>, isOver: () => boolean): Promise<unknown> {
  for (;;) {
    try {
      return await send();
    } catch (failure) {
      // An upgrade can take days, and waits for an operator who has to be told.
      if (!isRetryable(failure) || failure.code === "upgrade_pending" || isOver()) throw failure;
      await pause(ANSWER_AGAIN_MS, undefined);
    }
  }
}

function staleIn(answer: unknown): ReadonlySet<unknown> {
  return new Set(shaped<Wire.Acknowledged>(answer, { stale: "object" }).stale);
}
