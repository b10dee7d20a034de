/** Tests the routes of `jangada/fastify`, in apps that connect to one broker. */
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { connect } from "node:http2";
import { connect as connectTcp } from "node:net";
import { Duplex } from "node:stream";
import { fastifySSE } from "@fastify/sse";
import { createParser, type EventSourceMessage } from "eventsource-parser";
import Fastify, { type FastifyServerOptions } from "fastify";
import { jangada, type StreamChoice, streamTopics, topic } from "jangada/fastify";
import { type Broker, startBroker } from "jangada/server";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { rawStreamsOf } from "../../../src/embed/streams/upstream.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { until } from "../../support/until.ts";
import {
  type App,
  bareApp,
  leave,
  read,
  SSE,
  seen,
  seenUpTo,
  serve,
  stall,
  streamsAt,
} from "./fastify-app.ts";

const UNKNOWN = 'gap {"reason":"unknown_id"}';

let broker: Broker;
beforeAll(async () => {
  broker = await startBroker({ durability: "os", httpPort: 0 });
});
afterAll(() => broker.close());

async function publish(name: string, ...payloads: string[]): Promise<string> {
  let id = "";
  for (const payload of payloads) ({ id } = await broker.client.publish(name, payload));
  return id;
}

const served = (routes: (app: App) => unknown, server: Parameters<typeof serve>[2] = {}) =>
  serve({ url: broker.url }, routes, server);

/** Returns the URL of a route that streams the topics that `choose` returns. */
async function route(choose: () => StreamChoice | Promise<StreamChoice>): Promise<string> {
  return (await served((app) => app.get("/", SSE, streamTopics(choose)))).url;
}

const streamsOf = async (filter: string) =>
  (await streamsAt(broker.url)).filter(({ subscriptions }) => subscriptions.includes(filter));

describe("a stream", () => {
  it("includes messages published while the route's function runs, and no earlier ones", async () => {
    await publish("start", "before");
    const url = await route(async () => {
      await publish("start", "during");
      return { topics: "start", first: [{ event: "state", data: { n: 1 } }] };
    });
    const reader = await read(url);
    await publish("start", "after");
    expect(await seenUpTo(reader, "after")).toEqual(['state {"n":1}', "during", "after"]);
  });

  it("resumes exactly, even before its first message, from the header or the query", async () => {
    const url = await route(() => ({
      topics: ["resume/a", "resume/+/b"],
      first: [{ event: "hi", data: "" }],
    }));
    const early = leave(await read(url));
    await publish("resume/a", "1");
    await publish("resume/x/b", "2");
    const second = await read(url, early);
    expect(await seenUpTo(second, "2")).toEqual(["1", "2"]);
    const late = leave(second);
    await publish("resume/a", "3");
    expect(await seenUpTo(await read(`${url}?lastEventId=${late}`), "3")).toEqual(["3"]);
    expect(await seenUpTo(await read(`${url}?lastEventId=${early}`, late), "3")).toEqual(["3"]);
  });

  it("with `last` resumes at the position where it first started, even after more messages have arrived", async () => {
    await publish("last", "1", "2", "3");
    const url = await route(() => ({ topics: "last", last: 2 }));
    const first = await read(url);
    expect(await seenUpTo(first, "3")).toEqual(["2", "3"]);
    await publish("last", "4", "5", "6");
    expect(await seenUpTo(await read(url, first.events[0]?.id), "6")).toEqual(["2", "3", "4", "5", "6"]);
  });

  it("resends retained messages only to a reader that may have missed some", async () => {
    await broker.client.publish("kept/1", "old", { retain: true });
    const url = await route(() => ({ topics: "kept/#", retained: true }));
    const first = await read(url);
    await seenUpTo(first, "old");
    const among = first.events[1]!.id;
    await broker.client.publish("kept/2", "new", { retain: true });
    const second = await read(url, among);
    expect(await seenUpTo(second, "new")).toEqual(["old", "new"]);
    const after = leave(second);
    await publish("kept/3", "next");
    expect(await seenUpTo(await read(url, after), "next")).toEqual(["next"]);
  });

  it("opens for 20 concurrent readers without creating tickets, and reads the signing secret only once", async () => {
    const { signal } = new AbortController();
    const { url, client } = await served((app) =>
      app.get(
        "/",
        SSE,
        streamTopics(() => ({ topics: "crowd", signal })),
      ),
    );
    const spies = [
      vi.spyOn(client, "createTicket"),
      vi.spyOn(rawStreamsOf(client), "key"),
      vi.spyOn(process, "emitWarning"),
    ];
    // Freeze the clock, so that the cached secret cannot expire on a busy machine.
    vi.spyOn(performance, "now").mockReturnValue(performance.now());
    onTestFinished(() => void vi.restoreAllMocks());
    const readers = await Promise.all(Array.from({ length: 20 }, () => read(url)));
    await publish("crowd", "x");
    for (const reader of readers) expect(await seenUpTo(reader, "x")).toEqual(["x"]);
    expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 1, 0]);
  });

  it("with `presence` marks its reader as online until it closes, even if it has no topics", async () => {
    const reader = await read(await route(() => ({ topics: [], presence: "online/ana", grace: 0 })));
    expect(await broker.client.retained("online/ana")).toBeDefined();
    reader.close();
    await expect.poll(() => broker.client.retained("online/ana")).toBeUndefined();
  });
});

