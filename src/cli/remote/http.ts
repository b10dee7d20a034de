/** HTTP for the client commands: the node's address, requests with timeouts, and parsing of answers. */

import {
  addressAt,
  ESCAPED_SLASH_ERRORS,
  topicPath as pathOfTopic,
} from "../../../clients/js/src/address.js";
import type { Request } from "../../../clients/js/src/exchange.js";
import { retrying } from "../../../clients/js/src/retry.js";
import { isNewWarning, WARNING_HEADER } from "../../../clients/js/src/warnings.js";
import { type HttpAnswer, type HttpRequest, sendRequest, textOf } from "../../base/runtime/http-request.js";
import { checkValue, httpUrl } from "../../config/kinds.js";
import type { Option } from "../base/command.js";
import { ClientFailure } from "../base/failure.js";
import { note, oneLine } from "../base/output.js";
import { clientTls } from "../tls/client-tls.js";
import { connectionFailure, problemOf, retryWaitMs } from "./http-failure.js";
import { proofFor } from "./identity.js";

export { addressAt as address } from "../../../clients/js/src/address.js";

export const DEFAULT_URL = "http://127.0.0.1:8080";
/** Above a node's own deadlines: 10 s for a request, 14 s for a change of members. */
export const SILENCE_MS_MAX = 15_000;
/** Attempts at a node that has not served this command yet. */
export const ATTEMPTS_MAX = 5;

export const urlOption: Option<string> = {
  kind: httpUrl(),
  heading: "Connection and login",
  help: `the node's HTTP address (default: JANGADA_URL, or the address stored in the data directory, or ${DEFAULT_URL})`,
};

/** The node to talk to: flag, then `JANGADA_URL`, then this machine. Throws `ConfigError`. */
export function nodeUrl(flag: string | undefined): URL {
  const variable = process.env["JANGADA_URL"];
  const fromVariable = (): string =>
    variable === undefined || variable === ""
      ? DEFAULT_URL
      : checkValue(urlOption.kind, variable, "variable JANGADA_URL");
  const url = new URL(flag ?? fromVariable());
  if (!url.pathname.endsWith("/")) url.pathname += "/";
  return url;
}

/** `topics/NAME` followed by `rest`. Throws `invalid_topic` for the empty name. */
export function topicPath(topic: string, rest = ""): string {
  if (topic === "") throw new ClientFailure("invalid_topic", "the topic is empty");
  return pathOfTopic(topic, rest);
}

/** The parts of a request that a command chooses. */
export type RequestParts = Pick<HttpRequest, "method" | "headers" | "body" | "signal">;

/** As `requestOnce`, but waits while the node asks for that. A caller with a time limit of its own does not wait. */
export function request(url: URL, parts: RequestParts = {}, silenceMsMax?: number): Promise<string> {
  return silenceMsMax === undefined
    ? withRetryAfter(() => requestOnce(url, parts))
    : requestOnce(url, parts, silenceMsMax);
}

/** As `askOnce`, but waits while the node asks for that. */
export function askAt(base: URL, asked: Request): Promise<unknown> {
  return withRetryAfter(() => askOnce(base, asked));
}

/** Sends a request of `@jangada/client` with this run's login and TLS, and gives the JSON of its answer. */
export async function askOnce(base: URL, asked: Request): Promise<unknown> {
  const { method, path, query, headers = {}, body, answerMsMax } = asked;
  const parts: RequestParts = { method, headers, ...(body !== undefined && { body }) };
  const answer = await requestOnce(addressAt(base, path, query), parts, answerMsMax);
  return answer.length === 0 && method !== "GET" ? undefined : jsonOf(answer);
}

/** Runs any request, and again after the wait that the node asks for. Throws the last failure. */
export function withRetryAfter<Result>(task: () => Promise<Result>): Promise<Result> {
  return retrying(task, {
    waitMs(failure, attempt) {
      if (!(failure instanceof ClientFailure && failure.asksToWait) || attempt === ATTEMPTS_MAX)
        return undefined;
      if (attempt === 1) note(`waiting for the node: ${failure.message}`);
      return retryWaitMs(attempt, failure.retryAfterMs);
    },
  });
}

/** As `open`, and gives the answer's whole text. */
export async function requestOnce(
  url: URL,
  parts: RequestParts,
  silenceMsMax = SILENCE_MS_MAX,
): Promise<string> {
  return await textOf((await open(url, parts, silenceMsMax)).body);
}

/** The same address with its topic in the query alone; `null` where it has none in the path, or none that a proxy would mind. */
function withoutTopicInPath(url: URL): URL | null {
  const other = new URL(url);
  other.pathname = url.pathname.replace(/\/topics\/[^/]*%2F[^/]*/i, "/topic");
  return other.pathname !== url.pathname && url.searchParams.has("topic") ? other : null;
}

/**
 * Sends a request with this run's login, and resolves when a successful answer begins. The request and the body throw
 * `ClientFailure`, which is `no_answer` when nothing comes for `silenceMsMax` milliseconds.
 */
export async function open(url: URL, parts: RequestParts, silenceMsMax: number): Promise<HttpAnswer> {
  try {
    return await openAt(url, { ...parts, silenceMsMax });
  } catch (failure) {
    const other = withoutTopicInPath(url);
    const isLost = failure instanceof ClientFailure && ESCAPED_SLASH_ERRORS.test(failure.code);
    if (!isLost || other === null) throw failure;
    return await openAt(other, { ...parts, silenceMsMax });
  }
}

async function openAt(url: URL, asked: HttpRequest): Promise<HttpAnswer> {
  const proof = proofFor(url);
  const fail = (cause: unknown): never => {
    throw connectionFailure(cause, url);
  };
  const answer = await sendRequest(proof.url, {
    ...asked,
    headers: { ...asked.headers, ...proof.headers },
    httpsAgent: clientTls().agent,
    isLoginForFirstAddress: proof.isLocal,
  }).catch(fail);
  const { statusCode = 0, headers } = answer.head;
  const warning = headers[WARNING_HEADER]?.toString();
  if (isNewWarning(warning)) note(`warning: ${oneLine(warning)}`);
  if (statusCode < 300) return { head: answer.head, body: withFailures(answer.body, url) };
  const problem = await problemOf(answer).catch(fail);
  // The node has started, and written a new secret, while the request was on its way.
  if (statusCode === 401 && proofFor(url).mqtt.password !== proof.mqtt.password)
    return await openAt(url, asked);
  throw problem;
}

async function* withFailures(body: AsyncIterable<Buffer>, url: URL): AsyncGenerator<Buffer> {
  try {
    yield* body;
  } catch (cause) {
    throw connectionFailure(cause, url);
  }
}

/** The JSON of an answer. Throws `ClientFailure` when there is none. */
export function jsonOf(answer: string): unknown {
  try {
    return JSON.parse(answer);
  } catch {
    throw new ClientFailure("bad_answer", "the answer is not JSON");
  }
}

/** An object of an answer. */
export type Fields = Readonly<Record<string, unknown>>;

/** Throws `ClientFailure` `bad_answer` unless the value is an object. */
export function fieldsOf(value: unknown): Fields {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    return Object.fromEntries(Object.entries(value));
  }
  throw new ClientFailure("bad_answer", "the answer is no object");
}
