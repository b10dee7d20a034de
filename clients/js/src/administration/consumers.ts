/** Manages consumers, which include webhooks and bridges, and their failed jobs. */

import type { JangadaError } from "../base/errors.ts";
import { checkOptions } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { consumerPath } from "../jobs/pulling.ts";
import type { Request } from "../requests/exchange.ts";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  json,
  PAGE_ROWS,
  paged,
  type Send,
  signalOf,
} from "../requests/managing.ts";
import type {
  Consumer,
  ConsumerChange,
  ConsumerSettings,
  WebhookTest,
  WebhookTestResult,
} from "./consumer-types.ts";
import { FailedJobs, type RouteOf } from "./failed-jobs.ts";

export const CONSUMER = { name: "string", filters: "object", lag: "number" } as const;

export const consumerRoute: RouteOf = (name, rest) => ({ path: consumerPath(name, rest) });

export class Consumers extends FailedJobs {
  readonly #send: Send;

  constructor(send: Send) {
    super(send, "consumers", consumerRoute);
    this.#send = send;
  }

  /**
   * Creates a consumer, or replaces its settings. An existing consumer keeps its progress, paused state and
   * webhook secret, and its `as` and `workers` unless they are given. `null` removes those.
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
    const request = { path: "consumers", query: { limit: PAGE_ROWS }, signal };
    return paged<Consumer>(this.#send, request, "consumers", CONSUMER);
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

  /**
   * Sends a request that creates or updates a consumer. Retries on `consumer_changed`, which a node returns
   * after repeated conflicts with concurrent updates, as when many instances of a program start at once.
   */
  async #write(name: string, request: Omit<Request, "path">): Promise<Consumer> {
    const write = { ...request, path: consumerPath(name), temporaryCode: "consumer_changed" };
    return shaped<Consumer>(await this.#send(write), CONSUMER);
  }
}