describe("a stream's event id", () => {
  it("allows a replay only if this route issued it for these filters", async () => {
    const { url } = await served((app) => {
      app.get<{ Params: { id: string } }>(
        "/live/:id",
        SSE,
        streamTopics(({ params }) => topic`wide/${params.id}`),
      );
      app.get(
        "/other",
        SSE,
        streamTopics(() => "wide/1"),
      );
    });
    const ofOtherRoute = leave(await read(`${url}/other`));
    const ofOtherFilter = leave(await read(`${url}/live/2`));
    const bare = await publish("elsewhere", "x");
    await broker.client.publish("wide/1", "private", { retain: true });
    const [cursor, signature] = leave(await read(`${url}/live/1`)).split(/\.(.*)/);
    const forged = [`${bare}.${signature}`, `${cursor}~retained.${signature}`, `end.${signature}`];
    const ids = ["earliest", bare, "é.", "x".repeat(8_000), ofOtherRoute, ofOtherFilter, ...forged];
    const readers = await Promise.all(ids.map((id) => read(`${url}/live/1`, id)));
    await publish("wide/1", "public");
    for (const reader of readers) expect(await seenUpTo(reader, "public")).toEqual([UNKNOWN, "public"]);
  });

  it.each(["from", "since"])(
    "cannot be used to replay messages older than the route's `%s` option allows",
    async (name) => {
      let floor = {};
      const url = await route(() => ({ topics: `floor/${name}`, ...floor }));
      const old = leave(await read(url));
      const { id, timestamp } = await broker.client.publish(`floor/${name}`, "while no member");
      await expect
        .poll(async () => (await broker.client.publish("tick", "")).timestamp)
        .toBeGreaterThan(timestamp);
      floor = name === "from" ? { from: id } : { since: new Date(timestamp + 1) };
      await publish(`floor/${name}`, "a member again");
      expect(await seenUpTo(await read(url, old), "a member again")).toEqual(["a member again"]);
    },
  );

  it("is signed with a secret that no stream delivers", async () => {
    const reader = await read(
      await route(() => ({ topics: ["jangada/#", "$streams/#"], from: "earliest", retained: true })),
    );
    await publish("jangada/other", "x");
    expect(await broker.client.retained("$streams/key")).toBeDefined();
    expect(await seenUpTo(reader, "x")).toEqual(["x"]);
  });
});

