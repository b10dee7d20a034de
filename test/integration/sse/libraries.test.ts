/** Tests common SSE libraries: each publish arrives as one message, and those that reconnect resume where they stopped. */
import { once } from "node:events";
import { get } from "node:http";
import { fetchEventSource } from "@microsoft/fetch-event-source";
import { createParser } from "eventsource-parser";
import { SSE } from "sse.js";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import type { EventStream } from "../../../src/protocols/http/stream/stream.ts";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** The part of XMLHttpRequest that sse.js uses, with a browser's `Accept` header. Node has no XMLHttpRequest. */
class Xhr extends EventTarget {
  status = 0;
  responseText = "";
  abort = (): void => undefined;
  #url = "";
  readonly #headers: Record<string, string> = { accept: "*/*" };

  open(_method: string, url: string): void {
    this.#url = url;
  }

  setRequestHeader(name: string, value: string): void {
    this.#headers[name] = value;
  }

  send(): void {
    const request = get(this.#url, { headers: this.#headers }, (response) => {
      this.status = response.statusCode ?? 0;
      response.on("error", () => this.dispatchEvent(new Event("error")));
      response.setEncoding("utf8").on("data", (text: string) => {
        this.responseText += text;
        this.dispatchEvent(new Event("progress"));
        arrivals += 1;
      });
    }).on("error", () => undefined);
    this.abort = () => void request.destroy();
  }
}

let host: HttpHost;
let clock: ManualClock;
let ended: AbortController;
/** The number of chunks that the reader has received. */
let arrivals: number;

beforeEach(async () => {
  [clock, ended, arrivals] = [new ManualClock(), new AbortController(), 0];
  host = await startHttpHost({ clock });
  vi.stubGlobal("XMLHttpRequest", Xhr);
  vi.stubGlobal("document", new EventTarget());
  vi.stubGlobal("window", { setTimeout, clearTimeout, fetch: countingFetch });
});
afterEach(async () => {
  ended.abort();
  const closed = host.close();
  clock.advance(5_000);
  await closed;
  vi.unstubAllGlobals();
});

async function countingFetch(url: string, init: RequestInit): Promise<Response> {
  const response = await fetch(url, init);
  const counter = new TransformStream({
    transform(chunk, controller) {
      controller.enqueue(chunk);
      arrivals += 1;
    },
  });
  return new Response(response.body!.pipeThrough(counter), response);
}

type Reader = (url: string, take: (data: string) => void) => void;

const microsoft =
  (headers: Record<string, string>): Reader =>
  (url, take) =>
    void fetchEventSource(url, {
      headers,
      signal: ended.signal,
      onmessage: ({ data }) => take(data),
      onerror: () => 0,
    });

const RECONNECTING: Record<string, Reader> = {
  "@microsoft/fetch-event-source": microsoft({}),
  "@microsoft/fetch-event-source with custom headers": microsoft({
    Accept: "text/event-stream",
    "Cache-Control": "no-cache",
  }),
  "sse.js": (url, take) => {
    const source = new SSE(url, { autoReconnect: true });
    source.addEventListener("message", ({ data }: { data: string }) => take(data));
    ended.signal.addEventListener("abort", () => source.close());
  },
};

const parser =
  (accept: string): Reader =>
  (url, take) => {
    const { feed } = createParser({ onEvent: ({ data }) => take(data) });
    void countingFetch(url, { headers: { accept }, signal: ended.signal })
      .then(({ body }) =>
        body!.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({ write: feed })),
      )
      .catch(() => undefined);
  };

const READERS = {
  ...RECONNECTING,
  "eventsource-parser": parser("*/*"),
  "eventsource-parser with Accept: text/event-stream": parser("text/event-stream"),
};

const { publish } = callsTo(() => host.url);

async function follow(read: Reader, query = ""): Promise<string[]> {
  const messages: string[] = [];
  read(`${host.url}/topics/a/stream${query}`, (data) => messages.push(data));
  await expect.poll(() => arrivals).toBeGreaterThan(0);
  return messages;
}

it.each(Object.entries(READERS))(
  "the SSE library %s gets exactly one message for each publish",
  async (_name, read) => {
    await publish("a", "kept", "?retain=true");
    const messages = await follow(read, "?retained=true");
    const payloads = ['{"n":1}', "two\nlines", "", "last"];
    for (const payload of payloads) {
      clock.advance(15_000);
      await publish("a", payload);
    }
    await expect.poll(() => messages.at(-1)).toBe("last");
    expect(messages).toEqual(["kept", ...payloads]);
  },
);

describe.each(Object.entries(RECONNECTING))("%s misses nothing when the connection breaks", (_name, read) => {
  it.each([
    ["before the first message", "", []],
    ["after the retained messages", "?retained=true", ["kept"]],
  ])("%s", async (_when, query, first) => {
    await publish("a", "kept", "?retain=true");
    const messages = await follow(read, query);
    await expect.poll(() => messages).toEqual(first);
    const commit = host.broker.holdCommits();
    const published = publish("a", "missed");
    await expect.poll(() => host.broker.publishes).toHaveLength(2);
    (host.httpServer.clients()[0] as EventStream).destroy();
    commit();
    await published;
    await expect.poll(() => messages).toEqual([...first, "missed"]);
  });
});

it.each([
  ["aiohttp-sse-client", { "user-agent": "Python/3.13 aiohttp/3.12", "cache-control": "no-cache" }],
  ["OkHttp", { "user-agent": "okhttp/4.12.0" }],
])(
  "the standard-conforming SSE library %s gets its first event id followed by a blank line",
  async (_name, headers) => {
    const asked = get(`${host.url}/topics/a/stream`, {
      headers: { accept: "text/event-stream", ...headers },
    });
    const [response] = await once(asked, "response");
    let text = "";
    response.on("data", (chunk: Buffer) => (text += chunk)).on("error", () => undefined);
    await expect.poll(() => text).toMatch(/^id: \S+\n\n/m);
    asked.destroy();
  },
);
