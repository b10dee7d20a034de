/** Manages consumers, which include webhooks and bridges, and their failed jobs. */
import type { Consumer, ConsumerChange, ConsumerSettings, FailedJob } from "./consumer-types.js";
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import { CANCELLABLE, type Cancellable, json, paged, removed, type Send, signalOf } from "./managing.js";
import { checkedRecord, TopicMessage } from "./message.js";
import { checkOptions } from "./options.js";
import { consumerPath } from "./pulling.js";
import { shaped } from "./shape.js";
import type * as Wire from "./wire.js";

export const CONSUMER = { name: "string", filters: "object", lag: "number" } as const;
export const JOB = { id: "string", topic: "string", attempts: "number" } as const;

export class Consumers {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Makes a consumer, or replaces all its settings. Its progress, its pause and its secret stay. */
  async set(name: string, settings: ConsumerSettings, options: Cancellable = {}): Promise<Consumer> {
    const signal = signalOf("consumers.set", options);
    return this.#write(name, { method: "PUT", ...json(settings), signal });
  }

  /** Changes only the given settings, or pauses, resumes or moves the consumer. Throws `consumer_not_found`. */
  async change(name: string, changes: ConsumerChange, options: Cancellable = {}): Promise<Consumer> {
    const signal = signalOf("consumers.change", options);
    return this.#write(name, { method: "PATCH", ...json(changes), signal });
  }

  /** Throws `consumer_not_found`. */
  async get(name: string, { signal }: Cancellable = {}): Promise<Consumer> {
    return shaped<Consumer>(await this.#send({ method: "GET", path: consumerPath(name), signal }), CONSUMER);
  }

  /** All consumers, oldest first. */
  list({ signal }: Cancellable = {}): AsyncGenerator<Consumer, void, void> {
    return paged<Consumer>(this.#send, { path: "consumers", signal }, "consumers", CONSUMER);
  }

  /** Its topics and its dead letters stay. Throws `consumer_not_found`. */
  async delete(name: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("consumers.delete", options, "removes");
    await removed(this.#send({ method: "DELETE", path: consumerPath(name), signal }), "consumer_not_found");
  }

  /** Gives a webhook a new secret. For `graceSeconds` (a day), its requests are signed with the old one too. */
  async rotateSecret(
    name: string,
    options: Cancellable & { readonly graceSeconds?: number } = {},
  ): Promise<string> {
    checkOptions("consumers.rotateSecret", options, { ...CANCELLABLE, graceSeconds: "a number" });
    const { graceSeconds, signal } = options;
    // A second rotation would end the secret that the receiver still uses.
    const isFinal = ({ mayBeDone }: JangadaError): boolean => mayBeDone;
    const request = { path: consumerPath(name, "/rotate"), ...json({ graceSeconds }), signal, isFinal };
    const answer = await this.#send({ method: "POST", ...request });
    return shaped<{ secret: string }>(answer, { secret: "string" }).secret;
  }

  /** The jobs that have failed and will be tried again, oldest first. */
  async *failing(name: string, { signal }: Cancellable = {}): AsyncGenerator<FailedJob, void, void> {
    yield* paged<FailedJob>(this.#send, { path: consumerPath(name, "/failing"), signal }, "jobs", JOB);
  }

  /** The dead letters that were neither redriven nor discarded, oldest first. */
  async *dead(name: string, { signal }: Cancellable = {}): AsyncGenerator<FailedJob, void, void> {
    yield* paged<FailedJob>(this.#send, { path: consumerPath(name, "/dead"), signal }, "jobs", JOB);
  }

  /** A failing or open job, or a dead letter, with its message. Throws `job_not_found`. */
  async job(
    name: string,
    id: string,
    { signal }: Cancellable = {},
  ): Promise<FailedJob & { readonly message: TopicMessage }> {
    const answer = await this.#send({ method: "GET", path: jobPath(name, id), signal });
    const job = shaped<FailedJob & { message: unknown }>(answer, JOB);
    return { ...job, message: new TopicMessage(checkedRecord(job.message)) };
  }

  /** Offers a dead letter again, or tries a failing job now. Throws `job_not_found`. */
  async redrive(name: string, id: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("consumers.redrive", options, "removes");
    await removed(this.#post(jobPath(name, id, "/redrive"), signal), "job_not_found");
  }

  /** Gives up a failing job or a dead letter for good. Throws `job_not_found`. */
  async discard(name: string, id: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("consumers.discard", options, "removes");
    await removed(this.#post(jobPath(name, id, "/discard"), signal), "job_not_found");
  }

  /** Offers all dead letters again, and resolves with their number. */
  async redriveAll(name: string, options: Cancellable = {}): Promise<number> {
    const signal = signalOf("consumers.redriveAll", options, "takes many");
    const answer = await this.#post(consumerPath(name, "/redrive"), signal);
    return shaped<Wire.Redriven>(answer, { redriven: "number" }).redriven;
  }

  /** Gives up all dead letters for good, and resolves with their number. */
  async discardAll(name: string, options: Cancellable = {}): Promise<number> {
    const signal = signalOf("consumers.discardAll", options, "takes many");
    const answer = await this.#post(consumerPath(name, "/discard"), signal);
    return shaped<Wire.Discarded>(answer, { discarded: "number" }).discarded;
  }

  #post(path: string, signal: AbortSignal | undefined): Promise<unknown> {
    return this.#send({ method: "POST", path, signal });
  }

  /** Many copies of a program start at once, and a node gives up on a change that others keep overtaking. */
  async #write(name: string, request: Omit<Request, "path">): Promise<Consumer> {
    const write = { ...request, path: consumerPath(name), temporaryCode: "consumer_changed" };
    return shaped<Consumer>(await this.#send(write), CONSUMER);
  }
}

/** A URL would drop the id `..`, and the request would act on all jobs. */
function jobPath(name: string, id: string, rest = ""): string {
  if (typeof id !== "string" || /^\.{0,2}$/.test(id))
    throw new JangadaError("invalid_request", `${JSON.stringify(id)} is not the id of a job`);
  return consumerPath(name, `/jobs/${encodeURIComponent(id)}${rest}`);
}
