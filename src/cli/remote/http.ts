/** Carries the requests of `@jangada/client` over `node:http`, with this run's login and TLS options. */

import {
  addressAt,
  ESCAPED_SLASH_ERRORS,
  topicPath as pathOfTopic,
  withoutSlashes,
} from "../../../clients/js/src/address.js";
import type { Request } from "../../../clients/js/src/exchange.js";
import { retrying } from "../../../clients/js/src/retry.js";
import { isNewWarning, WARNING_HEADER } from "../../../clients/js/src/warnings.js";
import { type HttpAnswer, type HttpRequest, sendRequest, textOf } from "../../base/runtime/http-request.js";
import { checkValue, httpUrl } from "../../config/kinds.js";
import type { Option } from "../base/command.js";
import { ClientFailure } from "../base/failure.js";
import { note, noteWarning } from "../base/output.js";
import { clientTls } from "../tls/client-tls.js";
import { connectionFailure, problemOf, retryWaitMs, withUpgradeAdvice } from "./http-failure.js";
import { proofFor } from "./identity.js";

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

/** A request of the client, whose body may also be a `Buffer`. */
export type NodeRequest = Omit<Request, "body"> & Pick<HttpRequest, "body">;

/** As `open`, and gives the JSON of the answer; `undefined` if a change is answered without a body. */
export async function askOnce(base: URL, request: NodeRequest): Promise<unknown> {
  const text = await textOf((await open(base, request)).body);
  return text === "" && request.method !== "GET" ? undefined : jsonOf(text);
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

/**
 * Sends a request once, and resolves when a successful answer begins. The request and the body throw `ClientFailure`,
 * which is `no_answer` when nothing comes for `answerMsMax`.
 */
export async function open(base: URL, request: NodeRequest): Promise<HttpAnswer> {
  const { path, query, signal, answerMsMax: silenceMsMax = SILENCE_MS_MAX, ...parts } = request;
  try {
    return await openAt(addressAt(base, path, query), { ...parts, ...(signal && { signal }), silenceMsMax });
  } catch (failure) {
    const other = withoutSlashes(path);
    if (other !== path && failure instanceof ClientFailure && ESCAPED_SLASH_ERRORS.test(failure.code))
      return await open(base, { ...request, path: other });
    throw withUpgradeAdvice(failure, base, path);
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
    hasLocalSecret: proof.isLocal,
  }).catch(fail);
  const { statusCode = 0, headers } = answer.head;
  const warning = headers[WARNING_HEADER]?.toString();
  if (isNewWarning(warning)) noteWarning(warning);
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

/** The JSON object of an answer. Throws `ClientFailure` when there is none. */
export function jsonOf(answer: string): object {
  let value: unknown;
  try {
    value = JSON.parse(answer);
  } catch {
    throw new ClientFailure("bad_answer", "the answer is not JSON");
  }
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value;
  throw new ClientFailure("bad_answer", "the answer is no object");
}
