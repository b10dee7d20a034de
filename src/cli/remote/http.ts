/** Sends `@jangada/client` requests over `node:http`, with the command's credentials and TLS options. */

import { hasCode } from "../../../clients/js/src/base/errors.ts";
import { retrying } from "../../../clients/js/src/base/retry.ts";
import { isNewWarning, WARNING_HEADER } from "../../../clients/js/src/base/warnings.ts";
import {
  addressAt,
  ESCAPED_SLASH_ERRORS,
  topicPath as pathOfTopic,
  withoutSlashes,
} from "../../../clients/js/src/requests/address.ts";
import type { Request } from "../../../clients/js/src/requests/exchange.ts";
import { type HttpRequest, type HttpResponse, sendRequest, textOf } from "../../base/runtime/http-request.ts";
import { checkValue, httpUrl } from "../../config/kinds.ts";
import type { Option } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { note, noteWarning } from "../base/output.ts";
import { clientTls } from "../tls/client-tls.ts";
import { credentialsFor } from "./credentials.ts";
import { connectionFailure, failureOfResponse, retryWaitMs } from "./http-failure.ts";

export const DEFAULT_URL = "http://127.0.0.1:8080";
/**
 * The default response timeout. It exceeds the node's own deadlines of 10 s for a request and 14 s for a
 * membership change.
 */
export const SILENCE_MS_MAX = 15_000;
/**
 * How many times the CLI tries a request before giving up. `jangada pub` retries for longer once one of its
 * requests has succeeded.
 */
export const ATTEMPTS_MAX = 5;

export const urlOption: Option<string> = {
  kind: httpUrl(),
  heading: "Connection and authentication",
  help: `the node's HTTP address (default: JANGADA_URL, or the address stored in the data directory, or ${DEFAULT_URL})`,
};

/**
 * Returns the node's base URL from `--url`, `JANGADA_URL` or the local default, in that order. Throws
 * `ConfigError` if the variable is invalid.
 */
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

/** Returns the API path `topics/NAME` followed by `rest`. Throws `invalid_topic` if the name is empty. */
export function topicPath(topic: string, rest = ""): string {
  if (topic === "") throw new ClientFailure("invalid_topic", "the topic is empty");
  return pathOfTopic(topic, rest);
}

/** A request as in `@jangada/client`, except that its body may also be a `Buffer`. */
export type NodeRequest = Omit<Request, "body"> & Pick<HttpRequest, "body">;

/**
 * Sends a request once and returns the parsed JSON response, or `undefined` for an empty response to a method
 * other than GET.
 */
export async function requestOnce(base: URL, request: NodeRequest): Promise<unknown> {
  const text = await textOf((await open(base, request)).body);
  return text === "" && request.method !== "GET" ? undefined : jsonOf(text);
}

/**
 * Runs `task`, and retries it after a delay when the node asks the client to wait. Throws the last failure
 * after `ATTEMPTS_MAX` attempts.
 */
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
 * Sends a request once, and resolves when the headers of a successful response arrive. Both this call and
 * reading the body throw `ClientFailure`, with the code `no_answer` if no data arrives for `responseMsMax`.
 */
export async function open(base: URL, request: NodeRequest): Promise<HttpResponse> {
  const { path, query, signal, responseMsMax: silenceMsMax = SILENCE_MS_MAX, ...parts } = request;
  // In a read of a command that accepts `--local`, `consistencyOf` adds this key even without the flag.
  const hasLocalFlag = parts.method === "GET" && query !== undefined && "consistency" in query;
  try {
    const asked = { ...parts, ...(signal && { signal }), silenceMsMax };
    return await openAt(addressAt(base, path, query), asked, hasLocalFlag);
  } catch (failure) {
    const other = withoutSlashes(path);
    if (other !== path && failure instanceof ClientFailure && ESCAPED_SLASH_ERRORS.test(failure.code))
      return await open(base, { ...request, path: other });
    if (!hasCode(failure, "not_found")) throw failure;
    const route = path.replace(/\?.*/, "");
    throw new ClientFailure(
      "not_found",
      `the node at ${base.origin} has no /${route}: upgrade it, or check --url`,
    );
  }
}

async function openAt(url: URL, asked: HttpRequest, hasLocalFlag: boolean): Promise<HttpResponse> {
  const proof = credentialsFor(url);
  const fail = (cause: unknown): never => {
    throw connectionFailure(cause, url);
  };
  const response = await sendRequest(proof.url, {
    ...asked,
    headers: { ...asked.headers, ...proof.headers },
    httpsAgent: clientTls().agent,
    hasLocalSecret: proof.isLocal,
  }).catch(fail);
  const { statusCode = 0, headers } = response.head;
  const warning = headers[WARNING_HEADER]?.toString();
  if (isNewWarning(warning)) noteWarning(warning);
  if (statusCode < 300) return { head: response.head, body: withFailures(response.body, url) };
  const problem = await failureOfResponse(response, hasLocalFlag).catch(fail);
  // Retry a 401 if the administrator secret in the node's data directory has changed since the request was
  // sent. That means that the node has just started and written a new secret.
  if (statusCode === 401 && credentialsFor(url).mqtt.password !== proof.mqtt.password)
    return await openAt(url, asked, hasLocalFlag);
  throw problem;
}

async function* withFailures(body: AsyncIterable<Buffer>, url: URL): AsyncGenerator<Buffer> {
  try {
    yield* body;
  } catch (cause) {
    throw connectionFailure(cause, url);
  }
}

/** Parses a response body as a JSON object. Throws `ClientFailure` if it is anything else. */
export function jsonOf(response: string): object {
  let value: unknown;
  try {
    value = JSON.parse(response);
  } catch {
    throw new ClientFailure("bad_answer", "the response is not JSON");
  }
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value;
  throw new ClientFailure("bad_answer", "the response is not a JSON object");
}
