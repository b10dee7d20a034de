/** Gives the tests one interface for every way of serving an event stream. Everything is closed when the test ends. */
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { Jangada } from "jangada";
import { streamTopics } from "jangada/fastify";
import { type StreamOptions, sendStream, streamResponse } from "jangada/streams";
import { onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { listening } from "../../support/endpoints.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { SECRET, SSE, serve } from "./fastify-app.ts";

const EVENT_SOURCE = {
  cookie: "session=1",
  accept: "text/event-stream",
  "cache-control": "no-cache",
  pragma: "no-cache",
};

export interface StreamHost {
  /** Opens a stream with these options, as an `EventSource` would. Rejects unless the status is 200. */
  open(options: StreamOptions, lastId?: string): Promise<StreamClient>;
  /** Returns the app's log as text. */
  log(): string;
}

type StartApp = (node: string, choose: () => StreamOptions) => Promise<{ url: string; logged: unknown[] }>;

async function clientAndSettings(node: string) {
  const logged: unknown[] = [];
  const write = (...line: unknown[]) => logged.push(line);
  const logger = { debug: write, info: write, warn: write, error: write };
  const client = await autoClose(Promise.resolve(new Jangada(node)));
  return { client, logged, settings: { secret: SECRET, logger } };
}

const APPS: Record<string, StartApp> = {
  async sendStream(node, choose) {
    const { client, logged, settings } = await clientAndSettings(node);
    const server = createServer((request, response) =>
      sendStream(client, request, response, choose, settings).catch(() => response.writeHead(500).end()),
    );
    return { url: (await listening(server)).url, logged };
  },
  async streamResponse(node, choose) {
    const { client, logged, settings } = await clientAndSettings(node);
    const server = createServer(async ({ headers, url }, response) => {
      const request = new Request(`http://app.test${url}`, { headers: headers as never });
      const sent = await streamResponse(client, request, choose, settings).catch(
        () => new Response(null, { status: 500 }),
      );
      response.writeHead(sent.status, Object.fromEntries(sent.headers));
      await pipeline(sent.body === null ? [] : Readable.fromWeb(sent.body), response).catch(() => undefined);
    });
    return { url: (await listening(server)).url, logged };
  },
  async fastify(node, choose) {
    const { app, url } = await serve({ url: node, secret: SECRET }, (app) =>
      app.get("/", SSE, streamTopics(choose)),
    );
    return { url, logged: app.logged };
  },
};

export const APP_KINDS = Object.keys(APPS);
/** The name of the app variant that omits the `user` option. The other variants pass "ana" by default. */
export const WITHOUT_USER = "sendStream without user";

async function open(url: string, lastId?: string, send?: typeof fetch): Promise<StreamClient> {
  const reader = await StreamClient.open(
    url,
    { ...EVENT_SOURCE, ...(lastId && { "last-event-id": lastId }) },
    send,
  );
  onTestFinished(() => reader.close());
  return reader.until(({ text }) => text.includes("id: "));
}

function openAtNode(
  node: string,
  { topics, ...rest }: StreamOptions,
  lastId?: string,
): Promise<StreamClient> {
  const query = new URLSearchParams(rest as Record<string, string>);
  if (typeof topics === "string")
    return open(`${node}/stream?topic=${encodeURIComponent(topics)}&${query}`, lastId);
  const body = JSON.stringify({ topics });
  return open(`${node}/stream?${query}`, lastId, (url, init) =>
    fetch(url, { ...init, method: "POST", body }),
  );
}

/** Serves the streams of the node at the URL `node`. `kind` is "node", `WITHOUT_USER` or in `APP_KINDS`. */
export async function streamHost(kind: string, node: string): Promise<StreamHost> {
  if (kind === "node") return { open: (options, lastId) => openAtNode(node, options, lastId), log: () => "" };
  let chosen: StreamOptions;
  const { url, logged } = await APPS[kind === WITHOUT_USER ? "sendStream" : kind]!(node, () => chosen);
  return {
    open(options, lastId) {
      chosen = { user: kind === WITHOUT_USER ? undefined : "ana", ...options };
      return open(url, lastId);
    },
    log: () => JSON.stringify(logged),
  };
}
