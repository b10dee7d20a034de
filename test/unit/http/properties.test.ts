/** Tests how MQTT 5 properties are parsed from HTTP request headers, and written to JSON records and response headers. */
import type { IncomingMessage } from "node:http";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { isPrintable } from "../../../src/base/topic-names/topic-name.ts";
import {
  propertiesJson,
  propertiesOf,
  propertyHeaders,
} from "../../../src/protocols/http/message/properties.ts";
import {
  buildMessageProperties,
  EMPTY_PROPERTIES,
  type MessageProperties,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";
import { anyText } from "../../support/any-text.ts";

const request = (headers: Record<string, string>) => ({ headers }) as Pick<IncomingMessage, "headers">;
const taken = (headers: Record<string, string>) => readMessageProperties(propertiesOf(request(headers)));
const stored = (properties: Partial<MessageProperties>) => ({
  properties: buildMessageProperties({ ...EMPTY_PROPERTIES, ...properties }),
});
/** Converts response headers to request headers. Node joins repeated headers with commas. */
const asRequest = (headers: ReturnType<typeof propertyHeaders>) =>
  Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [name.toLowerCase(), [value].flat().join(", ")]),
  );

describe("a publish request's headers", () => {
  it("without property headers yield empty properties", () => {
    expect(propertiesOf(request({ "content-type": "a/b" })).length).toBe(0);
  });

  it.each<[string, string, [string, string][]]>([
    ["one property", "name=value", [["name", "value"]]],
    [
      "several properties in one header",
      "a=1, b=2,c=3",
      [
        ["a", "1"],
        ["b", "2"],
        ["c", "3"],
      ],
    ],
    [
      "a repeated name, keeping the order",
      "a=1,a=2",
      [
        ["a", "1"],
        ["a", "2"],
      ],
    ],
    ["an equals sign in the value", "a=b=c", [["a", "b=c"]]],
    ["an equals sign in the name, escaped", "a%3Db=c", [["a=b", "c"]]],
    ["commas and spaces, escaped", "a%2C=%20b%2c", [["a,", " b,"]]],
    ["percent-encoded Unicode", "cora%C3%A7%C3%A3o=%F0%9F%98%80", [["coração", "😀"]]],
    ["a plus sign, which is not a space", "a+b=c+d", [["a+b", "c+d"]]],
    ["an empty value", "a=", [["a", ""]]],
    ["an empty name", "=b", [["", "b"]]],
  ])("set user properties when Jangada-User-Property has %s", (_name, header, expected) => {
    expect(taken({ "jangada-user-property": header }).userProperties).toEqual(expected);
  });

  it("set the response topic and the correlation data", () => {
    const properties = taken({
      "jangada-response-topic": "answers%2Fd%C3%BAvida/1",
      "jangada-correlation-data": "AP8=",
    });
    expect(properties.responseTopic).toBe("answers/dúvida/1");
    expect([...(properties.correlationData ?? [])]).toEqual([0, 255]);
  });

  it.each<[string, Record<string, string>, string]>([
    ["padding left out", { "jangada-correlation-data": "AP8" }, "00ff"],
    ["an empty value", { "jangada-correlation-data": "" }, ""],
  ])("may have correlation data with %s", (_name, headers, hex) => {
    expect(Buffer.from(taken(headers).correlationData ?? [1]).toString("hex")).toBe(hex);
  });

  it.each<[string, Record<string, string>]>([
    ["a property without a value", { "jangada-user-property": "name" }],
    ["nothing between two commas", { "jangada-user-property": "a=1,,b=2" }],
    ["an empty header", { "jangada-user-property": "" }],
    ["a truncated escape", { "jangada-user-property": "a=%4" }],
    ["an escape that is not UTF-8", { "jangada-user-property": "a=%FF" }],
    ["Latin-1", { "jangada-user-property": "a=\xe9" }],
    ["a space that is not escaped", { "jangada-user-property": "a=b c" }],
    ["NUL", { "jangada-user-property": "a=%00" }],
    ["NUL in a topic", { "jangada-response-topic": "a%00" }],
    ["a control character (MQTT 5.0, 1.5.4)", { "jangada-user-property": "a=x%0Ay" }],
    ["a control character in a name", { "jangada-user-property": "a%7F=x" }],
    ["a control character in a topic", { "jangada-response-topic": "a%01b" }],
    ["a Unicode noncharacter", { "jangada-user-property": "a=%EF%BF%BF" }],
    [
      "one user property over the limit",
      { "jangada-user-property": "a=1,".repeat(limits.userPropertiesMax).concat("a=1") },
    ],
    ["an empty response topic (MQTT-3.3.2-14)", { "jangada-response-topic": "" }],
    ["a filter as response topic (MQTT-3.3.2-14)", { "jangada-response-topic": "a/%23" }],
    ["a response topic with a + wildcard", { "jangada-response-topic": "a/+/b" }],
    ["two response topics", { "jangada-response-topic": "a, b" }],
    ["a second correlation data value", { "jangada-correlation-data": "AA==, AA==" }],
    ["invalid base64", { "jangada-correlation-data": "a" }],
    ["base64url", { "jangada-correlation-data": "-_8=" }],
    ["too much padding", { "jangada-correlation-data": "AP8===" }],
    ["base64 with non-zero trailing bits", { "jangada-correlation-data": "AP9=" }],
  ])("are rejected if they contain %s", (_name, headers) => {
    expect(() => propertiesOf(request(headers))).toThrowError(
      expect.objectContaining({ code: "invalid_request" }),
    );
  });

  it("may carry the maximum number of user properties", () => {
    const header = "a=1,".repeat(limits.userPropertiesMax).slice(0, -1);
    expect(taken({ "jangada-user-property": header }).userProperties).toHaveLength(limits.userPropertiesMax);
  });
});

