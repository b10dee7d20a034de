/** Tests HTTP error responses (RFC 9457 problem documents) and CORS headers. */
import type { IncomingMessage } from "node:http";
import { describe, expect, it } from "vitest";
import { ERROR_CODES, type ErrorCode, JangadaError } from "../../../src/base/errors.ts";
import {
  problemBytes,
  problemOf,
  problemOfError,
  STATUS_BY_CODE,
} from "../../../src/protocols/http/problem.ts";
import { Cors } from "../../../src/protocols/http/request/origins.ts";

const CODES = Object.keys(ERROR_CODES) as ErrorCode[];

describe("an error response (RFC 9457 problem document)", () => {
  it.each(CODES)("for %s has a status, a title and a detail", (code) => {
    const { status, headers, body } = problemOf(code);
    expect(status).toBe(STATUS_BY_CODE[code]);
    expect(JSON.parse(body)).toEqual({
      type: "about:blank",
      title: expect.stringMatching(/\w/),
      status,
      code,
      detail: ERROR_CODES[code],
    });
    expect(headers["Content-Type"]).toBe("application/problem+json");
    expect("Retry-After" in headers).toBe(status === 503 || status === 429);
  });

  it("keeps the detail and Retry-After of an expected error", () => {
    const problem = problemOfError(new JangadaError("overloaded", "too much", { retryAfterSeconds: 7 }));
    expect(problem).toMatchObject({ status: 503, headers: { "Retry-After": "7" } });
    expect(JSON.parse(problem.body).detail).toBe("too much");
  });

  it("for an unexpected error is a 500 that hides the message", () => {
    const { status, body } = problemOfError(new Error("/etc/secret"));
    expect(status).toBe(500);
    expect(body).not.toContain("secret");
  });

  it("can be written as a complete raw response, for a request that could not be parsed", () => {
    const text = problemBytes(problemOf("invalid_request", "praça", { status: 431 }));
    const [head = "", body = ""] = text.split("\r\n\r\n");
    expect(head).toMatch(/^HTTP\/1\.1 431 Request Header Fields Too Large\r\n/);
    expect(head).toContain(`Content-Length: ${Buffer.byteLength(body)}`);
    expect(head).toContain("Connection: close");
  });
});

describe("CORS", () => {
  const origin = "https://a.example";

  it.each([
    ["no origin is allowed by default", [], origin, undefined, undefined],
    ["a listed origin is allowed", [origin], origin, origin, "Origin"],
    ["an unlisted origin is not allowed", [origin], "https://b.example", undefined, "Origin"],
    ["a prefix of a listed origin is not allowed", [origin], "https://a.exampl", undefined, "Origin"],
    ["a request without an Origin gets only Vary", [origin], undefined, undefined, "Origin"],
    ["* allows any origin", ["*"], origin, "*", undefined],
    ["the null origin is not allowed unless listed", [origin], "null", undefined, "Origin"],
  ])("%s", (_name, allowed, from, allowOrigin, vary) => {
    const headers = new Cors(allowed).headersFor(from);
    expect(headers["Access-Control-Allow-Origin"]).toBe(allowOrigin);
    expect(headers["Vary"]).toBe(vary);
    expect("Access-Control-Expose-Headers" in headers).toBe(allowOrigin !== undefined);
  });

  it("credentials are allowed only for named origins, not for * or null, which any site can send", () => {
    const cors = new Cors([origin, "null"]);
    const credentials = (from: string): unknown => cors.headersFor(from)["Access-Control-Allow-Credentials"];
    expect([credentials(origin), credentials("null")]).toEqual(["true", undefined]);
    expect(new Cors(["*"]).headersFor(origin)).not.toHaveProperty("Access-Control-Allow-Credentials");
  });

  it("a preflight gets Allow headers only for an allowed origin", () => {
    const cors = new Cors([origin]);
    const from = (page: string) => ({ headers: { origin: page } }) as IncomingMessage;
    expect(cors.preflightHeaders(from(origin), "GET")).toMatchObject({
      "Access-Control-Allow-Methods": "GET",
      "Access-Control-Allow-Headers": expect.stringMatching(/Authorization.*Last-Event-ID/),
    });
    expect(cors.preflightHeaders(from("https://b.example"), "GET")).toEqual({ Vary: "Origin" });
  });
});