describe("a stream's events", () => {
  it("are records with the exact payload and without the response topic", async () => {
    const reader = await read(await route(() => "bytes"));
    const options = { responseTopic: "answers/1", event: "e", contentType: "text/x" };
    const { id, timestamp } = await broker.client.publish("bytes", "a\r\n\rü", options);
    await broker.client.publish("bytes", new Uint8Array([0xff, 0, 13]));
    await publish("bytes", "");
    const [text, bytes, empty] = (await reader.count(4)).data.slice(1).map((data) => JSON.parse(data));
    const marks = { event: "e", contentType: "text/x" };
    expect(text).toEqual({ id, topic: "bytes", offset: 0, timestamp, payload: "a\r\n\rü", ...marks });
    expect([bytes.payloadBase64, bytes.payload, empty.payload]).toEqual(["/wAN", undefined, ""]);
  });

  it.each(["\r", "\n", "\r\n"])(
    "cannot have a field injected through %j in their data or name",
    async (end) => {
      const text = `a${end}event: admin${end}id: 1${end}retry: 9${end}${end}data: b`;
      const first = [text, "gap", "", "fine"].map((event) => ({ event, data: text }));
      const reader = await read(
        await route(() => ({ topics: "forged", first, toEvent: (it) => ({ data: it.bytes() }) })),
      );
      await publish("forged", text);
      await broker.client.publish("forged", new Uint8Array([0xff]));
      await reader.until(({ events }) => events.some(({ event }) => event === "binary"));
      const data = text.replaceAll(end, "\n");
      const id = expect.stringMatching(/^\d+-.+\./);
      expect(reader.events).toEqual([
        ...[{ data }, { data }, { data }, { event: "fine", data }],
        ...[
          { event: "position", data: "", id },
          { data, id },
          { event: "binary", data: "/w==", id },
        ],
      ]);
    },
  );

  it("continue after a message that toEvent skips or throws on", async () => {
    const toEvent = async (message: { json(): unknown }) =>
      message.json() ? { event: "n", data: message.json() } : undefined;
    const { app, url } = await served((app) =>
      app.get(
        "/",
        SSE,
        streamTopics(() => ({ topics: "poison", toEvent })),
      ),
    );
    const reader = await read(url);
    await publish("poison", "1", "{", "0", "2");
    expect(await seenUpTo(reader, "n 2")).toEqual(["n 1", "n 2"]);
    expect(app.logged.filter(({ level }) => level >= 40)).toMatchObject([
      { topic: "poison", msg: expect.stringMatching(/toEvent failed/) },
    ]);
  });

  it("skip messages that fail the route's schema", async () => {
    const schema = z.object({ n: z.number() });
    const choose = (): StreamChoice => ({
      topics: "checked",
      schema,
      toEvent: ({ value }) => ({ event: "n", data: value }),
    });
    const { app, url } = await served((app) => app.get("/", SSE, streamTopics(choose)));
    const reader = await read(url);
    await publish("checked", '{"n":1,"pin":7}', '{"n":"x"}', '{"n":2}');
    expect(await seenUpTo(reader, 'n {"n":2}')).toEqual(['n {"n":1}', 'n {"n":2}']);
    expect(app.logged.filter(({ level }) => level >= 40)).toMatchObject([{ topic: "checked" }]);
  });

  it("stop at the end marker, and a later reconnect gets a 204", async () => {
    await broker.client.publish("job", "an earlier end", { end: true });
    const url = await route(() => ({ topics: "job", until: "end" }));
    const reader = await read(url, leave(await read(url)));
    await broker.client.publish("job", "done", { end: true });
    expect(seen(await reader.ended())).toEqual(["done", "end {}"]);
    const [, ofMessage, ofEnd] = reader.events.map(({ id }) => id!);
    expect(seen(await (await read(url, ofMessage)).ended())).toEqual(["end {}"]);
    expect((await fetch(url, { headers: { "last-event-id": ofEnd! } })).status).toBe(204);
  });

  it("include `deleted` when the only topic is deleted", async () => {
    await publish("doomed", "x");
    const reader = await read(await route(() => "doomed"));
    await broker.client.topics.delete("doomed");
    expect(seen(await reader.ended())).toEqual(["deleted {}"]);
  });

  it("stop without a final event when the route's signal is aborted", async () => {
    const logout = new AbortController();
    const url = await route(() => ({ topics: "logout", signal: logout.signal }));
    const reader = await read(url);
    logout.abort();
    expect(seen(await reader.ended())).toEqual([]);
    expect(await (await fetch(url)).text()).toMatch(/^retry: \d+\n$/);
  });
});

