/** Tests request parsing: content negotiation, the query, the topic in the path, and the publish target. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { PublishTargets, publishTargetOf } from "../../../src/protocols/http/publish/publish-target.ts";
import { preferredType } from "../../../src/protocols/http/request/accept.ts";
import { Query } from "../../../src/protocols/http/request/query.ts";
import {
  topicFilterOf,
  topicNameOf,
  topicSegment,
  topicSpellings,
  withTopicInPath,
} from "../../../src/protocols/http/request/topic-path.ts";
import { RouteTable } from "../../../src/protocols/http/server/app.ts";

describe("content negotiation (RFC 9110, 12.5.1)", () => {
  const offers = ["application/json", "application/x-ndjson"] as const;
  it.each([
    [undefined, "application/json"],
    ["", "application/json"],
    ["*/*", "application/json"],
    ["application/*", "application/json"],
    ["application/x-ndjson", "application/x-ndjson"],
    ["Application/X-NDJSON; charset=utf-8", "application/x-ndjson"],
    ["application/json;q=0.1, application/x-ndjson;q=0.5", "application/x-ndjson"],
    ["application/x-ndjson;q=0, */*", "application/json"],
    ["text/html, */*;q=0.1", "application/json"],
    ["text/html", null],
    ["application/json;q=0", null],
    ["application/json;q=nonsense", null],
    [",,;", null],
  ])("Accept %j selects %j", (accept, expected) => {
    expect(preferredType(accept, offers)).toBe(expected);
  });
});

describe("a query", () => {
  it.each([
    ["/x", undefined],
    ["/x?", undefined],
    ["/x?a=1", "1"],
    ["/x?a", ""],
    ["/x?&&a=b=c&", "b=c"],
    ["/x?a=1+2%2B3", "1 2+3"],
    ["/x?%61=pra%C3%A7a", "praça"],
    ["/x?a=1#a=2", "1"],
  ])('in the URL %s is parsed into the expected value of its parameter "a"', (url, expected) => {
    expect(new Query(url).one("a")).toBe(expected);
  });

  it.each([
    ["topic=a/+", ["a/+"]],
    ["topic=+", ["+"]],
    ["topic=+/b&topic=+%2F+%2f%2B", ["+/b", "+/+/+"]],
    ["topic=a+b/c+", ["a b/c "]],
    ["other=a/+", []],
  ])("reads a + that is a whole topic level as the wildcard, not a space: %s", (query, topics) => {
    expect(new Query(`/stream?${query}`).all("topic")).toEqual(topics);
  });

  it("refuses malformed escapes and options given twice", () => {
    expect(() => new Query("/x?a=%zz")).toThrowError(expect.objectContaining({ code: "invalid_request" }));
    expect(() => new Query("/x?a=%ff")).toThrowError(expect.objectContaining({ code: "invalid_request" }));
    expect(() => new Query("/x?a=1&a=1").one("a")).toThrowError(
      expect.objectContaining({ code: "invalid_request" }),
    );
    expect(new Query("/x?a=1&a=2").all("a")).toEqual(["1", "2"]);
  });

  it.each(["0", "11", "-1", "1.5", "1e1", " 1", "0x1", "", "99999999999999999999", "٣", "NaN", "Infinity"])(
    "?n=%s is rejected as an integer from 1 to 10",
    (value) => {
      const query = new Query(`/x?n=${encodeURIComponent(value)}`);
      expect(() => query.integer("n", 1, 10)).toThrowError(/1 to 10/);
    },
  );

  it("parses booleans and integers", () => {
    const query = new Query("/x?yes=true&no=false&odd=2&n=010");
    expect([query.flag("yes"), query.flag("no"), query.flag("none")]).toEqual([true, false, false]);
    expect(() => query.flag("odd")).toThrowError(/true or false/);
    expect([query.integer("n", 1, 10), query.integer("none", 1, 10)]).toEqual([10, undefined]);
  });
});

