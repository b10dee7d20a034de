/** Starts Fastify apps with the `jangada/fastify` plugin, and opens their streams. Everything is closed when the test ends. */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { fastifySSE } from "@fastify/sse";
import Fastify, { type FastifyInstance, type FastifyServerOptions } from "fastify";
import { type JangadaOptions, jangada } from "jangada/fastify";
import { onTestFinished } from "vitest";
import { StreamClient } from "../../support/stream-client.ts";

export const SSE = { sse: "only" } as const;
export const SECRET = "a secret that is long enough for ids";

export interface LogLine {
  readonly level: number;
  readonly msg: string;
}

export type App = FastifyInstance & { readonly logged: LogLine[] };

export function bareApp(options: FastifyServerOptions = {}): App {
  const logged: LogLine[] = [];
  const stream = { write: (line: string) => logged.push(JSON.parse(line)) };
  const app = Fastify({ logger: { stream }, ...options });
  onTestFinished(async () => {
    // After an abort, `fetch` opens a spare connection, for which a closing server would wait.
    app.server.closeAllConnections?.();
    await app.close();
  });
  return Object.assign(app, { logged });
}

/** Starts an app with the routes that `routes` declares. The result wraps the app, since a Fastify instance is thenable. */
export async function serve(
  options: JangadaOptions,
  routes: (app: App) => unknown,
  { port = 0, heartbeatInterval = 30_000, ...server }: FastifyServerOptions & Extras = {},
) {
  const app = bareApp(server);
  await app.register(fastifySSE, { heartbeatInterval });
  await app.register(jangada, options);
  routes(app);
  const url = await app.listen({ host: "127.0.0.1", port });
  return { app, url, client: app.jangada };
}

interface Extras {
  readonly port?: number;
  readonly heartbeatInterval?: number;
}

/** Opens a stream and resolves once it has sent its position. */
export async function read(url: string, lastId?: string): Promise<StreamClient> {
  const reader = await StreamClient.open(url, lastId === undefined ? {} : { "last-event-id": lastId });
  onTestFinished(() => reader.close());
  return reader.until(({ events }) => events.some(({ event }) => event === "position"));
}

/** Returns each record's payload, and the name and data of every other event except `position`. */
export function seen({ events }: Pick<StreamClient, "events">): string[] {
  return events
    .filter(({ event }) => event !== "position")
    .map(({ event, data }) => (event === undefined ? JSON.parse(data).payload : `${event} ${data}`));
}

export async function seenUpTo(reader: StreamClient, last: string): Promise<string[]> {
  return seen(await reader.until(() => seen(reader).includes(last)));
}

/** Closes the reader, and returns the Last-Event-ID that a browser would reconnect with. */
export function leave(reader: StreamClient): string {
  reader.close();
  return reader.events.findLast(({ id }) => id !== undefined)!.id!;
}

/** Opens a stream, receives its headers and then stops reading. */
export async function stall(url: string): Promise<IncomingMessage> {
  const request = get(url, { agent: false }).on("error", () => undefined);
  onTestFinished(() => void request.destroy());
  const [response] = await once(request, "response");
  return response.on("error", () => undefined);
}

/** Lists the open streams of a broker without authentication. */
export async function streamsAt(url: string): Promise<{ behind: boolean; subscriptions: string[] }[]> {
  const { clients } = (await (await fetch(`${url}/clients`)).json()) as { clients: [] };
  return clients;
}
