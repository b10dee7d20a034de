/**
 * A worker's pull loop. It pulls a consumer's jobs, reconnects after failures, and extends the leases of the
 * jobs that it holds.
 */

import { JangadaError } from "../base/errors.ts";
import { pause } from "../base/retry.ts";
import { shaped } from "../base/shape.ts";
import { checkedRecord } from "../messages/message.ts";
import type * as Wire from "../wire.ts";
import { EXTENSIONS_PER_LEASE, type JobAck, type Lease, Leases, RELEASE, type SendAcks } from "./leases.ts";
import { PullCoordinator, type PullTurn } from "./pull-coordinator.ts";

/**
 * The interface through which a worker fetches and acknowledges a consumer's jobs, and reports connection
 * changes. The CLI implements it separately, with its own authentication and TLS settings.
 */
export interface JobSource {
  /** Long-polls for jobs for up to `waitSeconds`. Resolves with the parsed JSON response. */
  pull(waitSeconds: number): Promise<unknown>;
  readonly ack: SendAcks;
  /**
   * Coordinates the loops in which one worker processes jobs concurrently. When one loop gets a job that is
   * suspected of crashing workers, the others are paused, so that a crash does not fail their jobs too.
   */
  readonly coordinator?: PullCoordinator;
  onOpen(): void;
  /**
   * Called each time the worker has fetched a batch of jobs. `held` resolves once all of them have been
   * acknowledged or given up. Calling `abandon` returns the unfinished ones to the queue.
   */
  onHold?(held: Promise<void>, abandon: () => Promise<void>): void;
  /** Called when a pull returns no jobs. */
  onEmpty?(): void;
  /**
   * Called when a request for jobs fails. Returns the milliseconds to wait before retrying, or throws to give
   * up. `attempt` counts consecutive failures.
   */
  onLost(attempt: number, failure: JangadaError): number;
}

/** A job that a worker has fetched and is processing, with the methods that acknowledge it. */
export interface HeldJob extends Pick<Lease, "record" | "receipt" | "attempt"> {
  readonly lost: AbortSignal;
  /** Acknowledges the job. Resolves with false if the lease was already lost. */
  acknowledge(answer: JobAck): Promise<boolean>;
  /**
   * Runs `commit`, which must send a transaction that acknowledges this job. On success, stops extending the
   * job's lease.
   */
  finish(commit: () => Promise<unknown>): Promise<void>;
  /**
   * Called when a node reports that this job is no longer reserved for this worker, so another worker may get
   * it. Stops renewing the reservation, and aborts the job's `lost` signal.
   */
  lose(): void;
  /**
   * Marks this job as no longer running, although it stays reserved for this worker. Call this when
   * postponing its acknowledgement.
   *
   * A job that may have crashed an earlier worker starts only when no other job is running. Without this
   * call, it would have to wait for that acknowledgement.
   */
  setAside(): void;
}

/**
 * The maximum duration of a long poll. It is below the 30 s after which many proxies close an idle request.
 */
const WAIT_SECONDS_MAX = 25;
/**
 * The minimum interval between empty pulls. It prevents a busy loop when a proxy, or a node that is shutting
 * down, ends every long poll immediately.
 */
const EMPTY_PULL_MS_MIN = 250;
const LEFT: JobAck = { outcome: "retry", reason: "the worker left its loop without acknowledging the job" };

/**
 * Returns the path `consumers/NAME` followed by `rest`. Throws `invalid_request` for an empty name, `.` or
 * `..`, which would disappear from the URL.
 */
export function consumerPath(name: string, rest = ""): string {
  if (/^\.{0,2}$/.test(name ?? ""))
    throw new JangadaError("invalid_request", "a consumer's name begins with a letter or a digit");
  return `consumers/${encodeURIComponent(name)}${rest}`;
}

/**
 * Pulls jobs and yields them one at a time. A job's lease is extended until the job is acknowledged or the
 * caller asks for the next one. When `signal` is aborted or the caller stops iterating, the generator sends
 * all pending acknowledgements and ends.
 */
export async function* pullJobs(
  source: JobSource,
  signal?: AbortSignal,
): AsyncGenerator<HeldJob, void, void> {
  for await (const jobs of pullBatches(source, 1, signal)) yield* jobs;
}