describe("the topic in a path", () => {
  it.each([
    ["/topics/a/messages", "a"],
    ["/topics/a?x=/", "a"],
    ["/topics/a#x", "a"],
    ["/topics/sensors%2Fa/messages", "sensors/a"],
    ["/topics/sensors%252Fa/messages", "sensors%2Fa"],
    ["/topics/pra%C3%A7a/messages", "praça"],
    ["http://elsewhere:80/topics/a%2Fb/messages", "a/b"],
    ["/topics/..%2f..%2Fetc%2Fpasswd/messages", "../../etc/passwd"],
    ["/topics/a+b/messages", "a+b"],
    ["/topics/%20/messages", " "],
    ["/topics//messages", ""],
  ])("is extracted from %s", (url, expected) => {
    expect(topicSegment(url)).toBe(expected);
  });

  it("round-trips any name encoded with encodeURIComponent", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "grapheme" }), (name) => {
        expect(topicSegment(`/topics/${encodeURIComponent(name)}/messages?x`)).toBe(name);
      }),
    );
  });

  it.each(["%", "%z", "%zz", "%c3", "%ff%fe", "%c0%80"])("refuses the escape %s", (segment) => {
    expect(() => topicSegment(`/topics/${segment}/messages`)).toThrowError(
      expect.objectContaining({ code: "invalid_request" }),
    );
  });

  it.each(["", "%23", "a%2F%23", "%2B", "a%00", "%24SYS%2Fx", "x".repeat(1025), "%2F".repeat(128)])(
    "%s is rejected as a topic name",
    (segment) => {
      expect(() => topicNameOf(`/topics/${segment}/messages`)).toThrowError(
        expect.objectContaining({ code: "invalid_topic" }),
      );
    },
  );

  it.each(["", "%23%2Fa", "a%23", "%2Ba", "a%00"])("%s is rejected as a filter", (segment) => {
    expect(() => topicFilterOf(`/topics/${segment}/stream`)).toThrowError(
      expect.objectContaining({ code: "invalid_filter" }),
    );
  });
});

describe("a path whose topic has slashes that are not encoded", () => {
  it.each([
    ["/topics/room/1/messages?x=/", "/topics/room%2F1/messages", "/topic/messages?topic=room/1"],
    ["/topics//a%2Fb/c/stream", "/topics/%2Fa%2Fb%2Fc/stream", "/topic/stream?topic=/a%2Fb/c"],
    [
      "http://elsewhere/topics/a/b/messages/retained",
      "/topics/a%2Fb%2Fmessages/retained",
      "/topic/retained?topic=a/b/messages",
    ],
    ["/topics/room/1", "/topics/room%2F1", "/topic?topic=room/1"],
    ["/topics/a/", "/topics/a%2F", "/topic?topic=a/"],
  ])("%s gets the suggestions %s and %s", (url, inPath, inQuery) => {
    expect(topicSpellings(url)).toEqual({ inPath, inQuery });
  });

  it.each([
    ["a very long topic", `/topics/${"a/".repeat(200)}messages`],
    ["a control character", "/topics/a/\t/messages"],
    ["non-ASCII bytes", "/topics/pra\xc3\xa7a/1/messages"],
    ["a trailing slash", "/topics/a/stream/"],
  ])("with %s gets a generic example instead of being echoed", (_name, url) => {
    expect(topicSpellings(url)?.inPath).toBe("/topics/room%2F1/messages");
  });

  it.each(["/", "/nowhere/a/b/messages"])("%s gets no suggestion, because it is not a topic route", (url) => {
    expect(topicSpellings(url)).toBeNull();
  });
});

describe("the topic in the query", () => {
  it.each([
    ["/topic/messages?topic=room/1", "/topics/room%2F1/messages"],
    ["/topic/messages?topic=room%2F1&retain=true", "/topics/room%2F1/messages"],
    ["/topic/stream?from=earliest&topic=room/%23", "/topics/room%2F%23/stream"],
    ["/topic/stream?topic=room/+", "/topics/room%2F%2B/stream"],
    ["/topic/retained?topic=..", "/topics/../retained"],
    ["/topic?topic=/a//b/", "/topics/%2Fa%2F%2Fb%2F"],
  ])("%s is rewritten to %s", (url, path) => {
    expect(withTopicInPath(url)).toBe(`${path}${url.slice(url.indexOf("?"))}`);
  });

  it.each(["/topic/messages", "/topic/messages?topic=", "/topic?topic=a&topic=b", "/topic?topic=%"])(
    "%s is refused",
    (url) => {
      expect(() => withTopicInPath(url)).toThrowError(expect.objectContaining({ code: "invalid_request" }));
    },
  );

  it.each(["/topic/elsewhere?topic=a", "/topics?topic=a", "/stream?topic=a", "/topics/a/messages?x=1"])(
    "%s is not rewritten",
    (url) => {
      expect(withTopicInPath(url)).toBe(url);
    },
  );
});

