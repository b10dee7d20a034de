/** Tests `followStream` against a scripted server and a real node. */
import { getEventListeners } from "node:events";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { followStream } from "../../../clients/js/src/follow-stream.ts";
import { Jangada } from "../../../clients/js/src/index.ts";
import { eventParser } from "../../../clients/js/src/streams/event-parser.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { answer, type Deed, hangUp, playNode, stream } from "./played-node.ts";
import { follow } from "./recorded-stream.ts";

const html = (status: number): Deed => answer(status, "<h1>Sorry</h1>", { "content-type": "text/html" });
const first = stream("id: 1\ndata: a\n\nid: 2\ndata: incomplete\n", "ends");
const renewal = stream("id: 1\n\nretry: 250\n", "ends");
const echoId: Deed = (request, response) => {
  const id = Buffer.from(String(request.headers["last-event-id"]), "latin1");
  stream(`data: after ${id}\n\nevent: end\ndata: {}\n\n`)(request, response);
};

beforeEach(() => void vi.spyOn(Math, "random").mockReturnValue(0));
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
});

describe("followStream", () => {
  it("calls a headers function for each request, and stops if its result is invalid", async () => {
    const echo: Deed = (request, response) =>
      stream(`data: ${request.headers.authorization}\n\n`, "ends")(request, response);
    const { url } = await playNode(echo, echo);
    const tokens = ["a", undefined, "b", "c\nd"];
    const { texts, outcome } = follow(url, {
      headers: async () => ({
        Authorization: tokens.shift() ?? (await Promise.reject(new Error("offline"))),
      }),
    });
    expect([await outcome, texts]).toMatchObject([{ code: "invalid_request" }, ["a", "b"]]);
  });

  it.each([200, 404, 408, 429, 500, 502, 503, 504, 521])(
    "resumes after a proxy's %i page",
    async (status) => {
      const { url } = await playNode(first, html(status), hangUp, echoId);
      const { texts, outcome } = follow(url);
      expect([await outcome, texts]).toEqual(["end", ["a", "after 1"]]);
    },
  );

  it.each<[string, Deed[]]>([
    ["http_401", [first, html(401)]],
    ["http_403", [html(502), html(403)]],
    ["no_longer_kept", [stream('event: gap\ndata: {"nothingLeft":true}\n\n')]],
    ["http_404", [html(404)]],
    ["bad_answer", [html(200)]],
    ["topic_not_found", [first, answer(404, { code: "topic_not_found" })]],
    ["invalid_cursor", [first, answer(400, { code: "invalid_cursor" })]],
    ["redirected", [first, answer(302, "", { location: "/login" }), html(200)]],
  ])("stops and reports %s", async (code, responses) => {
    const { url, asked } = await playNode(...responses);
    const { signal } = new AbortController();
    expect(await follow(url, { signal }).outcome).toMatchObject({ code });
    expect([asked.length, getEventListeners(signal, "abort")]).toEqual([responses.length, []]);
  });

  it("ends on 204", async () => {
    expect(await follow((await playNode(first, answer(204))).url).outcome).toBe("end");
  });

  it("resumes from the id of an event that has no data, even if the id is long or not ASCII", async () => {
    const id = "€".repeat(300);
    const { texts, outcome } = follow((await playNode(stream(`id: ${id}\n\n`, "ends"), echoId)).url);
    expect([await outcome, texts]).toEqual(["end", [`after ${id}`]]);
  });

  it("reconnects with the same ticket when the node asks it to prove that it is online, and reports no lost connection", async () => {
    const { url } = await playNode(renewal, echoId);
    const ticket = vi.fn(() => url);
    const { texts, states, outcome } = follow(ticket);
    expect([await outcome, texts, states]).toEqual(["end", ["after 1"], ["open"]]);
    expect(ticket).toHaveBeenCalledOnce();
  });

  it("fetches a new ticket when a reconnect finds the old one expired", async () => {
    const { url, asked } = await playNode(renewal, html(401), first);
    const ticket = vi
      .fn<() => Promise<string>>()
      .mockResolvedValueOnce(`${url}/old`)
      .mockRejectedValueOnce(new TypeError("fetch failed"))
      .mockRejectedValueOnce(new Response(null, { status: 502 }))
      .mockResolvedValueOnce(`${url}/new`)
      .mockRejectedValue(new Response(null, { status: 403 }));
    expect(await follow(ticket).outcome).toMatchObject({ status: 403 });
    expect(asked).toEqual(["/old", "/old", "/new"]);
  });
});

