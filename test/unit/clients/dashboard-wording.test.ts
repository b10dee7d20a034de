/** Tests how the dashboard rewords the node's errors, reads a webhook's retries, and links to other members. */
import { expect, it } from "vitest";
import * as z from "zod";
import { otherMembers } from "../../../clients/dashboard/src/app/members.ts";
import { commaWarnings, webhookOf } from "../../../clients/dashboard/src/consumers/webhook-input.ts";
import { inPageWords, withFieldLabel } from "../../../clients/dashboard/src/wording.ts";
import { JangadaError } from "../../../src/base/errors.ts";
import { MemberUrls } from "../../../src/services/overview/members/member-urls.ts";

it.each([
  "no_leader",
  "not_ready",
  "overloaded",
  "outcome_unknown",
  "topic_not_found",
  "consumer_not_found",
  "rule_not_found",
  "member_unknown",
  "invalid_cursor",
  "retention_full",
] as const)("the error %s names no header, parameter, route or command", (code) => {
  const api = /Retry-After|Idempotency|\?\w+=|(GET|POST) \/|`jangada|its bytes/;
  const { message } = new JangadaError(code);
  expect(message).toMatch(api);
  expect(inPageWords(message, code)).not.toMatch(api);
});

it.each([
  [z.int().min(1), 0, "must be at least 1"],
  [z.number().positive(), 0, "must be above 0"],
  [z.int().max(9), 10, "must be at most 9"],
  [z.int(), 1.5, "must be a whole number"],
  [z.string().min(1), "", "must not be empty"],
  [z.string().max(2), "abc", "may have at most 2 characters"],
])("the validation library's message %# is reworded, with the field's label", (schema, value, text) => {
  const message = `last.0: ${schema.safeParse(value).error?.issues[0]?.message}`;
  expect(withFieldLabel(inPageWords(message), () => "Last messages")).toBe(`Last messages: ${text}`);
  expect(withFieldLabel(inPageWords(message), () => "")).toBe(`last.0: ${text}`);
});

it("a webhook's empty retry fields restore the defaults, and wrong ones are refused", () => {
  const of = (fields: Record<string, string>) =>
    webhookOf((name) => ({ to: "http://127.0.0.1/", filters: "a", ...fields })[name] ?? "");
  expect(of({})).toMatchObject({ maxAttempts: null, backoffSeconds: null, giveUpSeconds: null });
  expect(of({ backoffSeconds: "500ms, 1h," })).toMatchObject({ backoffSeconds: [0.5, 3_600] });
  expect(() => of({ backoffSeconds: "5" })).toThrow("with a unit");
  expect(() => of({ maxAttempts: "many" })).toThrow("whole number");
  expect(() => of({ filters: "a/#, b/#" })).toThrow("its own line");
  expect(commaWarnings(["a, b", "c"], ["a, b"])).toEqual([]);
});

it("a member's URL has its peer host in place of a wildcard, and outlasts its silence", () => {
  const urls = new MemberUrls();
  expect(urls.of("1", "one:7000", undefined)).toBeUndefined();
  expect(urls.of("1", "one:7000", "http://0.0.0.0:8080")).toBe("http://one:8080");
  expect(urls.of("1", "one:7000", undefined)).toBe("http://one:8080");
  expect(urls.of("2", "[fd00::2]:7000", "https://[::]:8443")).toBe("https://[fd00::2]:8443");
  expect(urls.of("3", "three:7000", "http://10.0.0.3:8080")).toBe("http://10.0.0.3:8080");
});

it("a page links to a member on a loopback address only if it is on one itself", () => {
  const nodes = ["http://one:8080", "http://two:8080", "http://127.0.0.1:8083", undefined].map((url, at) => ({
    id: String(at + 1),
    role: "voter",
    alive: true,
    now: null,
    ...(url && { url }),
  }));
  const linked = (home: string) => otherMembers({ nodeId: "1", nodes }, new URL(home)).map(({ id }) => id);
  expect([linked("http://one:8080"), linked("http://localhost:8080")]).toEqual([["2"], ["2", "3"]]);
});
