/** Implements `Jangada.consume` and `consumeBatches`, which pull a consumer's jobs from any of the client's nodes. */

import { isRetryable } from "../base/errors.ts";
import { closedError, type Lifetime } from "../base/lifetime.ts";
import { checkOptions, type OptionChecks, refuse } from "../base/options.ts";
import { fullJitterMs } from "../base/retry.ts";
import type { Credentials } from "../credentials/credentials.ts";
import type { AnyTopics } from "../messages/declared-types.ts";
import { type PublisherOptions, TopicMessage } from "../messages/message.ts";
import {
  type AnySchema,
  consoleReporter,
  type InputOf,
  type InvalidOptions,
  type NoSchema,
  onlyValid,
  type Schema,
  type TopicDeclaration,
  type WithSchema,
} from "../messages/schema.ts";
import {
  type AnyMessage,
  type PayloadOf,
  type Publishing,
  withDeclared,
  withDeclaredMessages,
} from "../publishing/declared-writes.ts";
import type { Delayed, DelayOptions, NoDelay } from "../publishing/delays.ts";
import type { Payload, Published, PublishOptions } from "../publishing/publishing.ts";
import {
  type AnyPublish,
  type Conditional,
  PUBLISH_OPTIONS,
  type Transaction,
} from "../publishing/transactions.ts";
import { askAt } from "../requests/ask.ts";
import { RESPONSE_MS_MAX } from "../requests/exchange.ts";
import type { Send } from "../requests/managing.ts";
import type { Nodes } from "../requests/nodes.ts";
import type { ConnectionState } from "../streams/follow.ts";
import { publisherQuery } from "../streams/publisher-option.ts";
import type { Writer } from "../writes/writer.ts";
import { JobCalls } from "./job-calls.ts";
import { PullCoordinator } from "./pull-coordinator.ts";
import { consumerPath, type HeldJob, type JobSource, pullBatches } from "./pulling.ts";

export interface ConsumeOptions extends PublisherOptions {
  /**
   * The maximum number of jobs to pull at a time, up to 1,000. Defaults to 1, or to 100 for `consumeBatches`.
   * A higher value increases throughput, but prefetched jobs are unavailable to other workers.
   */
  readonly max?: number;
  /**
   * Aborting this signal ends the `consume` loop before its next job. The job being processed keeps its lease
   * and can still be acknowledged.
   */
  readonly signal?: AbortSignal;
  /** Called when `consume` connects to a node or loses its connection. It reconnects automatically. */
  readonly onConnection?: (state: ConnectionState) => void;
}

const BATCH_OPTIONS: OptionChecks<ConsumeOptions & InvalidOptions> = {
  max: "a number",
  publisher: "true or false",
  signal: "an AbortSignal",
  onConnection: "any",
  onInvalid: "any",
};

const CONSUME_OPTIONS: OptionChecks<ConsumeOptions & AnySchema & InvalidOptions> = {
  ...BATCH_OPTIONS,
  schema: "any",
};

export type DoneOptions<Schemas extends readonly unknown[] = readonly (Schema | undefined)[]> = Omit<
  Transaction<Schemas>,
  "done"
>;

export interface RetryOptions {
  /**
   * The delay before the next attempt, in seconds, up to 7 days. Overrides the consumer's `backoffSeconds`.
   */
  readonly afterSeconds?: number;
  /**
   * Why the job failed, as a string or an error. It is recorded as the consumer's last error and in the dead
   * letter.
   */
  readonly reason?: unknown;
}

/** The default `max` of `consumeBatches`. */
const BATCH_JOBS = 100;
const FIRST_WAIT_MS_MAX = 1_000;
const AFTER_SECONDS_MAX = 7 * 24 * 3_600;

/**
 * A message that is leased to this worker. Acknowledge it with `done`, `retry` or `dead`; only the first
 * acknowledgement is sent. These methods resolve with `true` once the acknowledgement is committed, or with
 * `false` if the lease was already lost, in which case the job may run again. They retry while the cluster is
 * unavailable. They throw `JangadaError` if a node rejects the acknowledgement, or if no node accepts it
 * within a minute after the loop ends.
 */
export class Job<Declared extends TopicDeclaration = AnyTopics> extends TopicMessage {
  /** The number of this delivery attempt, starting at 1. */
  readonly attempt: number;
  /**
   * A signal that is aborted when the client detects that the job's lease is lost, so that long-running work
   * can stop.
   */
  readonly signal: AbortSignal;
  readonly #calls: JobCalls;
  readonly #topics: TopicDeclaration | undefined;

  constructor({ record, attempt, lost }: HeldJob, calls: JobCalls, topics: TopicDeclaration | undefined) {
    super(record);
    this.attempt = attempt;
    this.signal = lost;
    this.#calls = calls;
    this.#topics = topics;
  }