describe("followStream's handlers", () => {
  it("that throw or reject are logged, and the stream continues", async () => {
    const logged = vi.spyOn(console, "error").mockReturnValue();
    const { url } = await playNode(
      stream("data: {\n\nevent: late\ndata:\n\nevent: valueOf\ndata:\n\n", "ends"),
      answer(204),
    );
    const { outcome } = follow(url, {
      onMessage: ({ data }) => JSON.parse(data),
      events: { late: () => Promise.reject(new RangeError()) },
    });
    expect(await outcome).toBe("end");
    expect(logged.mock.calls).toEqual([[expect.any(SyntaxError)], [expect.any(RangeError)]]);
  });

  it("are not called after close, even for events that have already arrived", async () => {
    const { url } = await playNode(stream("id: 1\ndata: a\n\nid: 2\ndata: b\n\nid: 3\n\n"));
    const onMessage = vi.fn((): void => followed.close());
    const followed = followStream(url, { onMessage });
    await expect.poll(() => followed.lastEventId).toBe("1");
    expect(onMessage.mock.calls).toEqual([[{ event: "message", data: "a", id: "1" }]]);
  });
});

it("followStream reports invalid URLs, invalid headers and misspelled options", async () => {
  const { url, asked } = await playNode(first);
  for (const wrong of ["/events", url.replace("http", "ws"), url.replace("//", "//ana:secret@")])
    expect(await follow(wrong).outcome).toMatchObject({ code: "invalid_request" });
  expect(() => followStream(url, { headers: { authorization: "a\nb" } })).toThrow(TypeError);
  const warned = vi.spyOn(console, "warn").mockReturnValue();
  const misspelt = { signal: AbortSignal.abort(), onmessage: vi.fn() };
  expect(() => Object.assign(followStream(url, misspelt), misspelt)).toThrow(TypeError);
  expect(warned).toHaveBeenCalledWith(expect.stringContaining("ignores the option onmessage"));
  expect(asked).toEqual([]);
});

it.each(["\n", "\r\n", "\r"])(
  "the event parser handles the line ending %j wherever the text is split",
  (lineEnd) => {
    const text = ":\n\nid:1\n:x\n\ndata:\n\n\ndata: a\ndata:\nid: 2\n\nid: 3\n".replaceAll("\n", lineEnd);
    for (let at = 0; at <= text.length; at += 1) {
      const seen: unknown[] = [];
      const add = (value?: unknown): void => void seen.push(value);
      const parse = eventParser({ onEvent: add, onId: add, onRenewal: add });
      parse(text.slice(0, at));
      parse(text.slice(at));
      expect(seen).toEqual(["1", { data: "" }, { id: "2", data: "a\n" }]);
    }
  },
);

it("followStream reads a real node's stream to its end", async () => {
  vi.restoreAllMocks();
  const { url } = await autoClose(startTestNode());
  await new Jangada(url).publishBatch("answers/1", ["a", "b"], { end: true });
  const { texts, outcome } = follow(`${url}/stream?topic=answers/+&from=earliest&until=end&format=raw`);
  expect([await outcome, texts]).toEqual(["end", ["a", "b"]]);

  const response = await fetch(`${url}/assets/follow-stream.js`, {
    headers: { origin: "https://app.example" },
  });
  expect(response.headers.get("access-control-allow-origin")).toBe("*");
  const script = await response.text();
  expect(script).not.toMatch(/\bimport\b/);
  expect(script.length).toBeLessThan(22_000);
});
