/** Publishes a request and waits for its reply. A request is a command, so it is repeated only if it certainly was not published. */
import { atAnyNode } from "./ask.js";
import type { Credentials } from "./credentials.js";
import { hasCode, JangadaError, withUnknownOutcome } from "./errors.js";
import { ANSWER_MS_MAX, Exchange, type Request } from "./exchange.js";
import type { Nodes } from "./nodes.js";
import type { Declared } from "./options.js";
import { type CallOptions, MESSAGE_OPTIONS, type PublishOptions, publishOne } from "./publishing.js";
import { checked, checkSchema, type Schema } from "./schema.js";
import { orUnsupported } from "./stream-options.js";

export interface RequestOptions
  extends Pick<PublishOptions, "contentType" | "userProperties" | "qos" | "signal"> {
  /** How long to wait for the reply (10), up to 240. After that the request is not delivered any more. */
  readonly timeoutSeconds?: number;
  /** For a device without MQTT 5: the next message of this topic or filter is the reply. */
  readonly reply?: string;
  /** With `reply`: only a message whose JSON has the same value in this field as the request. */
  readonly match?: string;
  /** Fails at once with `client_not_connected` unless this MQTT client is connected. */
  readonly client?: string;
}

/** The caller and the responder can share one such object. */
export interface RequestSchemas<
  Asked extends Schema | undefined = Schema | undefined,
  Answered extends Schema | undefined = Schema | undefined,
> {
  /** Checks the request's payload. */
  readonly schema?: Asked;
  /** Checks the reply's payload. */
  readonly replySchema?: Answered;
}

const { expiresSeconds: _, ...OF_MESSAGES } = MESSAGE_OPTIONS;

/** The fields of the message go to the node, which refuses those that a request cannot have. */
export const REQUEST_OPTIONS: Declared<
  RequestOptions & RequestSchemas & Pick<CallOptions, "idempotencyKey">
> = {
  timeoutSeconds: "any",
  reply: "text",
  match: "text",
  client: "text",
  ...OF_MESSAGES,
  replySchema: "any",
  idempotencyKey: "text",
  signal: "an AbortSignal",
};

export const REPLY_SECONDS = 10;
/** The user property by which a responder says that it has no result, and why. */
export const ERROR_PROPERTY = "jangada-error";

/** The answer to a request. Its payload is bytes; `text()` and `json()` read them. */
export class Reply {
  /** With the option `reply`: the topic on which it came. */
  readonly topic?: string;
  readonly contentType: string | undefined;
  readonly userProperties: readonly (readonly [name: string, value: string])[];
  readonly #bytes: Uint8Array<ArrayBuffer>;

  /** Throws `responder_failed` for a reply that reports an error. */
  constructor(bytes: Uint8Array<ArrayBuffer>, header: (name: string) => string | null | undefined) {
    this.#bytes = bytes;
    const topic = header("jangada-topic");
    if (topic) this.topic = decodeURIComponent(topic);
    this.contentType = header("content-type") ?? undefined;
    this.userProperties = (header("jangada-user-property")?.split(",") ?? []).map((pair) => {
      const [name = "", value = ""] = pair.trim().split("=").map(decodeURIComponent);
      return [name, value];
    });
    const error = this.userProperties.find(([name]) => name === ERROR_PROPERTY);
    if (error !== undefined) throw new JangadaError("responder_failed", error[1], { mayBeDone: true });
  }

  bytes(): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice();
  }

  /** Invalid UTF-8 becomes U+FFFD. */
  text(): string {
    return new TextDecoder().decode(this.#bytes);
  }

  /** Throws `SyntaxError`. */
  json(): unknown {
    return JSON.parse(this.text());
  }
}

/** Some proxies answer 503 also when they lose a node that has taken the request. */
export function mayBePublished({ code, mayBeDone }: JangadaError): boolean {
  return mayBeDone || /^(no_reply|internal|http_5\d\d)$/.test(code);
}

export async function request(
  nodes: Nodes,
  credentials: Credentials,
  topic: string,
  payload: unknown,
  options: RequestOptions & RequestSchemas,
): Promise<Reply> {
  const { timeoutSeconds = REPLY_SECONDS, reply, match, client, signal, replySchema } = options;
  checkSchema(replySchema);
  if (!(Number.isFinite(timeoutSeconds) && timeoutSeconds > 0))
    throw new JangadaError("invalid_request", "timeoutSeconds is a number above 0");
  // With an idempotency key, because a browser repeats a POST by itself when a reused connection breaks.
  const publish = await publishOne(
    options.schema === undefined && payload === undefined ? "" : payload,
    options,
  );
  const endsAt = performance.now() + timeoutSeconds * 1_000;
  const attempt = async (node: URL): Promise<Reply> => {
    // Refused attempts count against the time, so that a command does not run long after it was given.
    const leftMs = Math.max(1, Math.ceil(endsAt - performance.now()));
    const query = { ...publish.query, topic, timeout: `${leftMs}ms`, reply, match, client };
    const answerMsMax = leftMs + ANSWER_MS_MAX;
    try {
      return await replyAt(node, { ...publish, path: "topic/requests", query, answerMsMax, credentials });
    } catch (failure) {
      if (!(failure instanceof JangadaError && mayBePublished(failure))) throw failure;
      // This call ends here, but the next one should not meet the same dead node.
      if (!hasCode(failure, "no_reply", "responder_failed")) nodes.leave(node);
      throw withUnknownOutcome(failure);
    }
  };
  const isFinal = ({ mayBeDone }: JangadaError): boolean => mayBeDone;
  const answer = await atAnyNode(nodes, attempt, { signal, isFinal }, timeoutSeconds * 1_000).catch(
    orUnsupported("requests"),
  );
  return checked(answer, { schema: replySchema, signal }, "the reply").catch((failure: unknown) => {
    // The responder has answered, so the command may have run.
    throw failure instanceof JangadaError ? withUnknownOutcome(failure) : failure;
  });
}

async function replyAt(node: URL, asked: Request): Promise<Reply> {
  const exchange = new Exchange(node, asked);
  try {
    const response = await exchange.begin();
    const chunks: Uint8Array<ArrayBuffer>[] = [];
    for await (const chunk of exchange.bytesOf(response)) chunks.push(chunk);
    return new Reply(new Uint8Array(await new Blob(chunks).arrayBuffer()), (name) =>
      response.headers.get(name),
    );
  } finally {
    exchange.end();
  }
}