  /**
   * Validates a payload against the schema and stores it as a delayed message or a schedule, provided that
   * this worker still holds the job's lease.
   */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & DelayOptions & WithSchema<Of>,
  ): Promise<Delayed>;
  /**
   * Validates a payload against the schema and publishes it, provided that this worker still holds the job's
   * lease.
   */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & Conditional & NoDelay & WithSchema<Of>,
  ): Promise<Published>;
  /** Stores a delayed message or a schedule, provided that this worker still holds the job's lease. */
  publish<Topic extends string>(
    topic: Topic,
    payload: PayloadOf<Declared, Topic>,
    options: PublishOptions & DelayOptions & NoSchema,
  ): Promise<Delayed>;
  /**
   * Publishes a message, provided that this worker still holds the job's lease. Otherwise throws `lease_lost`
   * and aborts `signal`. A job's publishes and its acknowledgement are sent in call order.
   */
  publish<Topic extends string>(
    topic: Topic,
    payload: PayloadOf<Declared, Topic>,
    options?: PublishOptions & Conditional & NoDelay & NoSchema,
  ): Promise<Published>;
  async publish(topic: string, payload: unknown, options: AnyPublish = {}): Promise<Published | Delayed> {
    checkOptions("job.publish", options, PUBLISH_OPTIONS);
    return this.#calls.publish({
      ...withDeclared(this.#topics, topic, options, payload),
      topic,
      payload: payload as Payload,
    });
  }

  /**
   * Acknowledges the job as completed, so that it is never redelivered. Messages in the `publish` option are
   * part of the same transaction, so they are published exactly once. If the transaction fails, for example
   * with `precondition_failed`, the job remains unacknowledged.
   */
  done<const Messages extends readonly AnyMessage[] = []>(
    options?: Omit<DoneOptions, "publish"> & Publishing<Declared, Messages>,
  ): Promise<boolean>;
  done(options?: DoneOptions): Promise<boolean> {
    return options === undefined
      ? this.#calls.acknowledge({ outcome: "done" })
      : this.#calls.finish(withDeclaredMessages(this.#topics, options));
  }

  /**
   * Marks this attempt as failed. The job is redelivered later, or becomes a dead letter if this was its last
   * attempt.
   */
  async retry(options: RetryOptions = {}): Promise<boolean> {
    checkOptions("job.retry", options, { afterSeconds: "any", reason: "any" });
    const { afterSeconds, reason } = options;
    // Validate `afterSeconds` before sending it. Acknowledgements of several jobs are sent in one request,
    // and one invalid value would make the node reject them all.
    if (afterSeconds !== undefined && !(afterSeconds >= 0 && afterSeconds <= AFTER_SECONDS_MAX))
      refuse(`afterSeconds is a number from 0 to ${AFTER_SECONDS_MAX}`);
    const seconds = afterSeconds === undefined ? undefined : Number(afterSeconds);
    return this.#calls.acknowledge({ outcome: "retry", afterSeconds: seconds, reason: textOf(reason) });
  }

  /** Turns the job into a dead letter immediately, even if it has attempts left. */
  async dead(options: Pick<RetryOptions, "reason"> = {}): Promise<boolean> {
    checkOptions("job.dead", options, { reason: "any" });
    return this.#calls.acknowledge({ outcome: "dead", reason: textOf(options.reason) });
  }
}

function textOf(reason: unknown): string | undefined {
  return reason === undefined ? undefined : String(reason);
}

/**
 * The `PullCoordinator` for each client (keyed by its `Nodes` object) and consumer name. Concurrent `consume`
 * loops share it. When one loop gets a job that may crash the process, the coordinator pauses the others, so
 * that a crash does not fail their jobs too.
 */
const COORDINATORS = new WeakMap<Nodes, Map<string, PullCoordinator>>();

function coordinatorOf(nodes: Nodes, name: string): PullCoordinator {
  const coordinators = COORDINATORS.get(nodes) ?? new Map<string, PullCoordinator>();
  const coordinator = coordinators.get(name) ?? new PullCoordinator();
  COORDINATORS.set(nodes, coordinators.set(name, coordinator));
  return coordinator;
}

/** The parts of a client that a `consume` loop needs. */
export interface Worker {
  readonly nodes: Nodes;
  readonly credentials: Credentials;
  readonly lifetime: Lifetime;
  readonly ask: Send;
  readonly writer: Writer;
  readonly topics: TopicDeclaration | undefined;
}

export function consume(
  worker: Worker,
  name: string,
  options: ConsumeOptions & AnySchema & InvalidOptions,
): AsyncGenerator<Job, void, void> {
  const all = oneByOne(batches(worker, name, options, "consume", worker.lifetime.isClosing));
  return validJobs(worker, all, options);
}

