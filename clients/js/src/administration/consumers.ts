/** Manages consumers, which include webhooks and bridges, and their failed jobs. */

import { JangadaError } from "../base/errors.js";
import { checkOptions } from "../base/options.js";
import { shaped } from "../base/shape.js";
import { consumerPath } from "../jobs/pulling.js";
import { checkedRecord, type PublisherOptions, TopicMessage } from "../messages/message.js";
import type { Request } from "../requests/exchange.js";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  json,
  paged,
  type Send,
  signalOf,
} from "../requests/managing.js";
import { publisherQuery, withPublisher } from "../streams/publisher-option.js";
import type * as Wire from "../wire.js";
import type {
  Consumer,
  ConsumerChange,
  ConsumerSettings,
  FailedJob,
  WebhookTest,
  WebhookTestResult,
} from "./consumer-types.js";

export const CONSUMER = { name: "string", filters: "object", lag: "number" } as const;
export const JOB = { id: "string", topic: "string", attempts: "number" } as const;

export class Consumers {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Creates a consumer, or replaces all its settings. An existing consumer keeps its progress, paused state
   * and webhook secret.
   */
  async set(name: string, settings: ConsumerSettings, options: Cancellable = {}): Promise<Consumer> {
    const signal = signalOf("consumers.set", options);
    return this.#write(name, { method: "PUT", ...json(settings), signal });
  }

  /**
   * Updates only the given settings of a consumer. Can also pause it, resume it or move its cursor. Throws
   * `consumer_not_found`.
   */
  async change(name: string, changes: ConsumerChange, options: Cancellable = {}): Promise<Consumer> {
    const signal = signalOf("consumers.change", options);
    return this.#write(name, { method: "PATCH", ...json(changes), signal });
  }

