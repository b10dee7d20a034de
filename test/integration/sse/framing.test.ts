/** Tests streams byte for byte on bare sockets: headers, first bytes, chunks, comments and the end (WHATWG HTML, 9.2; RFC 9112, 7.1). */
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { BufferBudget } from "../../../src/protocols/buffer-budget.ts";
import { Guard } from "../../../src/protocols/http/access/guard.ts";
import { callsTo, postMessage } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";

let host: HttpHost;
const clock = new ManualClock();
const open: RawConnection[] = [];
beforeAll(async () => {
  host = await startHttpHost({ clock });
});
afterEach(() => {
  for (const raw of open.splice(0)) raw.close();
});
afterAll(async () => {
  const stopped = host.close();
  clock.advance(5_000);
  await stopped;
});

async function request(...lines: readonly string[]): Promise<RawConnection> {
  const raw = await RawConnection.open(host.port);
  open.push(raw);
  return raw.sendHead(...lines);
}

const { post } = callsTo(() => host.url);

/** Splits a chunked body into its chunks. The terminating chunk is "". */
function chunksOf(text: string): string[] {
  const chunks: string[] = [];
  for (let at = 0; at < text.length;) {
    const end = text.indexOf("\r\n", at);
    const size = Number.parseInt(text.slice(at, end), 16);
    chunks.push(text.slice(end + 2, end + 2 + size));
    expect(text.slice(end + 2 + size, end + 4 + size)).toBe("\r\n");
    at = end + 4 + size;
  }
  return chunks;
}

