/**
 * Tests that an `EventSource` gets an event id to resume from as soon as its stream opens (WHATWG HTML, 9.2). Firefox,
 * WebKit and the `eventsource` package ignore an id without data, so they get it in an extra event. Other clients get
 * no extra events.
 */
import { EventSource } from "eventsource";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { StreamClient } from "../../support/stream-client.ts";

const clock = new ManualClock();
let host: HttpHost;
const open: { close(): void }[] = [];
beforeAll(async () => {
  host = await startHttpHost({ clock });
});
afterEach(() => {
  for (const reader of open.splice(0)) reader.close();
});
afterAll(async () => {
  const stopped = host.close();
  clock.advance(5_000);
  await stopped;
});

const { publish } = callsTo(() => host.url);

/** The request headers that a browser's `EventSource` sends. */
const EVENT_SOURCE = { accept: "text/event-stream", "cache-control": "no-cache", pragma: "no-cache" };

async function stream(path: string, headers: Record<string, string>): Promise<StreamClient> {
  const client = await StreamClient.open(`${host.url}${path}`, headers);
  open.push(client);
  return client;
}

const here = (): string => host.broker.eventId(host.broker.head);

const STREAMS = [
  ["a topic", "/topics/quiet/stream"],
  ["a topic in JSON format", "/topics/quiet/stream?format=json"],
  ["a filter", "/topics/quiet%2F%23/stream"],
  ["several filters", "/stream?topic=quiet&topic=quiet/%2B"],
] as const;

describe.each(STREAMS)("a stream of %s", (_name, path) => {
  it("sends an EventSource the current event id in a `position` event at once, and after each idle period", async () => {
    const client = await stream(path, EVENT_SOURCE);
    const began = here();
    const opening = `retry: 1000\n:\nevent: position\nid: ${began}\ndata:\n\n`;
    await client.until(({ text }) => text.length >= opening.length);
    await publish("loud", "not for it");
    const now = here();
    clock.advance(15_000);
    await client.count(2);
    expect(client.text).toBe(`${opening}:${now}\nevent: position\nid: ${now}\ndata:\n\n`);
  });

  it.each([
    ["no particular type", {}],
    [
      "problem documents too, as our own clients do,",
      { ...EVENT_SOURCE, accept: "text/event-stream, application/problem+json" },
    ],
  ])("when a client asks for %s it gets only id lines, and no `position` events", async (_asked, headers) => {
    const client = await stream(path, { "user-agent": "Mozilla/5.0", ...headers });
    const began = here();
    await client.until(({ text }) => text.endsWith(`id: ${began}\n\n`));
    clock.advance(15_000);
    await client.until(({ text }) => text.endsWith(`:${began}\nid: ${began}\n\n`));
    expect(client.text).toBe(`retry: 1000\n:\n\nid: ${began}\n\n:${began}\nid: ${began}\n\n`);
    expect(client.events).toEqual([]);
  });

  it.each([
    { accept: "text/event-stream" },
    { accept: "text/event-stream", "cache-control": "no-cache" },
    { accept: "application/json, text/event-stream" },
  ])(
    "sends only id lines, with no blank line after them, if the client has the headers %j",
    async (headers) => {
      const client = await stream(path, headers as Record<string, string>);
      const began = here();
      await client.until(({ text }) => text.includes(began));
      clock.advance(15_000);
      await client.until(({ text }) => text.includes(`:${began}`));
      expect(client.text).toBe(`retry: 1000\n:\nid: ${began}\n:${began}\nid: ${began}\n`);
    },
  );
});

describe("an EventSource that ignores an event id if the event has no data", () => {
  interface Page {
    readonly source: EventSource;
    /** The data that `onmessage` got. */
    readonly messages: string[];
  }

  async function follow(path: string): Promise<Page> {
    const source = new EventSource(`${host.url}${path}`);
    open.push(source);
    const messages: string[] = [];
    source.onmessage = ({ data }) => messages.push(data);
    await new Promise((resolve) => source.addEventListener("open", resolve, { once: true }));
    return { source, messages };
  }

  async function cutOff(source: EventSource): Promise<void> {
    const lost = new Promise((resolve) => source.addEventListener("error", resolve, { once: true }));
    for (const { id } of host.httpServer.clients()) host.httpServer.kick(id);
    await lost;
  }

  const isBack = (source: EventSource) =>
    new Promise((resolve) => source.addEventListener("open", resolve, { once: true }));

  it("misses nothing when the connection ends before the first message", async () => {
    const { source, messages } = await follow("/topics/new/stream");
    await cutOff(source);
    await publish("new", "missed");
    await isBack(source);
    await publish("new", "then");
    await expect.poll(() => messages).toEqual(["missed", "then"]);
  });

  it("resumes without gaps or duplicates when the connection ends just after the retained messages", async () => {
    await publish("kept/1", "state", "?retain=true");
    const { source, messages } = await follow("/topics/kept%2F%2B/stream?retained=true");
    await expect.poll(() => messages).toHaveLength(1);
    await cutOff(source);
    await publish("kept/2", "missed", "?retain=true");
    await isBack(source);
    await expect.poll(() => messages.map((data) => JSON.parse(data).payload)).toEqual(["state", "missed"]);
  });
});
