/** Tests creating, reading, changing, listing and deleting topics over HTTP. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { expectProblem, jsonOf } from "../../support/answers.ts";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(() => host.close());

const { send } = callsTo(() => host.url);

it("a path with a percent-encoded letter in /topics gets a 404 and deletes no other topic", async () => {
  await send("POST", "/topics", { name: "s" });
  await expectProblem(await send("DELETE", "/%74opics/a"), 404, "not_found");
  expect((await send("GET", "/topics/s")).status).toBe(200);
});

describe("creating a topic", () => {
  it("returns 201 with the topic and its Location", async () => {
    const response = await send("POST", "/topics", { name: "made/a b", retention: { ageMs: 60_000 } });
    expect(response.status).toBe(201);
    expect(response.headers.get("location")).toBe("/topics/made%2Fa%20b");
    expect(await jsonOf(response)).toEqual({
      name: "made/a b",
      messages: 0,
      bytes: 0,
      nextOffset: 0,
      newestId: null,
      rates: { messagesIn: 0, bytesIn: 0 },
      createdAt: expect.any(Number),
      retentionInForce: {
        age: "1m",
        ageMs: 60_000,
        ageFrom: "topic",
        bytes: null,
        last: null,
        rule: null,
        nodeBytes: 2 ** 30,
        refusing: false,
      },
      retention: { ageMs: 60_000 },
    });
  });

  it("that already exists returns 409", async () => {
    await send("POST", "/topics", { name: "twice" });
    await expectProblem(await send("POST", "/topics", { name: "twice" }), 409, "topic_exists");
  });

  it.each([
    ["malformed JSON", "{", 400, "invalid_request"],
    ["an empty body", "", 400, "invalid_request"],
    ["no name", {}, 400, "invalid_request"],
    ["a name that is not a string", { name: 1 }, 400, "invalid_request"],
    ["an unknown field", { name: "x", retenion: {} }, 400, "invalid_request"],
    ["a retention of 0 bytes", { name: "x", retention: { bytes: 0 } }, 400, "invalid_request"],
    ["a retention age of 1e300", { name: "x", retention: { ageMs: 1e300 } }, 400, "invalid_request"],
    ["a fractional retention age", { name: "x", retention: { ageMs: 1.5 } }, 400, "invalid_request"],
    ["an empty name", { name: "" }, 400, "invalid_topic"],
    ["a wildcard", { name: "a/#" }, 400, "invalid_topic"],
    ["NUL", { name: "a\0" }, 400, "invalid_topic"],
    ["a lone surrogate", { name: "\ud800" }, 400, "invalid_topic"],
    ["a reserved name", { name: "$SYS/x" }, 400, "invalid_topic"],
    ["too deep a name", { name: "/".repeat(128) }, 400, "invalid_topic"],
    ["too long a name", { name: "x".repeat(1025) }, 400, "invalid_topic"],
    ["too long a body", { name: "x".repeat(70_000) }, 413, "payload_too_large"],
  ])("with %s is refused", async (_name, body, status, code) => {
    await expectProblem(await send("POST", "/topics", body), status, code);
  });

  it("returns 415 for a body that is not JSON", async () => {
    const response = await send("POST", "/topics", "name=x", { "content-type": "text/plain" });
    await expectProblem(response, 415, "unsupported_media_type");
    const bare = await send("POST", "/topics", '{"name":"x"}', {
      "content-type": "application/json; charset=utf-8",
    });
    expect(bare.status).toBe(201);
  });

  it("with an invalid field names it in the error", async () => {
    const response = await send("POST", "/topics", { name: "x", retention: { ageMs: "1h" } });
    expect((await jsonOf(response)).detail).toContain("retention.ageMs");
  });
});

describe("an existing topic", () => {
  it("is shown with its message count, size and newest id", async () => {
    const body = Buffer.from("12345");
    const published = await send("POST", "/topics/shown/messages", body.toString());
    const topic = await jsonOf(await send("GET", "/topics/shown"));
    expect(topic).toMatchObject({
      messages: 1,
      bytes: 5,
      nextOffset: 1,
      newestId: (await jsonOf(published)).id,
    });
  });

  it("has its retention patched field by field, and null restores the default", async () => {
    await send("POST", "/topics", { name: "changed", retention: { ageMs: 1000 } });
    const first = await send("PATCH", "/topics/changed", { retention: { bytes: 5000 } });
    expect((await jsonOf(first)).retention).toEqual({ ageMs: 1000, bytes: 5000 });
    const second = await send("PATCH", "/topics/changed", { retention: { ageMs: null } });
    expect((await jsonOf(second)).retention).toEqual({ bytes: 5000 });
  });

  it("returns 404 after it is deleted", async () => {
    await send("POST", "/topics", { name: "gone" });
    const response = await send("DELETE", "/topics/gone");
    expect([response.status, await response.text()]).toEqual([204, ""]);
    await expectProblem(await send("GET", "/topics/gone"), 404, "topic_not_found");
    await expectProblem(await send("DELETE", "/topics/gone"), 404, "topic_not_found");
    await expectProblem(await send("PATCH", "/topics/gone", { retention: {} }), 404, "topic_not_found");
  });

  it.each([
    ["GET", "/topics/%23", "invalid_topic"],
    ["DELETE", "/topics/a%2F%2B", "invalid_topic"],
    ["GET", "/topics/%zz", "invalid_request"],
    ["GET", "/topics/%ff", "invalid_request"],
  ])("%s %s is 400", async (method, path, code) => {
    await expectProblem(await send(method, path), 400, code);
  });

  it("may have percent signs, slashes and dots in its name", async () => {
    for (const name of ["100%", "a%2Fb", "a/b", "../../etc/passwd", "..%2f..", "a?b&c;d", "a b"]) {
      await send("POST", "/topics", { name });
      const topic = await jsonOf(await send("GET", `/topics/${encodeURIComponent(name)}`));
      expect(topic.name).toBe(name);
    }
  });
});

describe("listing topics", () => {
  beforeAll(async () => {
    for (let i = 0; i < 7; i += 1) await send("POST", "/topics", { name: `list/${i}` });
  });

  it("pages through every name once, in order", async () => {
    const names: string[] = [];
    let query = "limit=3";
    for (let pages = 1; ; pages += 1) {
      const page = await jsonOf(await send("GET", `/topics?prefix=list%2F&${query}`));
      names.push(...page.topics.map(({ name }) => name));
      if (page.next === null) {
        expect(pages).toBe(3);
        break;
      }
      query = `limit=3&cursor=${encodeURIComponent(page.next)}`;
    }
    expect(names).toEqual([0, 1, 2, 3, 4, 5, 6].map((i) => `list/${i}`));
  });

  it("a page that ends exactly with the list has no next one", async () => {
    expect((await jsonOf(await send("GET", "/topics?prefix=list%2F&limit=7"))).next).toBeNull();
  });

  it.each([
    "limit=0",
    "limit=1001",
    "limit=-1",
    "limit=99999999999999999999",
    "limit=1e3",
    "limit=1&limit=2",
    "cursor=!",
    "cursor=AAAA",
    "cursor=%ff",
    "prefix=%zz",
  ])("?%s is 400", async (query) => {
    await expectProblem(await send("GET", `/topics?${query}`), 400, "invalid_request");
  });
});

describe("unknown paths and methods", () => {
  it.each(["/nope", "/topics/a/b", "/topics/a/messages/1", "/topics/../etc/passwd", "/a//topics", "/TOPICS"])(
    "%s is 404",
    async (path) => {
      await expectProblem(await send("GET", path), 404, "not_found");
    },
  );

  it.each([
    ["PUT", "/topics", "DELETE, GET, HEAD, OPTIONS, POST"],
    ["POST", "/topics/a", "DELETE, GET, HEAD, OPTIONS, PATCH"],
    ["DELETE", "/topics/a/messages", "GET, HEAD, OPTIONS, POST"],
    ["PUT", "/topics/a%2Fb/stream?x=1", "GET, HEAD, OPTIONS"],
    ["PROPFIND", "/clients", "GET, HEAD, OPTIONS"],
  ])("%s %s is 405", async (method, path, allow) => {
    const response = await send(method, path);
    expect(response.headers.get("allow")).toBe(allow);
    await expectProblem(response, 405, "method_not_allowed");
  });

  it.each([
    ["QUERY", "/topics/a", null, {}],
    ["PUT", "/topics", "x", { "content-type": "garbage" }],
    ["POST", "/metrics", "x", { "content-type": "/" }],
  ])("%s %s is 405 even if the body or content type is invalid too", async (method, path, body, headers) => {
    const response = await fetch(`${host.url}${path}`, { method, body, headers });
    expect(response.headers.get("allow")).toContain("OPTIONS");
    await expectProblem(response, 405, "method_not_allowed");
  });

  it("an unknown path is 404 even with an invalid content type", async () => {
    const headers = { "content-type": "garbage" };
    const response = await fetch(`${host.url}/nowhere`, { method: "POST", body: "x", headers });
    await expectProblem(response, 404, "not_found");
  });

  it("OPTIONS lists the allowed methods, and HEAD returns only the headers", async () => {
    const options = await send("OPTIONS", "/topics/a");
    expect([options.status, options.headers.get("allow")]).toEqual([
      204,
      "DELETE, GET, HEAD, OPTIONS, PATCH",
    ]);
    const head = await send("HEAD", "/topics");
    expect([head.status, await head.text()]).toEqual([200, ""]);
    expect(Number(head.headers.get("content-length"))).toBeGreaterThan(0);
  });
});
