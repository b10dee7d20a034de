/**
 * Manages the jobs that a worker holds: extends their leases until they are acknowledged, and sends the
 * acknowledgements in batches.
 */
import { hasCode, isRetryable, JangadaError } from "../base/errors.ts";
import { pause } from "../base/retry.ts";
import { shaped } from "../base/shape.ts";
import type { MessageRecord } from "../messages/message.ts";
import type * as Wire from "../wire.ts";

type Outcome = Exclude<keyof Wire.Acknowledgement, "extend">;

export interface JobAck {
  readonly outcome: Outcome;
  readonly afterSeconds?: number | undefined;
  readonly reason?: string | undefined;
}

/** The acknowledgement that releases an unprocessed job without using up an attempt. */
export const RELEASE: JobAck = { outcome: "release" };

/** The body of `POST /consumers/NAME/ack`. */
export type Acks = Partial<Record<keyof Wire.Acknowledgement, unknown[]>>;

/**
 * Sends a request that acknowledges jobs or extends their leases, and resolves with the node's response.
 * `extension` is passed only when extending leases, and holds that request's timeouts and abort signal.
 */
export type SendAcks = (acks: Acks, extension?: Extension) => Promise<unknown>;

export interface Extension {
  readonly signal: AbortSignal;
  /**
   * The response timeout of a request that extends job leases, in milliseconds. It must leave time to try
   * another node before the leases expire.
   */
  readonly responseMsMax: number;
  /**
   * The maximum delay between retries of a request that extends job leases, in milliseconds. It must be
   * shorter than a lease. Otherwise the cluster could recover from an outage, and the leases expire, while
   * the worker is still waiting to retry.
   */
  readonly pauseMsMax: number;
}

/**
 * A message that a worker has pulled from a consumer's queue. The broker reserves it for that worker for a
 * limited time, within which the worker must acknowledge it or ask for more time.
 */
export interface Lease {
  readonly record: MessageRecord;
  readonly receipt: string;
  readonly attempt: number;
  /**
   * Whether the worker must run this job on its own. This is set if the job's lease expired in an earlier
   * attempt, which suggests that the job crashed its worker. Running it alone keeps another crash from
   * failing other jobs too.
   */
  readonly isAlone: boolean;
  /** Aborted when a node's response shows that this worker no longer holds the job's lease. */
  readonly lost: AbortController;
  /**
   * The result of the job's first acknowledgement: true if it was accepted, false if the lease was already
   * lost.
   */
  counted?: Promise<boolean>;
  /**
   * Whether a transaction that marks this job as done is in flight. Completing a job ends its lease, so a
   * concurrent request to extend the lease may be refused. While this flag is set, such a refusal is ignored.
   */
  isFinishing?: boolean;
}

interface Batch {
  readonly acks: Acks;
  /**
   * Resolves once the node has processed this batch of a worker's acknowledgements. The result holds the
   * receipts of those that came too late, when the message was no longer reserved for this worker.
   */
  readonly stale: Promise<ReadonlySet<unknown>>;
  size: number;
}

/**
 * The maximum number of acknowledgements per request. It stays far below a node's request limits, even if
 * every failure reason has the maximum length.
 */
const BATCH_ACKS_MAX = 250;
/** The length to which a job's failure reason is truncated, because a node stores no more than this. */
const REASON_LENGTH_MAX = 500;
/**
 * How many times a worker extends a job's lease within one lease duration. With three, the lease expires only
 * after two extensions in a row have failed.
 */
export const EXTENSIONS_PER_LEASE = 3;
/**
 * The maximum interval between a worker's requests to extend its job leases, however long the leases are. The
 * responses also tell the worker if a lease has ended early, for example because the consumer was deleted,
 * and it should learn that soon.
 */
const EXTEND_MS_MAX = 10_000;
const RESPONSE_MS_MIN = 1_000;
const ACK_RETRY_MS = 1_000;

export class Leases {
  readonly #send: SendAcks;
  readonly #isOver: () => boolean;
  readonly #held = new Set<Lease>();
  /**
   * Aborted when the worker holds no more jobs. This cancels any request that is still trying to extend their
   * leases.
   */
  #holding = new AbortController();
  #everyMs = EXTEND_MS_MAX;
  #extendAtMs = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #extending: Promise<void> | undefined;
  /**
   * The job acknowledgements to send in the worker's next request. They collect here while the previous
   * request is in flight.
   */
  #filling: Batch | undefined;
  #sent: Promise<unknown> = Promise.resolve();

