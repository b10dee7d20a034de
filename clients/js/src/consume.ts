/** `Jangada.consume`: a consumer's jobs from any of the client's nodes. */
import { askAt } from "./ask.js";
import type { Credentials } from "./credentials.js";
import { Crew } from "./crew.js";
import type { Delayed, DelayOptions, NoDelay } from "./delays.js";
import { isRetryable, JangadaError } from "./errors.js";
import { ANSWER_MS_MAX } from "./exchange.js";
import type { ConnectionState } from "./follow.js";
import { JobCalls } from "./job-calls.js";
import { closedError, type Lifetime } from "./lifetime.js";
import type { Send } from "./managing.js";
import { TopicMessage } from "./message.js";
import type { Nodes } from "./nodes.js";
import { checkOptions, type Declared, refuse } from "./options.js";
import type { Payload, Published, PublishOptions } from "./publishing.js";
import { consumerPath, type HeldJob, type JobSource, pulling } from "./pulling.js";
import { fullJitterMs } from "./retry.js";
import {
  type AnySchema,
  type InputOf,
  type InvalidOptions,
  type NoSchema,
  onlyValid,
  type Schema,
  type WithSchema,
} from "./schema.js";
import {
  type AnyPublish,
  type Ask,
  type Conditional,
  PUBLISH_OPTIONS,
  type Transaction,
} from "./transactions.js";

export interface ConsumeOptions {
  /** How many jobs are pulled at a time (1), up to 1,000. More is faster, but other workers cannot take those that wait here. */
  readonly max?: number;
  /** Ends the loop before the next job. The present one keeps its lease and can be answered. */
  readonly signal?: AbortSignal;
  /** A node serves the loop, or has failed; the loop goes on by itself. */
  readonly onConnection?: (state: ConnectionState) => void;
}

const CONSUME_OPTIONS: Declared<ConsumeOptions & AnySchema & InvalidOptions> = {
  max: "a number",
  signal: "an AbortSignal",
  onConnection: "any",
  schema: "any",
  onInvalid: "any",
};

export type DoneOptions<Schemas extends readonly unknown[] = readonly (Schema | undefined)[]> = Omit<
  Transaction<Schemas>,
  "done"
>;

export interface RetryOptions {
  /** The wait before the next attempt, in place of the consumer's `backoffSeconds`; at most 7 days. */
  readonly afterSeconds?: number;
  /** A text or an error. It becomes the consumer's last error, and stands in the dead letter. */
  readonly reason?: unknown;
}

const FIRST_WAIT_MS_MAX = 1_000;
const AFTER_SECONDS_MAX = 7 * 24 * 3_600;

/**
 * A message that is leased to this worker. Each answer resolves once it is committed: with true, or with false if the
 * receipt was stale, so that the job may run again. Only the first answer is sent. While the cluster is away it is repeated.
 * It throws `JangadaError` if a node refuses it, or if none takes it within a minute of the loop's end.
 */
export class Job extends TopicMessage {
  /** From 1. */
  readonly attempt: number;
  /** Aborted when the lease turns out to be lost, so that long work can stop. */
  readonly signal: AbortSignal;
  readonly #calls: JobCalls;

  constructor({ record, attempt, lost }: HeldJob, calls: JobCalls) {
    super(record);
    this.attempt = attempt;
    this.signal = lost;
    this.#calls = calls;
  }

  /** Stores a delayed message or a schedule that fits the schema, if this worker still has the job. */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & DelayOptions & WithSchema<Of>,
  ): Promise<Delayed>;
  /** Publishes a message that fits the schema, if this worker still has the job. */
  publish<Of extends Schema>(
    topic: string,
    payload: InputOf<Of>,
    options: PublishOptions & Conditional & NoDelay & WithSchema<Of>,
  ): Promise<Published>;
  /** Stores a delayed message or a schedule, if this worker still has the job. */
  publish(
    topic: string,
    payload: Payload,
    options: PublishOptions & DelayOptions & NoSchema,
  ): Promise<Delayed>;
  /**
   * Publishes a message if this worker still has the job. Otherwise it throws `lease_lost` and aborts `signal`. A job's
   * publishes and its answer are sent in the order of the calls.
   */
  publish(
    topic: string,
    payload: Payload,
    options?: PublishOptions & Conditional & NoDelay & NoSchema,
  ): Promise<Published>;
  async publish(topic: string, payload: Payload, options: AnyPublish = {}): Promise<Published | Delayed> {
    checkOptions("job.publish", options, PUBLISH_OPTIONS);
    return this.#calls.publish({ ...options, topic, payload });
  }

  /**
   * The job is finished and never comes again. The messages of `publish` are part of the same transaction, so they are
   * published exactly once. If that throws, as with `precondition_failed`, the job still needs an answer.
   */
  done<const Schemas extends readonly unknown[]>(options?: DoneOptions<Schemas>): Promise<boolean>;
  done(options?: DoneOptions): Promise<boolean> {
    return options === undefined ? this.#calls.answer({ outcome: "done" }) : this.#calls.finish(options);
  }

  /** The job comes again later, or becomes a dead letter if this was its last attempt. */
  async retry(options: RetryOptions = {}): Promise<boolean> {
    checkOptions("job.retry", options, { afterSeconds: "any", reason: "any" });
    const { afterSeconds, reason } = options;
    // A node would refuse the whole batch, with the answers for other jobs.
    if (afterSeconds !== undefined && !(afterSeconds >= 0 && afterSeconds <= AFTER_SECONDS_MAX))
      refuse(`afterSeconds is a number from 0 to ${AFTER_SECONDS_MAX}`);
    const seconds = afterSeconds === undefined ? undefined : Number(afterSeconds);
    return this.#calls.answer({ outcome: "retry", afterSeconds: seconds, reason: textOf(reason) });
  }

  /** The job becomes a dead letter now, whatever attempts it has left. */
  async dead(options: Pick<RetryOptions, "reason"> = {}): Promise<boolean> {
    checkOptions("job.dead", options, { reason: "any" });
    return this.#calls.answer({ outcome: "dead", reason: textOf(options.reason) });
  }
}

