/** Tests that a client's text in a log line cannot inject terminal escapes, forge a line, or reverse the text direction. */
import { prettyFactory } from "pino-pretty";
import { expect, it } from "vitest";
import { createLogger, keepingEscapes } from "../../../src/base/runtime/logger.ts";
import { as, closedHost } from "../../integration/http/access/closed-host.ts";

const TEXT = "a\u001b\u007f\u0085\u009b\u061c\u200f\u202e\u2066\u2028\u2029é\\u";
const ESCAPED = String.raw`a\u001b\u007f\u0085\u009b\u061c\u200f\u202e\u2066\u2028\u2029é`;

it("the logger escapes control characters in every part of a line, and the line still parses as JSON", () => {
  const lines: string[] = [];
  const logger = createLogger("info", { write: (line) => void lines.push(line) });
  logger.warn({ [TEXT]: [TEXT], err: { message: TEXT } }, TEXT);
  const [line = ""] = lines;
  expect(line).toMatch(/^[ -~é]+\n$/);
  expect(JSON.parse(line)).toMatchObject({ [TEXT]: [TEXT], err: { message: TEXT }, msg: TEXT });
});

it("pretty-printed lines keep control characters escaped", () => {
  const pretty = prettyFactory({ colorize: false, singleLine: true });
  const lines: string[] = [];
  const logger = createLogger("info", keepingEscapes({ write: (line) => void lines.push(pretty(line)) }));
  logger.warn({ user: TEXT }, TEXT);
  expect(lines).toEqual([expect.stringMatching(/^[ -~é]+\n$/)]);
  expect(lines[0]).toContain(`: ${ESCAPED}\\u {"user":"${ESCAPED}`);
});

it("an audit log line escapes the control byte 0x9B in X-Forwarded-For", async () => {
  const lines: string[] = [];
  const logger = createLogger("error", { write: (line) => void lines.push(line) });
  const host = await closedHost([], { logger });
  await host.ask("DELETE /topics/a", { ...as("root"), "x-forwarded-for": "a\u009b2J" });
  expect(lines).toEqual([expect.stringContaining(String.raw`"forwardedFor":"a\u009b2J"`)]);
});