describe("a message's JSON record", () => {
  const fields = (properties: Partial<MessageProperties>): unknown =>
    JSON.parse(`{"it":0${propertiesJson(stored(properties))}}`);

  it("has the properties that the message has, and no others", () => {
    expect(propertiesJson(stored({}))).toBe("");
    expect(fields({ payloadFormat: 1 })).toEqual({ it: 0 });
    expect(
      fields({
        userProperties: [
          ["a", "1"],
          ["a", '"\n'],
        ],
      }),
    ).toEqual({
      it: 0,
      userProperties: [
        ["a", "1"],
        ["a", '"\n'],
      ],
    });
    expect(fields({ responseTopic: "r/1", correlationData: Uint8Array.of(0, 255) })).toEqual({
      it: 0,
      responseTopic: "r/1",
      correlationData: "AP8=",
    });
    expect(fields({ correlationData: new Uint8Array(0) })).toEqual({ it: 0, correlationData: "" });
  });

  it("stays on one line", () => {
    expect(propertiesJson(stored({ userProperties: [["a\nb", "c\r"]], responseTopic: "d\n" }))).not.toMatch(
      /[\r\n]/,
    );
  });
});

describe("a response's property headers", () => {
  it("reproduce the same properties when sent in a publish request", async () => {
    const text = anyText(20).filter((it) => it.isWellFormed() && isPrintable(it));
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(text, text), { minLength: 1, maxLength: 5 }),
        text.filter((it) => !/[+#]/.test(it)),
        fc.option(fc.uint8Array({ maxLength: 40 })),
        (userProperties, responseTopic, correlationData) => {
          const message = stored({ userProperties, responseTopic, correlationData });
          const again = propertiesOf(request(asRequest(propertyHeaders(message))));
          expect(Buffer.from(again).equals(message.properties)).toBe(true);
        },
      ),
    );
  });

  it("are percent-encoded as ASCII, except for a topic's slashes", () => {
    const headers = propertyHeaders(
      stored({ responseTopic: "a/ç\r\nSet-Cookie: x", userProperties: [["é", "\n"]] }),
    );
    expect(headers).toEqual({
      "Jangada-Response-Topic": "a/%C3%A7%0D%0ASet-Cookie%3A%20x",
      "Jangada-User-Property": ["%C3%A9=%0A"],
    });
  });

  it("are omitted individually, and counted, if they exceed the header size limit", () => {
    const value = "a".repeat(limits.propertyHeaderBytesMax - "Jangada-User-Property".length - 2);
    expect(propertyHeaders(stored({ userProperties: [["a", value]] }))).toEqual({
      "Jangada-User-Property": [`a=${value}`],
    });
    const userProperties = [
      ["z", "1"],
      ["a", value],
      ["jangada-end", "true"],
    ] as const;
    expect(propertyHeaders(stored({ userProperties, responseTopic: "r" }))).toEqual({
      "Jangada-User-Property": ["z=1", "jangada-end=true"],
      "Jangada-Response-Topic": "r",
      "Jangada-Omitted-Properties": "1",
    });
  });

  it("always include jangada-error, truncated at a character boundary if necessary", async () => {
    // A message with NUL in a property is rejected, so it is never stored.
    const withoutNul = anyText(20).filter((it) => !it.includes("\0"));
    const text = fc
      .tuple(withoutNul, fc.nat(2_000))
      .map(([it, times]) => it.toWellFormed().repeat(times).slice(0, 5_000).toWellFormed());
    await fc.assert(
      fc.property(fc.array(text, { maxLength: 3 }), text, (others, error) => {
        const userProperties = [
          ...others.map((it) => ["stack", it] as const),
          ["jangada-error", error] as const,
        ];
        const lines = [propertyHeaders(stored({ userProperties }))["Jangada-User-Property"]].flat();
        const [name, value = ""] = String(lines.at(-1)).split("=").map(decodeURIComponent);
        expect(name).toBe("jangada-error");
        expect(lines.join("Jangada-User-Property").length).toBeLessThan(limits.propertyHeaderBytesMax);
        if (value === error) return;
        expect(value.length).toBeGreaterThan(300);
        expect(`${error.slice(0, value.length - 3)}...`).toBe(value);
      }),
    );
  });
});