function textOf(reason: unknown): string | undefined {
  return reason === undefined ? undefined : String(reason);
}

/** Each client's loops, by consumer. */
const CREWS = new WeakMap<Nodes, Map<string, Crew>>();

function crewOf(nodes: Nodes, name: string): Crew {
  const crews = CREWS.get(nodes) ?? new Map<string, Crew>();
  const crew = crews.get(name) ?? new Crew();
  CREWS.set(nodes, crews.set(name, crew));
  return crew;
}

/** The client of a loop. */
interface Worker {
  readonly nodes: Nodes;
  readonly credentials: Credentials;
  readonly lifetime: Lifetime;
  readonly ask: Ask & Send;
}

export function consume(
  worker: Worker,
  name: string,
  options: ConsumeOptions & AnySchema & InvalidOptions,
): AsyncGenerator<Job, void, void> {
  const all = jobs(worker, name, options, worker.lifetime.isClosing);
  // Not the loop's signal, which ends it between jobs: a check that is cut short would cost the job its lease.
  const checking = { ...options, signalOf: (job: Job) => job.signal };
  // A payload that the schema refuses would be refused again. A schema that has failed may work next time.
  return onlyValid(all, checking, ({ issues, message: reason }, job) =>
    issues === undefined ? job.retry({ reason }) : job.dead({ reason }),
  );
}

async function* jobs(
  worker: Worker,
  name: string,
  options: ConsumeOptions & AnySchema & InvalidOptions,
  isTooLate: boolean,
): AsyncGenerator<Job, void, void> {
  if (isTooLate) throw closedError();
  checkOptions("consume", options, CONSUME_OPTIONS, "removes");
  const { signal } = options;
  const over = new AbortController();
  const end = (): void => over.abort();
  const leaveClient = worker.lifetime.onClosing(end);
  signal?.addEventListener("abort", end);
  if (signal?.aborted === true) end();
  try {
    for await (const held of pulling(sourceOf(worker, name, options, over.signal), over.signal)) {
      const calls = new JobCalls(held, name, worker.ask, over.signal);
      try {
        yield new Job(held, calls);
      } finally {
        await calls.leave();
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
  { max = 1, onConnection }: ConsumeOptions,
  signal: AbortSignal,
): JobSource {
  const path = consumerPath(name);
  let node = nodes.current;
  return {
    crew: crewOf(nodes, name),
    pull(wait) {
      node = nodes.current;
      const answerMsMax = wait * 1_000 + ANSWER_MS_MAX;
      const query = { max, wait };
      return askAt(node, { method: "POST", path: `${path}/pull`, query, answerMsMax, credentials, signal });
    },
    ack: (acks, extension) =>
      ask({
        method: "POST",
        path: `${path}/ack`,
        headers: { "content-type": "application/json" },
        body: new TextEncoder().encode(JSON.stringify(acks)),
        ...extension,
      }),
    onHold: (held, abandon) => void lifetime.run(undefined, () => held, abandon).catch(abandon),
    onOpen: () => onConnection?.({ state: "open", node: node.origin }),
    onLost(attempt, failure) {
      if (failure.code === "not_found") {
        const advice = `the node at ${node.origin} has no consumers: upgrade it, or check the address`;
        throw new JangadaError(failure.code, advice, { status: failure.status });
      }
      if (!isRetryable(failure)) throw failure;
      nodes.leave(node);
      const retryInMs = (failure.retryAfterMs ?? 0) + fullJitterMs(attempt, FIRST_WAIT_MS_MAX);
      onConnection?.({ state: "lost", code: failure.code, reason: failure.message, retryInMs });
      return retryInMs;
    },
  };
}
