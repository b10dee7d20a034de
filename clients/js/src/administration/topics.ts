/** Lists, creates, changes and deletes topics. The first publish also creates a topic. */

import { checkOptions } from "../base/options.ts";
import { type Shape, shaped } from "../base/shape.ts";
import { topicPath } from "../requests/address.ts";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  json,
  mayFollowOwnAttempt,
  paged,
  type Send,
  signalOf,
} from "../requests/managing.ts";
import type * as Wire from "../wire.ts";

/**
 * A topic's own retention limits: a maximum age in milliseconds and a maximum size in bytes. An omitted limit
 * falls back to the matching retention rule or the node's default.
 */
export interface Retention extends Wire.Retention {}

/**
 * An update of a topic's retention limits. `null` resets a limit to the matching rule or the node's default,
 * and an omitted limit is unchanged.
 */
export type RetentionChange = { readonly [Limit in keyof Retention]: number | null };

export interface Topic extends Wire.Topic {}

export interface DeletedTopics extends Wire.DeletedTopics {}

/** The sort key for listing topics. Numeric keys sort in descending order. */
export type TopicSort = "name" | "messagesIn" | "bytesIn" | "messages" | "bytes";

const TOPIC: Partial<Shape<Topic>> = {
  name: "string",
  messages: "number",
  bytes: "number",
  nextOffset: "number",
  newestId: "any",
  createdAt: "number",
  retention: "object",
};

export class Topics {
  readonly #ask: Send;

  constructor(send: Send) {
    this.#ask = send;
  }

  /** Yields all topics whose names start with `prefix`, ordered by `sort` (by name by default). */
  list(
    prefix = "",
    { signal, sort }: Cancellable & { readonly sort?: TopicSort } = {},
  ): AsyncGenerator<Topic, void, void> {
    return paged<Topic>(this.#ask, { path: "topics", query: { prefix, sort }, signal }, "topics", TOPIC);
  }

  /** Returns a topic's statistics and retention limits. Throws `topic_not_found`. */
  async get(name: string, { signal }: Cancellable = {}): Promise<Topic> {
    return shaped(await this.#ask({ method: "GET", path: topicPath(name), signal }), TOPIC);
  }

  /** Creates a topic. Throws `topic_exists`. */
  async create(name: string, retention: Retention = {}, options: Cancellable = {}): Promise<Topic> {
    const signal = signalOf("topics.create", options);
    const body = json({ name, retention });
    try {
      return shaped(await this.#ask({ method: "POST", path: "topics", ...body, signal }), TOPIC);
    } catch (failure) {
      if (!mayFollowOwnAttempt(failure, "topic_exists")) throw failure;
      // A retry failed with `topic_exists`. An earlier attempt of this same call may have created the topic,
      // and lost its response. Treat the call as successful if the existing topic has the requested retention
      // limits.
      const topic = await this.get(name, { signal });
      if (topic.retention.ageMs === retention.ageMs && topic.retention.bytes === retention.bytes)
        return topic;
      throw failure;
    }
  }

  /** Changes how long a topic's messages are kept. Throws `topic_not_found`. */
  async retain(name: string, retention: RetentionChange, options: Cancellable = {}): Promise<Topic> {
    const signal = signalOf("topics.retain", options);
    const body = json({ retention });
    return shaped(await this.#ask({ method: "PATCH", path: topicPath(name), ...body, signal }), TOPIC);
  }

  /**
   * Deletes a topic with its messages, and ends the SSE subscriptions that read only this topic. Throws
   * `topic_not_found`, unless the missing topic has dead letters. It then erases their payloads, and returns their count.
   */
  async delete(name: string, options: Cancellable = {}): Promise<Wire.Removals | undefined> {
    const signal = signalOf("topics.delete", options, "removes");
    const removal = this.#ask({ method: "DELETE", path: topicPath(name), signal });
    await awaitRemoval(removal, "topic_not_found");
    const erased = await removal.catch(() => undefined);
    return erased
      ? shaped<Wire.Removals>(erased, { topics: "number", messages: "number", bytes: "number" })
      : undefined;
  }

  /**
   * Deletes all topics whose names begin with `prefix`, which must not be empty; `preview` only counts them.
   */
  async deleteByPrefix(
    prefix: string,
    options: Cancellable & { readonly preview?: boolean } = {},
  ): Promise<DeletedTopics> {
    checkOptions(
      "topics.deleteByPrefix",
      options,
      { ...CANCELLABLE, preview: "true or false" },
      "takes many",
    );
    const { preview = false, signal } = options;
    const query = { prefix, preview: String(preview) };
    const responseMsMax = 600_000;
    const response = await this.#ask({ method: "DELETE", path: "topics", query, signal, responseMsMax });
    return shaped<DeletedTopics>(response, {
      topics: "number",
      messages: "number",
      bytes: "number",
      first: "object",
    });
  }
}
