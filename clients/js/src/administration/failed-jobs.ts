/** Lists, redrives and discards the failed jobs of consumers and of shared subscriptions. */

import { JangadaError } from "../base/errors.ts";
import { shaped } from "../base/shape.ts";
import { checkedRecord, type PublisherOptions, TopicMessage } from "../messages/message.ts";
import type { Request } from "../requests/exchange.ts";
import { awaitRemoval, type Cancellable, paged, type Send, signalOf } from "../requests/managing.ts";
import { publisherQuery } from "../streams/publisher-option.ts";
import type * as Wire from "../wire.ts";
import type { FailedJob } from "./consumer-types.ts";

export const JOB = { id: "string", topic: "string", attempts: "number" } as const;

type Route = Pick<Request, "path" | "query">;
/** Returns the route of the consumer or group `name` whose path ends with `rest`. */
export type RouteOf = (name: string, rest: string) => Route;

/** Each method takes the name of a consumer, or a group as `$share/NAME/FILTER`. */
export class FailedJobs {
  readonly #send: Send;
  /** The client's property that has this object, for error messages. */
  readonly #kind: string;
  readonly #routeOf: RouteOf;

  constructor(send: Send, kind: string, routeOf: RouteOf) {
    this.#send = send;
    this.#kind = kind;
    this.#routeOf = routeOf;
  }

  /** Yields the jobs that have failed and will be retried, oldest first. */
  async *failing(
    name: string,
    options: PublisherOptions & Cancellable = {},
  ): AsyncGenerator<FailedJob, void, void> {
    yield* this.#jobs(this.#routeOf(name, "/failing"), options);
  }

  /** Yields the dead letters, oldest first. Those that have been requeued or discarded are left out. */
  async *dead(
    name: string,
    options: PublisherOptions & Cancellable = {},
  ): AsyncGenerator<FailedJob, void, void> {
    yield* this.#jobs(this.#routeOf(name, "/dead"), options);
  }

  /** Returns a failing, in-progress or dead-lettered job, with its message. Throws `job_not_found`. */
  async job(
    name: string,
    id: string,
    options: PublisherOptions & Cancellable = {},
  ): Promise<FailedJob & { readonly message: TopicMessage }> {
    const response = await this.#send({ ...reading(this.#jobRoute(name, id), options), method: "GET" });
    const job = shaped<FailedJob & { message: unknown }>(response, JOB);
    return { ...job, message: new TopicMessage(checkedRecord(job.message)) };
  }

  /** Requeues a dead letter, or retries a failing job immediately. Throws `job_not_found` or `job_undeliverable`. */
  async redrive(name: string, id: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf(`${this.#kind}.redrive`, options, "removes");
    await awaitRemoval(this.#post(this.#jobRoute(name, id, "/redrive"), signal), "job_not_found");
  }

  /** Permanently discards a failing job or a dead letter. Throws `job_not_found` or `job_queued`. */
  async discard(name: string, id: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf(`${this.#kind}.discard`, options, "removes");
    await awaitRemoval(this.#post(this.#jobRoute(name, id, "/discard"), signal), "job_not_found");
  }

  /**
   * Requeues all dead letters, and resolves with their count. If it cannot deliver some, it keeps
   * those, requeues the others, and throws `job_undeliverable`.
   */
  async redriveAll(name: string, options: Cancellable = {}): Promise<number> {
    const signal = signalOf(`${this.#kind}.redriveAll`, options, "takes many");
    const response = await this.#post(this.#routeOf(name, "/redrive"), signal);
    return shaped<Wire.Redriven>(response, { redriven: "number" }).redriven;
  }

  /** Permanently discards all dead letters, and resolves with their count. */
  async discardAll(name: string, options: Cancellable = {}): Promise<number> {
    const signal = signalOf(`${this.#kind}.discardAll`, options, "takes many");
    const response = await this.#post(this.#routeOf(name, "/discard"), signal);
    return shaped<Wire.Discarded>(response, { discarded: "number" }).discarded;
  }

  #jobs(route: Route, options: PublisherOptions & Cancellable): AsyncGenerator<FailedJob, void, void> {
    return paged<FailedJob>(this.#send, reading(route, options), "jobs", JOB);
  }

  #post(route: Route, signal: AbortSignal | undefined): Promise<unknown> {
    return this.#send({ method: "POST", ...route, signal });
  }

  /**
   * Returns the route of a job, followed by `rest`. Rejects the ids "", "." and "..", which would address a
   * different route. For example, `jobs/../discard` resolves to `discard`, which discards all dead letters.
   */
  #jobRoute(name: string, id: string, rest = ""): Route {
    if (typeof id !== "string" || /^\.{0,2}$/.test(id))
      throw new JangadaError("invalid_request", `${JSON.stringify(id)} is not the id of a job`);
    return this.#routeOf(name, `/jobs/${encodeURIComponent(id)}${rest}`);
  }
}

function reading({ path, query }: Route, options: PublisherOptions & Cancellable): Omit<Request, "method"> {
  return { path, query: { ...query, ...publisherQuery(options) }, signal: options.signal };
}
