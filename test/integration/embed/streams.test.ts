/** Tests `jangada/streams` in Node and Fetch-style servers. The Fastify tests cover the streams' contents, since the code is shared. */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { connect, createServer as createHttp2Server } from "node:http2";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { Jangada, topic } from "jangada";
import { type Broker, startBroker } from "jangada/server";
import { type StreamChoice, type StreamSettings, sendStream, streamResponse } from "jangada/streams";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { listening } from "../../support/endpoints.ts";
import { until } from "../../support/until.ts";
import { leave, read, SECRET, seen, seenUpTo, stall, streamsAt } from "./fastify-app.ts";

const UNKNOWN = 'gap {"reason":"unknown_id"}';
const COUNT = 300;

let broker: Broker;
beforeAll(async () => {
  broker = await startBroker({ durability: "os", httpPort: 0 });
  for (let n = 0; n < COUNT; n += 1) await broker.client.publish("flood", `${n} `.padEnd(100_000, "x"));
});
afterAll(() => broker.close());

const streamsOf = async (filter: string) =>
  (await streamsAt(broker.url)).filter(({ subscriptions }) => subscriptions.includes(filter));

/** Chooses a user's topics. Returning a number refuses the request with that status. */
type Choose = (user: string) => StreamChoice | number | Promise<StreamChoice>;

const KINDS = {
  sendStream: (client, request, response, choose, settings) =>
    sendStream(
      client,
      request,
      response,
      () => choose((status) => response.writeHead(status).end()),
      settings,
    ),
  async streamResponse(client, { url, method, headers }, response, choose, settings) {
    const request = new Request(`http://app.test${url}`, { method: method!, headers: headers as never });
    const chosen = () => choose((status) => new Response(null, { status }));
    const answer = await streamResponse(client, request, chosen, settings);
    response.writeHead(answer.status, Object.fromEntries(answer.headers));
    await pipeline(answer.body === null ? [] : Readable.fromWeb(answer.body), response).catch(
      () => undefined,
    );
  },
} satisfies Record<
  string,
  (
    client: Jangada,
    request: IncomingMessage,
    response: ServerResponse,
    choose: (refuse: (status: number) => unknown) => never,
    settings: StreamSettings,
  ) => Promise<void>
>;

describe.each(Object.entries(KINDS))("%s", (kind, handle) => {
  async function app(
    choose: Choose,
    { client = broker.client, secret = undefined as string | undefined } = {},
  ) {
    const state = { logged: [] as string[], thrown: [] as unknown[] };
    const write = (text: string) => state.logged.push(text);
    const logger = { debug: write, info: write, warn: write, error: write };
    const server = createServer((request, response) => {
      const user = new URL(request.url!, "http://app.test").searchParams.get("user") ?? "";
      const chosen = (refuse: (status: number) => unknown) => {
        const choice = choose(user);
        return (typeof choice === "number" ? refuse(choice) : choice) as never;
      };
      handle(client, request, response, chosen, { logger, secret }).catch((error) => {
        state.thrown.push(error);
        response.writeHead(500).end();
      });
    });
    return { url: (await listening(server)).url, state };
  }

  it("streams each user's own topics, resumes at another instance, and unsubscribes when the reader leaves", async () => {
    const choose: Choose = (user) => topic`${kind}/${user}/#`;
    const [one, other] = [await app(choose), await app(choose, { client: new Jangada(broker.url) })];
    const reader = await read(`${one.url}/events?user=ana`);
    expect(reader.response.headers.get("cache-control")).toContain("no-transform");
    await broker.client.publish(`${kind}/bo/notes`, "not hers");
    await broker.client.publish(`${kind}/ana/notes`, "1");
    expect(await seenUpTo(reader, "1")).toEqual(["1"]);
    const id = leave(reader);
    await expect.poll(() => streamsOf(`${kind}/ana/#`)).toEqual([]);
    await broker.client.publish(`${kind}/ana/notes`, "2");
    expect(await seenUpTo(await read(`${other.url}/events?user=ana`, id), "2")).toEqual(["2"]);
    expect(await seenUpTo(await read(`${other.url}/events?user=ana&lastEventId=${id}`), "2")).toEqual(["2"]);
  });

  it("does not let a user name, query parameter or event id widen the stream", async () => {
    const { url, state } = await app((user) => topic`${kind}-wide/${user}`);
    for (const user of ["+", "#", "a/b", "$SYS", ""]) {
      const answer = await fetch(`${url}/?user=${encodeURIComponent(user)}`);
      expect([answer.status, await answer.json()]).toEqual([400, { status: 400, code: "invalid_topic" }]);
    }
    expect(state).toMatchObject({ thrown: [], logged: expect.toSatisfy((lines) => lines.length <= 1) });
    const ids = [
      leave(await read(`${url}/live?user=bo`)),
      leave(await read(`${url}/other?user=ana`)),
      "earliest",
    ];
    ids.push((await broker.client.publish(`${kind}-wide/bo`, "his")).id);
    await broker.client.publish(`${kind}-wide/ana`, "her past", { retain: true });
    const address = `${url}/live?user=ana&topic=%23&from=earliest&last=9&retained=true`;
    const readers = await Promise.all(ids.map((id) => read(address, id)));
    await broker.client.publish(`${kind}-wide/bo`, "his too");
    await broker.client.publish(`${kind}-wide/ana`, "hers");
    for (const reader of readers) expect(await seenUpTo(reader, "hers")).toEqual([UNKNOWN, "hers"]);
  });

  it("responds with an error status to a refused request, and throws only when the app's own function fails", async () => {
    const choices: Record<string, StreamChoice | number> = { eve: 403, bad: "a/#/b", none: [], ana: "head" };
    const { url, state } = await app((user) => choices[user] ?? Promise.reject(new Error("no database")));
    const statusOf = async (user: string, method = "GET") =>
      (await fetch(`${url}/?user=${user}`, { method })).status;
    expect(await Promise.all(["eve", "bad", "none", "who"].map((user) => statusOf(user)))).toEqual([
      403, 400, 204, 500,
    ]);
    expect([await statusOf("ana", "HEAD"), await statusOf("eve", "HEAD")]).toEqual([200, 403]);
    expect(await streamsOf("head")).toEqual([]);
    expect(state.thrown).toEqual([new Error("no database")]);
  });

  it("applies backpressure for a stalled reader, which then misses nothing", async () => {
    const taken: number[] = [];
    const { url } = await app((user) => ({
      topics: "flood",
      from: "earliest",
      toEvent(message) {
        if (user === "slow") taken.push(message.offset);
        return { data: message.text() };
      },
    }));
    const response = await stall(`${url}/?user=slow`);
    let bytes = 0;
    const other = (await stall(url)).on("data", (part) => (bytes += part.length));
    await until(() => bytes > COUNT * 100_000);
    other.destroy();
    // The app has read only part of the messages, because the kernel buffers just a few megabytes for the stalled reader.
    expect(taken.length).toBeLessThan(COUNT / 2);
    let text = "";
    response.setEncoding("utf8").on("data", (part: string) => (text += part.replaceAll("x", "")));
    await until(() => text.includes(`data: ${COUNT - 1} `));
    expect(text.match(/(?<=^data: )\d+/gm)!.map(Number)).toEqual([...Array(COUNT).keys()]);
  });

  it("frees the subscription of a reader that stalls and leaves", async () => {
    const { url } = await app(() => ({ topics: ["flood", kind], from: "earliest" }));
    const response = await stall(url);
    await expect.poll(() => streamsOf(kind)).toMatchObject([{ behind: true }]);
    response.destroy();
    await expect.poll(() => streamsOf(kind)).toEqual([]);
  });

  it("ends its streams without an error when the Jangada client is closed, and tells later readers to retry", async () => {
    const client = new Jangada(broker.url);
    const { url, state } = await app(() => "closing", { client, secret: SECRET });
    const reader = await read(url);
    await client.close();
    expect(seen(await reader.ended())).toEqual([]);
    expect(await (await fetch(url)).text()).toMatch(/^retry: \d+\n$/);
    expect(state).toMatchObject({ logged: [], thrown: [] });
  });

  it("sends heartbeats on an idle stream", async () => {
    const timers = vi.spyOn(globalThis, "setInterval");
    onTestFinished(() => timers.mockRestore());
    const reader = await read((await app(() => "quiet")).url);
    timers.mock.calls.find(([, ms]) => ms === 15_000)![0]();
    await reader.until(({ text }) => text.includes(": heartbeat"));
  });
});