describe("the response headers", () => {
  it("are sent at once, and disable caching and proxy buffering", async () => {
    const raw = await request("GET /topics/head/stream HTTP/1.1", "Host: x");
    const { status, headers, body } = parsedResponse(await raw.until((text) => text.includes("retry:")));
    expect(status).toBe(200);
    expect(headers).toMatchObject({
      "content-type": "text/event-stream",
      "cache-control": "no-cache, no-transform",
      "x-accel-buffering": "no",
      "x-content-type-options": "nosniff",
      "transfer-encoding": "chunked",
    });
    expect(chunksOf(body)).toEqual([`retry: 1000\n:\n\nid: ${host.broker.eventId(host.broker.head)}\n\n`]);
  });

  it.each([
    ["HTTP/1.1", "", []],
    ["HTTP/1.0", "", []],
    ["HTTP/1.1", "&format=raw&latest=1s", ["Accept: text/event-stream"]],
    ["HTTP/1.1", "&from=earliest", ["Accept: application/x-ndjson"]],
  ])("and the first bytes are the same for GET and POST: %s %s", async (version, query, lines) => {
    const body = '{"topics":["same"]}';
    const got = await request(`GET /stream?topic=same${query} ${version}`, "Host: x", ...lines);
    const posted = await request(
      `POST /stream?${query} ${version}`,
      "Host: x",
      "Content-Type: application/json",
      `Content-Length: ${body.length}`,
      ...lines,
    );
    posted.send(body);
    const [one, other] = await Promise.all(
      [got, posted].map(async (raw) => {
        const text = await raw.until((received) => received.includes("\r\n\r\n"));
        return text.replace(/^Date: .*\r\n/m, "");
      }),
    );
    expect(one).toMatch(/^HTTP\/1.1 200 /);
    expect(one).toBe(other);
  });

  it("of a plain stream take one authorization and no buffer accounting", async () => {
    const admit = vi.spyOn(Guard.prototype, "admit");
    const retain = vi.spyOn(BufferBudget.prototype, "retain");
    onTestFinished(() => void vi.restoreAllMocks());
    const raw = await request("GET /topics/plain/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    expect([admit.mock.calls.length, retain.mock.calls.length]).toEqual([1, 0]);
  });

  it("are all that a HEAD request gets", async () => {
    const raw = await request("HEAD /topics/head/stream HTTP/1.1", "Host: x", "Connection: close");
    const { status, headers, body } = parsedResponse(await raw.closed());
    expect([status, headers["content-type"], body]).toEqual([200, "text/event-stream", ""]);
    expect(host.httpServer.clients()).toEqual([]);
  });
});

describe("events", () => {
  it("on an idle stream, each publish is sent as its own chunk", async () => {
    const raw = await request("GET /topics/live/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    const start = raw.text.length;
    await post("live", "one");
    const first = host.broker.eventId(host.broker.head);
    await raw.until((text) => text.includes("one"));
    await post("live", "a\r\nb");
    const second = host.broker.eventId(host.broker.head);
    await raw.until((text) => text.endsWith("b\n\n\r\n"));
    expect(chunksOf(raw.text.slice(start))).toEqual([
      `id: ${first}\ndata: one\n\n`,
      `id: ${second}\ndata: a\ndata: b\n\n`,
    ]);
  });

  it("line breaks in a payload cannot inject fields, ids or events", async () => {
    const raw = await request("GET /topics/evil/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    raw.clear();
    await post("evil", "x\n\nid: 1\r\revent: gap\ndata: {}\n\n0\r\n\r\n");
    const [event = ""] = chunksOf(await raw.until((text) => text.endsWith("\n\n\r\n")));
    const [id, ...lines] = event.slice(0, -2).split("\n");
    expect(id).toMatch(/^id: \d+-0-test$/);
    expect(lines.every((line) => line.startsWith("data: "))).toBe(true);
    expect(event.indexOf("\n\n")).toBe(event.length - 2);
  });

  it("the messages of one batch are sent in one chunk", async () => {
    const raw = await request("GET /topics/burst/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    raw.clear();
    await postMessage(host.url, "burst", "1\n2\n3", "", { "content-type": "application/x-ndjson" });
    const chunks = chunksOf(await raw.until((text) => text.includes("data: 3")));
    expect(chunks).toHaveLength(1);
    expect(chunks[0]?.match(/^data: /gm)).toHaveLength(3);
  });
});

describe("an HTTP/1.0 reader", () => {
  it("gets no chunked encoding, and the stream ends by closing the connection", async () => {
    const raw = await request("GET /topics/old/stream HTTP/1.0", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    await post("old", "hello");
    await raw.until((text) => text.includes("hello"));
    await fetch(`${host.url}/topics/old`, { method: "DELETE" });
    const { headers, body } = parsedResponse(await raw.closed());
    expect(headers).not.toHaveProperty("transfer-encoding");
    expect(body).toMatch(/^retry: 1000\n:\n\nid: .*\n\nid: .*\ndata: hello\n\nevent: deleted\ndata: .*\n\n$/);
  });
});

describe("keep-alive comments", () => {
  const comment = (): string => {
    const id = host.broker.eventId(host.broker.head);
    return `:${id}\nid: ${id}\n\n`;
  };
  const newStream = async (topic: string): Promise<RawConnection> => {
    const raw = await request(`GET /topics/${topic}/stream HTTP/1.1`, "Host: x");
    await raw.until((text) => text.includes("retry:") && text.endsWith("\n\n\r\n"));
    raw.clear();
    return raw;
  };

  it("are sent every 15 seconds on an idle stream", async () => {
    const raw = await newStream("silent");
    for (let comments = 1; comments <= 3; comments += 1) {
      clock.advance(15_000);
      await raw.until((text) => chunksOf(text).length === comments);
    }
    expect(chunksOf(raw.text)).toEqual([comment(), comment(), comment()]);
  });

  it.each([0, 1, 5_000, 14_999])(
    "are sent within 15 seconds of a message that came %i ms after the previous comment",
    async (phaseMs) => {
      const raw = await newStream("phases");
      clock.advance(15_000);
      await raw.until((text) => text.endsWith(`${comment()}\r\n`));
      clock.advance(phaseMs);
      await post("phases", "news");
      await raw.until((text) => text.includes("news"));
      raw.clear();
      clock.advance(15_000);
      expect(chunksOf(await raw.until((text) => text.endsWith("\r\n")))).toEqual([comment()]);
    },
  );

  it("advance the reader's last event id past the messages of other topics", async () => {
    const raw = await newStream("quiet");
    await post("loud", "news");
    const head = host.broker.eventId(host.broker.head);
    clock.advance(15_000);
    expect(chunksOf(await raw.until((text) => text.endsWith("\n\n\r\n")))).toEqual([
      `:${head}\nid: ${head}\n\n`,
    ]);
  });

  it("are not sent on a busy stream", async () => {
    const raw = await newStream("busy");
    for (let count = 1; count <= 6; count += 1) {
      clock.advance(10_000);
      await post("busy", "news");
      await raw.until((text) => text.split("news").length === count + 1);
    }
    expect(chunksOf(raw.text)).toHaveLength(6);
  });
});

describe("the end of a stream", () => {
  it("when its topic is deleted, the stream sends a `deleted` event and a terminating chunk", async () => {
    await post("dead", "x");
    const raw = await request("GET /topics/dead/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    raw.clear();
    await fetch(`${host.url}/topics/dead`, { method: "DELETE" });
    const text = await raw.until((received) => received.endsWith("0\r\n\r\n"));
    expect(chunksOf(text)).toEqual(['event: deleted\ndata: {"topic":"dead"}\n\n', ""]);
    await expect.poll(() => host.httpServer.clients()).toEqual([]);
  });

  it("leaves the connection usable for the next request", async () => {
    await post("reuse", "x");
    const raw = await request("GET /topics/reuse/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    await fetch(`${host.url}/topics/reuse`, { method: "DELETE" });
    await raw.until((received) => received.endsWith("0\r\n\r\n"));
    raw.clear();
    raw.sendHead("GET /healthz HTTP/1.1", "Host: x");
    await raw.until((text) => text.endsWith('{"status":"ok"}'));
  });

  it("when the client disconnects, the server removes the client", async () => {
    const raw = await request("GET /topics/left/stream HTTP/1.1", "Host: x");
    await raw.until((text) => text.includes("retry:"));
    expect(host.httpServer.clients()).toHaveLength(1);
    raw.close();
    await expect.poll(() => host.httpServer.clients()).toEqual([]);
    await post("left", "to nobody");
  });
});

describe("pipelining", () => {
  it("a stream that is pipelined after a pending publish opens after that response", async () => {
    const commit = host.broker.holdCommits();
    const raw = await request("POST /topics/piped/messages HTTP/1.1", "Host: x", "Content-Length: 0");
    raw.sendHead("GET /topics/head/stream HTTP/1.1", "Host: x");
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(raw.text).toBe("");
    commit();
    const text = await raw.until((received) => received.includes("retry:"));
    expect(text).toMatch(/^HTTP\/1\.1 201[\s\S]*HTTP\/1\.1 200/);
  });
});
