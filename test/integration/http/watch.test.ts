/** Tests the events of `?watch=true`, from a node and from an app's route, and those of `POST /streams`. */
import { createServer } from "node:http";
import { Jangada } from "jangada";
import { type StreamOptions, sendStream } from "jangada/streams";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { listening } from "../../support/endpoints.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

let node: TestNode;
let client: Jangada;
let root = "";
let tests = 0;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
beforeEach(() => {
  tests += 1;
  root = `w${tests}`;
});
afterAll(() => node.close());

const set = (name: string, text: string) => client.publish(`${root}/${name}`, text, { retain: true });

/** Returns a function that lists the events so far, each as its name and its topic's last level and payload. */
async function open(url: string, init: RequestInit = {}) {
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const response = await fetch(url, { ...init, signal: stop.signal });
  const reader = { text: "", status: response.status };
  const record = new WritableStream<string>({
    write(text) {
      reader.text += text;
    },
  });
  response
    .body!.pipeThrough(new TextDecoderStream())
    .pipeTo(record)
    .catch(() => undefined);
  const events = (): string[] =>
    Array.from(
      reader.text.matchAll(/^(?:event: (\w+)\n)?(?:id: .*\n)?data: (.+)\n\n/gm),
      ([, name, data]) => {
        const { topic, payload, index } = JSON.parse(data!);
        return [name, topic?.split("/").at(-1), payload, index].filter((it) => it !== undefined).join(" ");
      },
    );
  return Object.assign(reader, { events });
}

async function app(options: Partial<StreamOptions>): Promise<string> {
  const server = createServer((request, response) =>
    sendStream(client, request, response, () => ({ topics: `${root}/+`, watch: true, ...options })),
  );
  vi.spyOn(console, "warn").mockReturnValue();
  onTestFinished(() => void server.close().closeAllConnections());
  return `http://127.0.0.1:${(await listening(server)).port}`;
}

it.each(["a node", "an app"])(
  "%s sends all values, and then each change, with ready after each",
  async (from) => {
    await set("a", "1");
    const url = from === "a node" ? `${node.url}/stream?watch=true&topic=${root}/%2B` : await app({});
    const stream = await open(url, { headers: { "last-event-id": "1-0-zzzz" } });
    await expect.poll(stream.events).toEqual(["reset", "a 1", "ready"]);
    await set("b", "2");
    await expect.poll(() => stream.events().slice(3)).toEqual(["b 2", "ready"]);
    await client.topics.delete(`${root}/a`);
    await expect.poll(() => stream.events().slice(5)).toEqual(["removed a", "ready"]);
  },
);

it("an app's watch hides private fields, and removes a value that does not fit its schema", async () => {
  await client.publish(`${root}/a`, "1", { retain: true, responseTopic: "secret" });
  const stream = await open(await app({ schema: z.number() }));
  await expect.poll(stream.events).toEqual(["reset", "a 1", "ready"]);
  await set("a", "broken");
  await expect.poll(() => stream.events().slice(3)).toEqual(["removed a", "ready"]);
  expect(stream.text).not.toContain("secret");
});

it("an app's watch without topics is empty, and one with an option that it would ignore is refused", async () => {
  await expect.poll((await open(await app({ topics: [] }))).events).toEqual(["reset", "ready"]);
  for (const options of [
    { since: "1h" },
    { topics: [{ topic: "a", since: "1h" }] },
    { toEvent: () => undefined },
  ])
    expect((await open(await app(options))).status).toBe(400);
});

it("a resumed watch gets only what has changed, and NDJSON has the same events as lines", async () => {
  await set("a", "1");
  const { id } = await set("b", "2");
  await set("a", "3");
  const url = `${node.url}/stream?watch=true&topic=${root}/%2B&resume=${id}`;
  await expect.poll((await open(url)).events).toEqual(["a 3", "ready"]);
  const lines = await open(url.replace(id, "1-0-zzzz"), { headers: { accept: "application/x-ndjson" } });
  const firstKeys = () => lines.text.match(/(?<=^\{")\w+/gm);
  await expect.poll(firstKeys).toEqual(["reset", "id", "id", "ready"]);
});

it.each(["from=earliest", "last=1", "since=1h", "until=end", "event=topic", "format=raw"])(
  "a watch refuses %s",
  async (query) => {
    expect((await open(`${node.url}/stream?watch=true&topic=a&${query}`)).status).toBe(400);
  },
);

it("POST /streams marks each stream's events, and ends when all its streams have", async () => {
  await client.publish(`${root}/a`, "1", { end: true });
  const streams = [
    { topics: [`${root}/a`], query: "from=earliest&until=end" },
    { topics: ["a/#/b"] },
    { topics: ["a"], query: "event=topic" },
  ];
  const response = await fetch(`${node.url}/streams`, { method: "POST", body: JSON.stringify({ streams }) });
  const text = await response.text();
  const markers = Array.from(text.matchAll(/^event: stream\ndata: (.*)/gm), ([, data]) => JSON.parse(data!));
  const of = (index: number) => markers.filter((it) => it.index === index && (it.status || it.isOver));
  expect([of(0), of(1), of(2)]).toMatchObject([
    [{ status: 200, headers: { "Jangada-Applied": "until" } }, { isOver: true }],
    [{ status: 400, body: expect.stringContaining("invalid_filter"), isOver: true }],
    [{ status: 400, body: expect.stringContaining("?event="), isOver: true }],
  ]);
  expect(text).toMatch(/"index":0\b(?:(?!"index").)*"payload":"1"/s);
});