describe("a topic in both the path and the query", () => {
  const name = fc
    .array(fc.constantFrom("", ".", "..", "a", "é", "a%2Fb", "messages", "stream", "x y", "%", "?"), {
      minLength: 1,
      maxLength: 5,
    })
    .map((levels) => levels.join("/"))
    .filter((topic) => topic !== "");
  const part = fc.constantFrom("", "/messages", "/retained", "/stream");
  const query = (topic: string): string => `?topic=${encodeURIComponent(topic)}`;
  /** Normalizes a path as nginx does when `proxy_pass` ends with a path, and as Apache does by default. */
  const merged = (path: string): string => {
    const { pathname } = new URL(`http://x/${path.replaceAll(/\/+/g, "/")}`);
    return pathname.replaceAll(/\/+/g, "/");
  };

  it("is taken from the query if a proxy has normalized the path", async () => {
    await fc.assert(
      fc.property(name, part, (topic, rest) => {
        const whole = `/topics/${encodeURIComponent(topic)}${rest}${query(topic)}`;
        expect(withTopicInPath(whole)).toBe(whole);
        const escaped = topic.split("/").map(encodeURIComponent).join("/");
        const changed = merged(`topics/${escaped}${rest}`);
        // Skip dot segments that leave /topics/, because such a path is not a topic route.
        fc.pre(changed.startsWith("/topics/"));
        expect(withTopicInPath(`${changed}${query(topic)}`)).toBe(whole);
      }),
    );
  });

  it.each(["/topics/a/messages?topic=b", "/topics/a/messages?topic=a&topic=a"])(
    "%s is left unchanged, because a proxy could not have caused the mismatch",
    (url) => {
      expect(withTopicInPath(url)).toBe(url);
    },
  );
});

describe("a publish request's URL", () => {
  it("without options has the defaults", () => {
    expect(publishTargetOf("/topics/a/messages")).toEqual({
      name: "a",
      json: '"a"',
      isAscii: true,
      isReply: false,
      retain: false,
      expiresSeconds: 0,
      qos: 1,
      acknowledged: true,
      delay: null,
      marks: null,
      warnings: [],
    });
  });

  it("parses retain, expires, qos and ack", () => {
    const target = publishTargetOf("/topics/%C3%A7%22/messages?retain=true&expires=60&qos=0&ack=none");
    expect(target).toEqual({
      name: 'ç"',
      json: '"ç\\""',
      isAscii: false,
      isReply: false,
      retain: true,
      expiresSeconds: 60,
      qos: 0,
      acknowledged: false,
      delay: null,
      marks: null,
      warnings: [],
    });
  });

  it.each([
    "qos=3",
    "qos=-1",
    "qos=",
    "expires=0",
    "expires=1.5",
    "expires=4294967296",
    "retain=maybe",
    "ack=all",
  ])("refuses ?%s", (query) => {
    expect(() => publishTargetOf(`/topics/a/messages?${query}`)).toThrowError(
      expect.objectContaining({ code: "invalid_request" }),
    );
  });

  it("is parsed once and cached, unless it is long", () => {
    const targets = new PublishTargets();
    expect(targets.of("/topics/a/messages")).toBe(targets.of("/topics/a/messages"));
    for (let i = 0; i < 10_000; i += 1) expect(targets.of(`/topics/${i}/messages`).name).toBe(String(i));
    const long = `/topics/${"x".repeat(600)}/messages`;
    expect(targets.of(long)).not.toBe(targets.of(long));
  });
});

it("the allowed HTTP methods of a path are those of all routes that match the path", () => {
  const table = new RouteTable();
  table.add("GET", "/topics/:topic");
  table.add(["PATCH", "HEAD"], "/topics/:topic");
  table.add("GET", "/openapi.json");
  expect(table.methodsOf("/topics/a%2Fb?x=1")).toBe("GET, HEAD, OPTIONS, PATCH");
  expect(table.methodsOf("/openapi.json")).toBe("GET, OPTIONS");
  expect(table.methodsOf("/openapixjson")).toBeNull();
  expect(table.methodsOf("/topics/a/b")).toBeNull();
});
