/** Publishes the replies of one client or view, for `Jangada.reply` and for its responders. */

import type { TopicMessage } from "../messages/message.ts";
import type { AnySchema } from "../messages/schema.ts";
import type { Publisher } from "../publishing/publisher.ts";
import { type Publish, publishOne } from "../publishing/publishing.ts";
import type { Calls } from "../requests/calls.ts";
import { notRequest, ReplyTopics } from "./reply-topics.ts";
import { REPLY_OPTIONS, type Replier, type ReplyOptions, type RespondOptions } from "./responding.ts";

export class Replies {
  readonly #calls: Calls;
  readonly #publisher: Publisher;
  readonly #topics: ReplyTopics;

  constructor(calls: Calls, publisher: Publisher) {
    this.#calls = calls;
    this.#publisher = publisher;
    this.#topics = new ReplyTopics(calls.manage);
  }

  /** Publishes a reply, if replying on the request's response topic is allowed. */
  reply(request: TopicMessage, payload: unknown, options: ReplyOptions & AnySchema): Promise<void> {
    return this.#calls.change("reply", options, REPLY_OPTIONS, (own) =>
      this.#send(request, payload, own, () => this.#topics.of(request, own)),
    );
  }

  /** Returns the same two steps separately, because a responder checks the topic before it runs its handler. */
  replier(options: RespondOptions): Replier {
    return {
      topicOf: (request) => this.#topics.of(request, options),
      send: (request, payload, given) => this.#calls.run(given, (own) => this.#send(request, payload, own)),
    };
  }

  /** Queues a reply at once, and sends it unless `checkTopic`, which may have to ask a node, rejects. */
  async #send(
    { responseTopic, correlationData }: TopicMessage,
    payload: unknown,
    options: ReplyOptions & AnySchema,
    checkTopic?: () => Promise<unknown>,
  ): Promise<void> {
    if (responseTopic === undefined) throw notRequest();
    const given = { ...options, ...(correlationData && { correlationData }) };
    const prepare = async (): Promise<Publish> =>
      (await Promise.all([publishOne(payload, given), checkTopic?.()]))[0];
    await this.#publisher.publishNow(responseTopic, prepare, options);
  }
}