  /** Returns a consumer's settings and state. Throws `consumer_not_found`. */
  async get(name: string, { signal }: Cancellable = {}): Promise<Consumer> {
    return shaped<Consumer>(await this.#send({ method: "GET", path: consumerPath(name), signal }), CONSUMER);
  }

  /** Yields all consumers, oldest first. */
  list({ signal }: Cancellable = {}): AsyncGenerator<Consumer, void, void> {
    return paged<Consumer>(this.#send, { path: "consumers", signal }, "consumers", CONSUMER);
  }

  /** Deletes a consumer, but not its topics or dead letters. Throws `consumer_not_found`. */
  async delete(name: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("consumers.delete", options, "removes");
    await awaitRemoval(
      this.#send({ method: "DELETE", path: consumerPath(name), signal }),
      "consumer_not_found",
    );
  }

  /**
   * Generates and returns a new signing secret for a webhook. For `graceSeconds` (one day by default),
   * requests are also signed with the old secret.
   */
  async rotateSecret(
    name: string,
    options: Cancellable & { readonly graceSeconds?: number } = {},
  ): Promise<string> {
    checkOptions("consumers.rotateSecret", options, { ...CANCELLABLE, graceSeconds: "a number" });
    const { graceSeconds, signal } = options;
    // Do not retry if the first request may already have replaced the webhook's signing secret. Only one old
    // secret stays valid, so replacing it twice would invalidate the one that the webhook's receiver still
    // uses.
    const isFinal = ({ mayBeDone }: JangadaError): boolean => mayBeDone;
    const request = { path: consumerPath(name, "/rotate"), ...json({ graceSeconds }), signal, isFinal };
    const response = await this.#send({ method: "POST", ...request });
    return shaped<{ secret: string }>(response, { secret: "string" }).secret;
  }

  /**
   * Sends a test message to a webhook, and saves nothing. With `settings.to`, the webhook need not exist. With
   * `saved: false`, its saved settings are ignored. The endpoint's failure is returned, not thrown.
   */
  async test(
    name: string,
    settings: WebhookTest = {},
    options: Cancellable & { readonly saved?: boolean } = {},
  ): Promise<WebhookTestResult> {
    checkOptions("consumers.test", options, { ...CANCELLABLE, saved: "true or false" });
    const { saved, signal } = options;
    const request = { path: consumerPath(name, "/test"), query: { saved }, ...json(settings), signal };
    return shaped<WebhookTestResult>(await this.#send({ method: "POST", ...request }), {
      delivered: "boolean",
    });
  }

  /** Yields the jobs that have failed and will be retried, oldest first. */
  async *failing(
    name: string,
    options: PublisherOptions & Cancellable = {},
  ): AsyncGenerator<FailedJob, void, void> {
    yield* this.#jobs(consumerPath(name, "/failing"), options);
  }

  /**
   * Yields a consumer's dead letters, oldest first. Those that have been requeued or discarded are left out.
   */
  async *dead(
    name: string,
    options: PublisherOptions & Cancellable = {},
  ): AsyncGenerator<FailedJob, void, void> {
    yield* this.#jobs(consumerPath(name, "/dead"), options);
  }

  /** Returns a failing, in-progress or dead-lettered job, with its message. Throws `job_not_found`. */
  async job(
    name: string,
    id: string,
    options: PublisherOptions & Cancellable = {},
  ): Promise<FailedJob & { readonly message: TopicMessage }> {
    const request = { path: jobPath(name, id), query: publisherQuery(options), signal: options.signal };
    const response = await this.#send({ ...request, method: "GET" });
    const job = withPublisher(shaped<FailedJob & { message: unknown }>(response, JOB), options);
    return { ...job, message: new TopicMessage(checkedRecord(job.message)) };
  }

  /** Requeues a dead letter, or retries a failing job immediately. Throws `job_not_found` or `job_undeliverable`. */
  async redrive(name: string, id: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("consumers.redrive", options, "removes");
    await awaitRemoval(this.#post(jobPath(name, id, "/redrive"), signal), "job_not_found");
  }

  /** Permanently discards a failing job or a dead letter. Throws `job_not_found` or `job_queued`. */
  async discard(name: string, id: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("consumers.discard", options, "removes");
    await awaitRemoval(this.#post(jobPath(name, id, "/discard"), signal), "job_not_found");
  }

  /**
   * Requeues all dead letters of a consumer, and resolves with their count. If it cannot deliver some, it keeps
   * those, requeues the others, and throws `job_undeliverable`.
   */
  async redriveAll(name: string, options: Cancellable = {}): Promise<number> {
    const signal = signalOf("consumers.redriveAll", options, "takes many");
    const response = await this.#post(consumerPath(name, "/redrive"), signal);
    return shaped<Wire.Redriven>(response, { redriven: "number" }).redriven;
  }

  /** Permanently discards all dead letters of a consumer, and resolves with their count. */
  async discardAll(name: string, options: Cancellable = {}): Promise<number> {
    const signal = signalOf("consumers.discardAll", options, "takes many");
    const response = await this.#post(consumerPath(name, "/discard"), signal);
    return shaped<Wire.Discarded>(response, { discarded: "number" }).discarded;
  }

  async *#jobs(path: string, options: PublisherOptions & Cancellable): AsyncGenerator<FailedJob, void, void> {
    const request = { path, query: publisherQuery(options), signal: options.signal };
    for await (const job of paged<FailedJob>(this.#send, request, "jobs", JOB))
      yield withPublisher(job, options);
  }

  #post(path: string, signal: AbortSignal | undefined): Promise<unknown> {
    return this.#send({ method: "POST", path, signal });
  }

  /**
   * Sends a request that creates or updates a consumer. Retries on `consumer_changed`, which a node returns
   * after repeated conflicts with concurrent updates, as when many instances of a program start at once.
   */
  async #write(name: string, request: Omit<Request, "path">): Promise<Consumer> {
    const write = { ...request, path: consumerPath(name), temporaryCode: "consumer_changed" };
    return shaped<Consumer>(await this.#send(write), CONSUMER);
  }
}

/**
 * Returns the URL path `consumers/NAME/jobs/ID`, followed by `rest`. Rejects the ids "", "." and "..", which
 * would address a different route. For example, `jobs/../discard` resolves to `discard`, which discards all
 * dead letters.
 */
function jobPath(name: string, id: string, rest = ""): string {
  if (typeof id !== "string" || /^\.{0,2}$/.test(id))
    throw new JangadaError("invalid_request", `${JSON.stringify(id)} is not the id of a job`);
  return consumerPath(name, `/jobs/${encodeURIComponent(id)}${rest}`);
}