it("a response that the app drops, or whose request is aborted, frees its subscription", async () => {
  const timers = vi.spyOn(globalThis, "setInterval");
  onTestFinished(() => timers.mockRestore());
  await streamResponse(broker.client, new Request("http://app.test/"), "dropped");
  expect(await streamsOf("dropped")).toHaveLength(1);
  timers.mock.calls.find(([, ms]) => ms === 15_000)![0]();
  await expect.poll(() => streamsOf("dropped")).toEqual([]);
  const left = new AbortController();
  const answer = await streamResponse(broker.client, new Request("http://app.test/", left), "aborted");
  left.abort();
  expect(await answer.text()).toContain("event: position");
  await expect.poll(() => streamsOf("aborted")).toEqual([]);
});

it("sendStream serves HTTP/2 without a warning", async () => {
  const warn = vi.spyOn(process, "emitWarning");
  onTestFinished(() => warn.mockRestore());
  const choice = { topics: "two", from: "earliest", until: "end" } as const;
  const session = connect(
    (await listening(createHttp2Server((req, res) => sendStream(broker.client, req, res, choice)))).url,
  );
  onTestFinished(() => session.destroy());
  await broker.client.publish("two", "over HTTP/2", { end: true });
  expect(String(Buffer.concat(await session.request().toArray()))).toMatch(/over HTTP\/2.*event: end/s);
  expect(warn).not.toHaveBeenCalled();
});

it("calling a stream function with wrong arguments throws an error that says how to fix them", async () => {
  const request = new Request("http://app.test/");
  await expect(streamResponse(broker as never, request, "a")).rejects.toThrow(/broker\.client/);
  await expect(streamResponse(broker.client, { raw: request } as never, "a")).rejects.toThrow(/c\.req\.raw/);
  await expect(sendStream(broker.client, request as never, "a" as never, "a")).rejects.toThrow(
    /streamResponse/,
  );
  await expect(streamResponse(broker.client, request, "a", { secret: "short" })).rejects.toThrow(
    /32 characters/,
  );
});

it("client.position returns the id at which a subscription would start", async () => {
  const { client } = broker;
  const [first, second] = [await client.publish("place", "1"), await client.publish("place", "2")];
  const [now, past] = [await client.position("place"), await client.position("place", { last: 1 })];
  await client.publish("place", "3");
  const idAfter = async (from: string) =>
    (await client.history("place", { after: from }).next()).value?.offset;
  expect([await idAfter(past), await idAfter(now)]).toEqual([first.offset + 1, second.offset + 1]);
  await expect(client.position("a/#/b")).rejects.toMatchObject({ code: "invalid_filter" });
});