function validJobs(
  { topics }: Worker,
  all: AsyncGenerator<Job, void, void>,
  options: ConsumeOptions & AnySchema & InvalidOptions,
): AsyncGenerator<Job, void, void> {
  // Stop validating a job's payload only if the job's lease is lost (`job.signal`). Keep validating if the
  // application stops the `consume` loop (`options.signal`). An interrupted validation skips the job, which
  // would be left neither processed nor acknowledged.
  const checking = { ...options, topics, signalOf: (job: Job) => job.signal };
  // Dead-letter a job whose payload is invalid, because it would fail again. Retry if the validator itself
  // failed, because it may work next time.
  return onlyValid(all, checking, (error, job) => {
    if (error === undefined) return job.done();
    const reason = error.message;
    return error.issues === undefined ? job.retry({ reason }) : job.dead({ reason });
  });
}

export function consumeBatches(
  worker: Worker,
  name: string,
  options: ConsumeOptions & InvalidOptions,
): AsyncGenerator<Job[], void, void> {
  const all = batches(worker, name, options, "consumeBatches", worker.lifetime.isClosing);
  return worker.topics === undefined ? all : validBatches(worker, all, options);
}

async function* validBatches(
  worker: Worker,
  all: AsyncIterable<Job[]>,
  { onInvalid = consoleReporter() }: InvalidOptions,
): AsyncGenerator<Job[], void, void> {
  for await (const jobs of all) {
    const valid: Job[] = [];
    for await (const job of validJobs(worker, oneByOne([jobs]), { onInvalid })) valid.push(job);
    if (valid.length > 0) yield valid;
  }
}

async function* oneByOne(all: AsyncIterable<Job[]> | Iterable<Job[]>): AsyncGenerator<Job, void, void> {
  for await (const jobs of all) yield* jobs;
}

async function* batches(
  worker: Worker,
  name: string,
  options: ConsumeOptions,
  call: "consume" | "consumeBatches",
  isTooLate: boolean,
): AsyncGenerator<Job[], void, void> {
  if (isTooLate) throw closedError();
  const isSingly = call === "consume";
  checkOptions(call, options, isSingly ? CONSUME_OPTIONS : BATCH_OPTIONS, "removes");
  const { signal } = options;
  const over = new AbortController();
  const end = (): void => over.abort();
  const leaveClient = worker.lifetime.onClosing(end);
  signal?.addEventListener("abort", end);
  if (signal?.aborted === true) end();
  try {
    const { max = isSingly ? 1 : BATCH_JOBS } = options;
    const source = sourceOf(worker, name, { ...options, max }, over.signal);
    for await (const pulled of pullBatches(source, isSingly ? 1 : Number.POSITIVE_INFINITY, over.signal)) {
      const jobs = pulled.map((held) => ({
        held,
        calls: new JobCalls(held, name, worker.lifetime, worker.writer, over.signal),
      }));
      try {
        yield jobs.map(({ held, calls }) => new Job(held, calls, worker.topics));
      } finally {
        await Promise.all(jobs.map(({ calls }) => calls.leave()));
      }
    }
  } finally {
    leaveClient();
    signal?.removeEventListener("abort", end);
  }
}

function sourceOf(
  { nodes, credentials, lifetime, ask }: Worker,
  name: string,
  options: ConsumeOptions & { readonly max: number },
  signal: AbortSignal,
): JobSource {
  const { max, onConnection } = options;
  const path = consumerPath(name);
  const { publisher } = publisherQuery(options);
  let node = nodes.current;
  return {
    coordinator: coordinatorOf(nodes, name),
    pull(wait) {
      node = nodes.current;
      const responseMsMax = wait * 1_000 + RESPONSE_MS_MAX;
      const request = {
        path: `${path}/pull`,
        query: { max, wait, publisher },
        responseMsMax,
        credentials,
        signal,
      };
      return askAt(node, { ...request, method: "POST", isLongPoll: true });
    },
    ack: (acks, extension) =>
      ask({
        method: "POST",
        path: `${path}/ack`,
        headers: { "content-type": "application/json" },
        body: new TextEncoder().encode(JSON.stringify(acks)),
        ...extension,
      }),
    onHold(held, abandon) {
      void lifetime.run(undefined, () => held, abandon).catch(abandon);
    },
    onOpen: () => onConnection?.({ state: "open", node: node.origin }),
    onLost(attempt, failure) {
      if (!isRetryable(failure)) throw failure;
      nodes.leave(node);
      const retryInMs = (failure.retryAfterMs ?? 0) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
      onConnection?.({ state: "lost", code: failure.code, reason: failure.message, retryInMs });
      return retryInMs;
    },
  };
}