/** Like `pullJobs`, but yields up to `size` jobs of one pull together. */
export async function* pullBatches(
  source: JobSource,
  size: number,
  signal?: AbortSignal,
): AsyncGenerator<HeldJob[], void, void> {
  const { coordinator = new PullCoordinator() } = source;
  let hasLeft = false;
  const isOver = (): boolean => hasLeft || signal?.aborted === true;
  const leases = new Leases(source.ack, isOver);
  let current: readonly Lease[] = [];
  try {
    for await (const { pulled, ackWaitSeconds } of pulls(source, coordinator, signal)) {
      const held = leases.hold(pulled, ackWaitSeconds);
      source.onHold?.(held, () => leases.abandon());
      const turn = await admit(pulled, held, leases, coordinator, signal);
      for (let at = 0; at < pulled.length; at += size) {
        await leases.extendIfDue();
        if (isOver()) return;
        current = pulled.slice(at, at + size).filter((lease) => leases.has(lease));
        if (current.length === 0) continue;
        yield current.map((lease) => ({
          record: lease.record,
          receipt: lease.receipt,
          attempt: lease.attempt,
          lost: lease.lost.signal,
          acknowledge: (answer) => leases.acknowledge(lease, answer),
          finish: (commit) => leases.finish(lease, commit),
          lose: () => leases.lose(lease),
          setAside: turn.end,
        }));
        for (const lease of current) leases.drop(lease);
        current = [];
      }
    }
  } finally {
    hasLeft = true;
    for (const lease of current) void leases.acknowledge(lease, LEFT);
    await leases.releaseAll();
  }
}

interface Pull {
  readonly pulled: readonly Lease[];
  readonly ackWaitSeconds: number;
}

/**
 * Waits until the newly fetched jobs in `pulled` may start, which is normally at once. A job that is
 * suspected of crashing workers must run alone, so that a crash fails no other job:
 * - If the worker already has such a job, all the new jobs go back to the queue.
 * - If `pulled` contains such a job, the other new jobs go back to the queue. This function then waits for
 *   the worker's running jobs to finish.
 */
async function admit(
  pulled: readonly Lease[],
  held: Promise<void>,
  leases: Leases,
  coordinator: PullCoordinator,
  signal?: AbortSignal,
): Promise<PullTurn> {
  const alone = pulled.find(({ isAlone }) => isAlone);
  const turn = coordinator.begin(alone !== undefined);
  void held.then(turn.end);
  if (turn.mustRelease) await leases.releaseAll();
  else if (alone !== undefined) {
    const others = pulled.filter((lease) => lease !== alone);
    await Promise.allSettled(others.map((lease) => leases.acknowledge(lease, RELEASE)));
    await turn.ready(signal);
  }
  return turn;
}

async function* pulls(
  source: JobSource,
  coordinator: PullCoordinator,
  signal: AbortSignal | undefined,
): AsyncGenerator<Pull, void, void> {
  const isOver = (): boolean => signal?.aborted === true;
  let isOpen = false;
  let failures = 0;
  let waitSeconds = 0;
  while (!isOver()) {
    const startMs = performance.now();
    const wasOpen = isOpen;
    let pull: Pull;
    try {
      // The worker counts as connected once a request for jobs has returned. So make the first request return
      // immediately instead of long-polling, even if there are no jobs.
      pull = pullIn(await coordinator.pull(() => source.pull(wasOpen ? waitSeconds : 0), signal));
    } catch (failure) {
      if (isOver()) return;
      if (!(failure instanceof JangadaError)) throw failure;
      isOpen = false;
      failures += 1;
      await pause(source.onLost(failures, failure), signal);
      continue;
    }
    isOpen = true;
    failures = 0;
    waitSeconds = waitSecondsFor(pull);
    if (!wasOpen) source.onOpen();
    if (pull.pulled.length > 0) {
      yield pull;
      continue;
    }
    source.onEmpty?.();
    if (wasOpen) await pause(Math.max(0, startMs + EMPTY_PULL_MS_MIN - performance.now()), signal);
  }
}

/**
 * Returns how many seconds a request for jobs may long-poll. This is kept below the duration of a job's lease
 * (`ackWaitSeconds`).
 *
 * If a worker freezes, its leases expire and the node hands its jobs to any waiting long poll. If the frozen
 * worker still had one open, it could get the same jobs again, and each would use up another attempt.
 */
function waitSecondsFor({ ackWaitSeconds }: Pull): number {
  const leftAtExtension = ackWaitSeconds - ackWaitSeconds / EXTENSIONS_PER_LEASE;
  return Math.min(WAIT_SECONDS_MAX, Math.max(1, Math.floor(leftAtExtension)));
}

/** Validates a pull response and converts its jobs to leases. Throws `bad_answer` if it is malformed. */
function pullIn(answer: unknown): Pull {
  const { messages, ackWaitSeconds } = shaped<Wire.Pulled>(answer, {
    messages: "object",
    ackWaitSeconds: "number",
  });
  const pulled = messages.map((message): Lease => {
    const { receipt, attempt, alone, ...record } = shaped<Wire.PulledJob>(message, {
      receipt: "string",
      attempt: "number",
    });
    return {
      record: checkedRecord(record),
      receipt,
      attempt,
      isAlone: alone === true,
      lost: new AbortController(),
    };
  });
  return { pulled, ackWaitSeconds };
}