describe("refusals", () => {
  it.each<[unknown, number, RegExp]>([
    ["a/#/b", 400, /invalid_filter/],
    [{ topics: "a/#/b", last: 1 }, 400, /invalid_filter/],
    [{ topics: "a", since: "soon" }, 400, /since/],
    [{ topics: "a", from: "1-0-none~open" }, 400, /invalid_cursor/],
    [{ topics: "a", from: "1\nevent: x" }, 400, /invalid_cursor/],
    [{ topics: "a", first: ["text"] }, 500, /needs data/],
    [undefined, 500, /must return a topic/],
    [[], 204, /^$/],
  ])("a route that returns %j responds with %i", async (choice, status, text) => {
    const answer = await fetch(await route(() => choice as StreamChoice));
    expect([answer.status, await answer.text()]).toEqual([status, expect.stringMatching(text)]);
  });

  it("the route can refuse GET and HEAD, and a HEAD opens no stream", async () => {
    const { url } = await served((app) =>
      app.get<{ Params: { id: string } }>(
        "/:id",
        SSE,
        streamTopics(async ({ params }, reply) =>
          params.id === "eve" ? reply.code(403).send() : topic`u/${params.id}/#`,
        ),
      ),
    );
    for (const method of ["GET", "HEAD"]) {
      const statusOf = async (id: string) =>
        (await fetch(`${url}/${encodeURIComponent(id)}`, { method })).status;
      expect(await Promise.all(["eve", "+", "#", "a/b", "$x"].map(statusOf))).toEqual([
        403, 400, 400, 400, 400,
      ]);
    }
    const head = await fetch(`${url}/ana`, { method: "HEAD" });
    expect([head.status, head.headers.get("content-type")]).toEqual([200, "text/event-stream"]);
    expect(await streamsOf("u/ana/#")).toEqual([]);
  });

  it("the topic`...` template accepts strings and numbers, and throws for empty or other values", () => {
    expect(topic`a/${7}/${"ü $"}/${encodeURIComponent("$a+b/#")}/#`).toBe("a/7/ü $/%24a%2Bb%2F%23/#");
    for (const value of [undefined, null, "", Number.NaN, ["a"], {}])
      expect(() => topic`a/${value as string}`).toThrow(/encodeURIComponent/);
  });
});

describe("a reader that stalls", () => {
  const COUNT = 400;
  beforeAll(async () => {
    await broker.client.retention.set("flood", { bytes: "200MiB" });
    for (let n = 0; n < COUNT; n += 1) await publish("flood", `${n} `.padEnd(100_000, "x"));
  });

  async function stalled(server: FastifyServerOptions = {}) {
    const state = { responses: [] as ServerResponse[], settled: 0 };
    const handler = streamTopics(() => ({ topics: "flood", from: "earliest" }));
    const { app, url } = await served(
      (app) =>
        app.get("/", SSE, async (request, reply) => {
          state.responses.push(reply.raw);
          await handler(request, reply);
          state.settled += 1;
        }),
      server,
    );
    const response = await stall(url);
    // By the time that a second reader has received everything, the stalled reader's kernel buffers are full.
    let bytes = 0;
    const other = (await stall(url)).on("data", (part) => (bytes += part.length));
    await until(() => bytes > COUNT * 100_000);
    other.destroy();
    await until(() => state.settled === 1 && state.responses[0]!.writableNeedDrain);
    return { app, response, state };
  }

  it("does not slow other readers, uses little memory and misses nothing", async () => {
    const { response, state } = await stalled();
    expect(state.responses[0]!.writableLength).toBeLessThan(300_000);
    expect(await streamsOf("flood")).toContainEqual(expect.objectContaining({ behind: true }));
    const events: EventSourceMessage[] = [];
    const parser = createParser({ onEvent: (event) => events.push(event) });
    response.setEncoding("utf8").on("data", (text) => parser.feed(text));
    await until(() => events.length > COUNT);
    expect(seen({ events }).map((text) => Number.parseInt(text, 10))).toEqual([...Array(COUNT).keys()]);
  });

  it("and then disconnects frees its handler and its subscription", async () => {
    const { response, state } = await stalled();
    response.destroy();
    await until(() => state.settled === 2);
    await expect.poll(() => streamsOf("flood")).toEqual([]);
  });

  it("does not keep the app from closing", async () => {
    const { app, state } = await stalled();
    await app.close();
    expect(state.settled).toBe(2);
  });
});

