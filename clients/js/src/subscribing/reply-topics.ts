/**
 * Restricts the topics on which a responder may reply. The requester chooses the response topic, but the
 * reply is published with the responder's permissions. Without this check, a requester could write to any
 * topic that the responder may write to.
 */
import { hasCode, JangadaError } from "../base/errors.ts";
import { shaped } from "../base/shape.ts";
import type { TopicMessage } from "../messages/message.ts";
import type { Send } from "../requests/managing.ts";

export interface ReplyTopicOptions {
  /**
   * Further topics on which a requester may ask for its reply, as topic filters or a predicate. Topics under
   * `$reply/` and `_response/` are always allowed. If this option is omitted and the cluster has no access
   * control, every topic is allowed.
   */
  readonly replyTopics?: string | readonly string[] | ((topic: string, request: TopicMessage) => boolean);
}

/**
 * Matches the topic prefixes that carry only replies: `$reply/`, which `request` uses, and `_response/`,
 * which nodes offer to MQTT 5 clients as Response Information.
 */
const FOR_REPLIES = /^(?:\$reply|_response)\//;

export class ReplyTopics {
  readonly #send: Send;
  #isClosed = false;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Returns the request's response topic. Throws `reply_topic_refused` if the topic is not allowed, or
   * `invalid_request` if there is none.
   */
  async of(request: TopicMessage, { replyTopics }: ReplyTopicOptions): Promise<string> {
    const topic = request.responseTopic;
    if (topic === undefined) throw notRequest();
    if (FOR_REPLIES.test(topic)) return topic;
    if (replyTopics === undefined ? await this.#isOpen() : allows(replyTopics, topic, request)) return topic;
    throw new JangadaError(
      "reply_topic_refused",
      `the caller wants its reply on ${JSON.stringify(topic)}: if every caller may have that topic written, add it to replyTopics`,
    );
  }

  /**
   * Returns whether access control is off in the cluster. If so, a responder may reply on any topic that a
   * requester names, since everyone may publish anywhere. Once access control is found to be on, the node is
   * not asked again, because it can never be turned off.
   */
  async #isOpen(): Promise<boolean> {
    if (this.#isClosed) return false;
    // Ask `GET /login` whether access control is on. A 404 proves nothing, because a proxy may be blocking
    // the route. In that case, make the safe assumption that it is on.
    const identity = await this.#send({ method: "GET", path: "login" }).catch((failure: unknown) => {
      if (hasCode(failure, "not_found", "http_404")) return {};
      throw failure;
    });
    this.#isClosed = shaped<{ open?: unknown }>(identity, {}).open !== true;
    return !this.#isClosed;
  }
}

export function notRequest(): JangadaError {
  return new JangadaError("invalid_request", "the message is not a request: it has no responseTopic");
}

function allows(
  allowed: NonNullable<ReplyTopicOptions["replyTopics"]>,
  topic: string,
  request: TopicMessage,
): boolean {
  // Compare the callback's result with `true`. An async callback returns a promise, which is always truthy
  // and would otherwise allow every response topic.
  if (typeof allowed === "function") return allowed(topic, request) === true;
  return [allowed].flat().some((filter) => matches(filter, topic));
}

/** Returns whether a topic matches a topic filter (MQTT 5.0, 4.7). */
function matches(filter: string, topic: string): boolean {
  if (topic.startsWith("$") && !filter.startsWith("$")) return false;
  const wanted = filter.split("/");
  const levels = topic.split("/");
  const isOpenEnded = wanted.at(-1) === "#";
  if (isOpenEnded) wanted.pop();
  if (isOpenEnded ? levels.length < wanted.length : levels.length !== wanted.length) return false;
  return wanted.every((level, nth) => level === "+" || level === levels[nth]);
}
