/** Tests the conversion of W3C Trace Context between HTTP headers and message properties. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { propertyHeaders } from "../../../src/protocols/http/message/properties.ts";
import { traceHeaders, withTrace } from "../../../src/protocols/trace.ts";
import { buildMessageProperties, EMPTY_PROPERTIES } from "../../../src/state-machine/message-properties.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

const traceparent = `00-${"a1".repeat(16)}-${"b2".repeat(8)}-01`;
const headers = { traceparent, tracestate: "a=1" };

const messageWith = (...userProperties: [string, string][]) =>
  publishOf("t", "x", {}, { properties: buildMessageProperties({ ...EMPTY_PROPERTIES, userProperties }) })
    .messages[0]!;
const passed = (given: Record<string, string>, messages = [messageWith()]) =>
  traceHeaders(withTrace({ headers: given }, messages)[0]!);

it.each([
  "",
  traceparent.toUpperCase(),
  traceparent.slice(0, -1),
  traceparent.replace("00", "ff"),
  traceparent.replaceAll("a1", "00"),
  traceparent.replaceAll("b2", "00"),
  `${traceparent}-`,
  `${traceparent}, ${traceparent}`,
  `${traceparent}\r\nX: y`,
])("the invalid traceparent %j is dropped, along with its tracestate", (bad) => {
  expect(withTrace({ headers: { ...headers, traceparent: bad } }, [messageWith()])).toEqual([messageWith()]);
  expect(traceHeaders(messageWith(["traceparent", bad]))).toEqual({});
});

it("a traceparent of a later version is propagated", () => {
  const later = { traceparent: `cc${traceparent.slice(2)}-more` };
  expect(passed(later)).toEqual(later);
});

it.each([
  ["a=1 ,\t, t@v=x y", "a=1,t@v=x y"],
  ["a=1,B=2", undefined],
  ["a=é", undefined],
  [Array.from({ length: 33 }, (_, nth) => `k${nth}=1`).join(), undefined],
  [`a=${"x".repeat(256)},b=${"x".repeat(256)},c=1`, `a=${"x".repeat(256)},c=1`],
])("a tracestate is validated and truncated (%#)", (given, tracestate) => {
  expect(passed({ traceparent, tracestate: given })).toEqual({ traceparent, tracestate });
});

it("a message's own traceparent takes precedence over the request's", () => {
  const own = traceparent.replace("a1", "c3");
  expect(passed(headers, [messageWith(["traceparent", own])])).toEqual({ traceparent: own });
});

it("trace properties are omitted if they would exceed a property limit", () => {
  const withCount = (count: number) => [messageWith(...Array(count).fill(["a", "b"]))];
  const withBytes = (bytes: number) => messageWith(["a", "x".repeat(bytes - 6)]);
  expect(passed(headers, withCount(limits.userPropertiesMax - 1))).toEqual({ traceparent });
  expect(passed(headers, withCount(limits.userPropertiesMax))).toEqual({});
  expect(passed(headers, [withBytes(limits.messagePropertiesBytesMax - 71)])).toEqual({ traceparent });
  expect(passed(headers, [withBytes(limits.messagePropertiesBytesMax - 70)])).toEqual({});
  expect(passed(headers, Array(2_048).fill(withBytes(limits.batchPropertiesBytesMax / 2_048)))).toEqual({});
  const nearlyFull = withBytes(limits.propertyHeaderBytesMax - 30);
  expect(propertyHeaders(withTrace({ headers }, [nearlyFull])[0]!)["Jangada-User-Property"]).toHaveLength(1);
});