describe("a streaming route in Fastify", () => {
  it.each(["GET", "POST"])(
    "with %s sends the headers set by hooks at once, and is not affected by onSend or handlerTimeout",
    async (method) => {
      const onResponse = vi.fn(async () => undefined);
      const { app, url } = await served((app) => {
        app.addHook(
          "onRequest",
          async (_, reply) => void reply.header("access-control-allow-origin", "http://a.test"),
        );
        app.addHook("onSend", async (_, reply) => void reply.header("content-encoding", "gzip"));
        app.addHook("onResponse", onResponse);
        app.all(
          "/",
          { ...SSE, handlerTimeout: 60_123 },
          streamTopics(() => ({ topics: "hooks", until: "end" })),
        );
      });
      const [set, cleared] = [vi.spyOn(globalThis, "setTimeout"), vi.spyOn(globalThis, "clearTimeout")];
      onTestFinished(() => void vi.restoreAllMocks());
      const reader = await StreamClient.open(url, {}, (to, init) =>
        fetch(to, { ...init, method, body: method === "POST" ? "x" : null }),
      );
      expect(cleared).toHaveBeenCalledWith(
        set.mock.results[set.mock.calls.findIndex(([, ms]) => ms === 60_123)]!.value,
      );
      const headers = Object.fromEntries(reader.response.headers);
      expect(headers).toMatchObject({
        "access-control-allow-origin": "http://a.test",
        "cache-control": "no-store, no-cache, no-transform",
        "x-accel-buffering": "no",
      });
      expect(headers).not.toHaveProperty("content-encoding");
      await broker.client.publish("hooks", "x", { end: true });
      expect(seen(await reader.ended())).toEqual(["x", "end {}"]);
      await until(() => onResponse.mock.calls.length === 1);
      expect(app.logged.filter(({ level }) => level >= 40)).toEqual([]);
    },
  );

  it("opens no stream after Fastify has already responded with a timeout", async () => {
    const { promise: chosen, resolve: choose } = Promise.withResolvers<string>();
    let handling: Promise<void> | undefined;
    const handler = streamTopics(() => chosen);
    const { url } = await served((app) =>
      app.get("/", { ...SSE, handlerTimeout: 500 }, (...given) => (handling = handler(...given))),
    );
    expect((await fetch(url)).status).toBe(503);
    choose("late");
    await handling;
    expect(await streamsOf("late")).toEqual([]);
  });

  it("sends heartbeats, and clears the heartbeat timer when the reader disconnects", async () => {
    const [set, cleared] = [vi.spyOn(globalThis, "setInterval"), vi.spyOn(globalThis, "clearInterval")];
    onTestFinished(() => void vi.restoreAllMocks());
    const leaving = new AbortController();
    const handler = streamTopics(() => "beats");
    let settled = 0;
    const { url } = await served(
      (app) => {
        app.addHook("preHandler", async ({ url }, { raw }) => {
          if (url === "/leaving") await Promise.all([once(raw, "close"), leaving.abort()]);
        });
        app.get("/*", SSE, (...given) => handler(...given).finally(() => (settled += 1)));
      },
      { heartbeatInterval: 17 },
    );
    await fetch(`${url}/leaving`, { signal: leaving.signal }).catch(() => undefined);
    (await (await read(url)).until(({ text }) => text.includes(": heartbeat"))).close();
    await until(() => settled === 2);
    const timers = set.mock.results.filter((_, at) => set.mock.calls[at]?.[1] === 17);
    expect(timers).toHaveLength(1);
    expect(cleared).toHaveBeenCalledWith(timers[0]!.value);
    await expect.poll(() => streamsOf("beats")).toEqual([]);
  });

  it("works over HTTP/2 without a warning, and lets the app close", async () => {
    const warn = vi.spyOn(process, "emitWarning");
    onTestFinished(() => warn.mockRestore());
    const routes = (app: App) =>
      app.get(
        "/:name",
        SSE,
        streamTopics(({ url }) => ({ topics: url.slice(1), from: "earliest" })),
      );
    const { app, url } = await served(routes, { http2: true } as FastifyServerOptions);
    const session = connect(url).on("error", () => undefined);
    onTestFinished(() => session.destroy());
    await publish("unread", "x".repeat(900_000));
    await once(
      session.request({ ":path": "/unread" }).on("error", () => undefined),
      "response",
    );
    const other = connect(url).on("error", () => undefined);
    onTestFinished(() => other.destroy());
    let text = "";
    other.request({ ":path": "/two" }).on("data", (part) => (text += part));
    await publish("two", "over HTTP/2");
    await until(() => text.includes("over HTTP/2"));
    await app.close();
    expect(warn).not.toHaveBeenCalled();
  });

  it.each([false, true])("lets the app close when a reader is unresponsive (HTTP/2: %s)", async (http2) => {
    const routes = (app: App) =>
      app.get(
        "/",
        SSE,
        streamTopics(() => "asleep"),
      );
    const { app, url } = await served(routes, { http2 } as FastifyServerOptions);
    const socket = connectTcp({ host: "127.0.0.1", port: Number(new URL(url).port), allowHalfOpen: true });
    onTestFinished(() => void socket.destroy());
    socket.on("error", () => undefined).resume();
    // A socket that sends its requests but never reads, like a machine that has gone to sleep.
    const deaf = new Duplex({
      read: () => undefined,
      write: (part, _, done) => void socket.write(part, done),
    });
    if (http2) {
      const session = connect(url, { createConnection: () => deaf }).on("error", () => undefined);
      onTestFinished(() => session.destroy());
      session.request({ ":path": "/" }).on("error", () => undefined);
    } else deaf.write("GET / HTTP/1.1\r\nhost: app\r\n\r\n");
    await expect.poll(() => streamsOf("asleep")).toHaveLength(1);
    await app.close();
    await expect.poll(() => streamsOf("asleep")).toEqual([]);
  });

  it("works with inject, and ignores the app's own SSE serializer", async () => {
    const app = bareApp();
    await app.register(jangada, { url: broker.url });
    await app.register(fastifySSE, { serializer: () => "spoilt" });
    app.get(
      "/whole",
      SSE,
      streamTopics(() => ({ topics: "inject", from: "earliest", until: "end" })),
    );
    app.get(
      "/live",
      SSE,
      streamTopics(() => "inject"),
    );
    const live = await app.inject({ url: "/live", payloadAsStream: true });
    await app.jangada.publish("inject", "x", { end: true });
    expect((await app.inject("/whole")).body).toMatch(/"payload":"x".*event: end/s);
    let text = "";
    live.stream().on("data", (part) => (text += part));
    await until(() => text.includes('"payload":"x"'));
    await Promise.all([once(live.stream(), "end"), app.close()]);
  });

  it("has typed parameters on an HTTP/2 instance", async () => {
    const app = Fastify({ http2: true });
    onTestFinished(() => app.close());
    await app.register(fastifySSE).register(jangada, { url: broker.url });
    const name = vi.fn((_: string): string[] => []);
    app.get<{ Params: { id: string } }>(
      "/:id",
      SSE,
      streamTopics(({ params }) => name(params.id)),
    );
    expect([(await app.inject("/7")).statusCode, name.mock.calls]).toEqual([204, [["7"]]]);
  });

  it("names the remedy for a missing plugin or route option", async () => {
    const handler = streamTopics(() => "a");
    const [without, unregistered] = [bareApp(), bareApp()];
    without.register(jangada, { url: broker.url }).get("/", SSE, handler);
    expect((await without.inject("/")).json().message).toMatch(/npm install @fastify\/sse.*sse: "only"/);
    expect((await unregistered.get("/", SSE, handler).inject("/")).json().message).toMatch(
      /register\(jangada\)/,
    );
    expect(() => streamTopics("a" as never)).toThrow(/takes a function/);
  });
});