  /**
   * Creates the object that extends a worker's job leases and sends its acknowledgements, both through
   * `send`. While the cluster is unavailable, acknowledgements are retried until `isOver` returns true.
   */
  constructor(send: SendAcks, isOver: () => boolean) {
    this.#isOver = isOver;
    this.#send = send;
  }

  /**
   * Periodically extends the leases of a newly fetched batch of jobs, which would otherwise expire after
   * `ackWaitSeconds`. Resolves once the worker has finished with all of them and their acknowledgements have
   * been sent. Call it for only one batch at a time.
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

  /** Stops asking the broker to keep a job reserved for this worker. It does not acknowledge the job. */
  drop(lease: Lease): void {
    if (!this.#held.delete(lease) || this.#held.size > 0) return;
    clearTimeout(this.#timer);
    this.#holding.abort();
  }

  /**
   * Extends the leases of the worker's jobs, if it is time to. A timer normally does this, but cannot fire
   * while jobs keep the event loop busy. The worker therefore also calls this between jobs.
   */
  async extendIfDue(): Promise<void> {
    if (performance.now() >= this.#extendAtMs) await this.#extend();
  }

  /**
   * Acknowledges a job. Resolves with false if the lease was already lost. Only the first acknowledgement of
   * a lease is sent.
   */
  acknowledge(lease: Lease, ack: JobAck): Promise<boolean> {
    if (lease.counted === undefined) {
      this.drop(lease);
      lease.counted = this.#queue(lease.receipt, ack).then((stale) => !stale.has(lease.receipt));
      // Prevent an unhandled rejection, since a worker need not await its acknowledgements. If one fails, the
      // job is redelivered.
      lease.counted.catch(() => undefined);
    }
    return lease.counted;
  }

  /**
   * Completes a job by running `commit`, which must send a transaction that includes the job's
   * acknowledgement. On success, the worker stops renewing `lease`, its reservation of the job. If `commit`
   * throws, the job stays reserved.
   */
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

  /**
   * Releases all jobs that are still held, and resolves when all acknowledgements have completed or failed.
   */
  async releaseAll(): Promise<void> {
    for (const lease of this.#held) void this.acknowledge(lease, RELEASE);
    await this.#sent;
  }

  /**
   * Returns all of the worker's jobs to the queue, even the one that the application is still processing. If
   * the application acknowledges one of them later, nothing is sent and the call resolves with false.
   */
  abandon(): Promise<void> {
    const leases = [...this.#held];
    const givenBack = this.releaseAll();
    for (const lease of leases) {
      lease.counted = Promise.resolve(false);
      this.lose(lease);
    }
    return givenBack;
  }

  #queue(receipt: string, { outcome, afterSeconds, reason }: JobAck): Batch["stale"] {
    if (this.#filling === undefined || this.#filling.size === BATCH_ACKS_MAX) {
      const acks: Acks = {};
      const stale = this.#sent.then(async () => {
        if (this.#filling?.acks === acks) this.#filling = undefined;
        return staleIn(await retryThroughOutage(() => this.#send(acks), this.#isOver));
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
      responseMsMax: Math.max(RESPONSE_MS_MIN, this.#everyMs),
      pauseMsMax: this.#everyMs / 2,
    };
    const extend = leases.map(({ receipt }) => receipt);
    const stale = await this.#send({ extend }, extension)
      .then(staleIn)
      // The request to extend the leases failed. If the consumer was deleted, they are all lost. After any
      // other error they may still be valid, so keep them and try again at the next interval.
      .catch((failure: unknown) => new Set<unknown>(hasCode(failure, "consumer_not_found") ? extend : []));
    for (const lease of leases)
      if (stale.has(lease.receipt) && this.#held.has(lease) && !lease.isFinishing) this.lose(lease);
  }
}

/**
 * Retries `send`, a request that acknowledges jobs, until it succeeds, fails permanently, or `isOver` returns
 * true. There is no time limit. Job leases do not expire while the cluster has no leader, so an
 * acknowledgement can still succeed after a long outage.
 */
export async function retryThroughOutage(
  send: () => Promise<unknown>,
  isOver: () => boolean,
): Promise<unknown> {
  for (;;) {
    try {
      return await send();
    } catch (failure) {
      // Do not retry `upgrade_pending`, which means that some nodes still run an older release. That can last
      // for days, and retrying would hide the error from the operator.
      if (!isRetryable(failure) || failure.code === "upgrade_pending" || isOver()) throw failure;
      await pause(ACK_RETRY_MS, undefined);
    }
  }
}

function staleIn(ack: unknown): ReadonlySet<unknown> {
  return new Set(shaped<Wire.Acknowledged>(ack, { stale: "object" }).stale);
}
