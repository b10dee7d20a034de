/**
 * Errors as `application/problem+json` (RFC 9457). Each code has one status; stacks, paths and causes go only
 * to the log.
 */
import { STATUS_CODES } from "node:http";
import * as z from "zod";
import { ERROR_CODES, type ErrorCode, JangadaError, REQUEST_ERRORS } from "../../base/errors.ts";
import { ACCEPTED_CODINGS, UnknownCoding } from "./request/body-coding.ts";
import type { WholeResponse } from "./request/request-head.ts";

export const STATUS_BY_CODE = Object.fromEntries(
  Object.entries(REQUEST_ERRORS).map(([code, { status }]) => [code, status]),
) as Readonly<Record<ErrorCode, number>>;

export const PROBLEM_TYPE = "application/problem+json";
const RETRY_AFTER_SECONDS = 1;

/** The schema of an error response body (RFC 9457). */
export const problemSchema = z
  .object({
    type: z.string(),
    title: z.string(),
    status: z.int(),
    code: z.enum(Object.keys(ERROR_CODES)),
    detail: z.string(),
    part: z
      .string()
      .optional()
      .describe("For status 412, the part of the transaction that failed, such as `if[0]`."),
    topic: z
      .string()
      .optional()
      .describe("For `precondition_failed`, the topic whose condition was not met."),
    version: z
      .string()
      .nullish()
      .describe(
        "For `precondition_failed`, the current version of the retained message, or null if there is none.",
      ),
  })
  .meta({ id: "Problem" });

/** A serialized HTTP error response (RFC 9457), ready to be sent. */
export interface HttpProblem {
  readonly code: ErrorCode;
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

type Unmet = Pick<z.output<typeof problemSchema>, "part" | "topic" | "version">;

/**
 * The error for a failed write condition (HTTP 412). It identifies the condition and the current version, so
 * that the client can retry.
 */
export class UnmetCondition extends JangadaError {
  readonly unmet: Unmet;

  constructor(code: ErrorCode, detail: string, unmet: Unmet) {
    super(code, detail);
    this.unmet = unmet;
  }
}

/**
 * Builds the error response for an error code. `options.status` overrides the code's default status where
 * HTTP has a more precise one (408, 431).
 */
export function problemOf(
  code: ErrorCode,
  detail: string = ERROR_CODES[code],
  options: {
    readonly retryAfterSeconds?: number | undefined;
    readonly status?: number;
    readonly unmet?: Unmet;
  } = {},
): HttpProblem {
  const status = options.status ?? STATUS_BY_CODE[code];
  const title = STATUS_CODES[status] ?? "Error";
  const body = JSON.stringify({ type: "about:blank", title, status, code, detail, ...options.unmet });
  const headers: Record<string, string> = {
    "Content-Type": PROBLEM_TYPE,
    "Content-Length": String(Buffer.byteLength(body)),
    "X-Content-Type-Options": "nosniff",
  };
  if (options.unmet?.version) headers["ETag"] = `"${options.unmet.version}"`;
  if (status === 503 || status === 429)
    headers["Retry-After"] = String(options.retryAfterSeconds ?? RETRY_AFTER_SECONDS);
  return { code, status, headers, body };
}

/**
 * Converts a thrown error into an error response. A `JangadaError` keeps its code and message, and any other
 * error becomes `internal`.
 */
export function problemOfError(error: unknown): HttpProblem {
  if (!(error instanceof JangadaError)) return problemOf("internal");
  if (error instanceof UnmetCondition) return problemOf(error.code, error.message, { unmet: error.unmet });
  const problem = problemOf(error.code, error.message, { retryAfterSeconds: error.retryAfterSeconds });
  if (!(error instanceof UnknownCoding)) return problem;
  return { ...problem, headers: { ...problem.headers, "Accept-Encoding": ACCEPTED_CODINGS } };
}

/**
 * Sends an error response, unless the response has already started or was destroyed. `extra` holds additional
 * headers, such as those for CORS.
 */
export function sendProblem(
  response: WholeResponse,
  problem: HttpProblem,
  extra: Readonly<Record<string, string>> = {},
): void {
  if (response.headersSent || response.destroyed) return;
  response.writeHead(problem.status, { ...extra, ...problem.headers });
  response.end(problem.body);
}

/**
 * Serializes an error as a complete HTTP/1.1 response with `Connection: close`, for a socket that has no
 * response object.
 */
export function problemBytes(problem: HttpProblem): string {
  const status = `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status] ?? "Error"}`;
  const lines = Object.entries(problem.headers).map(([name, value]) => `${name}: ${value}`);
  return [status, ...lines, "Connection: close", "", problem.body].join("\r\n");
}
