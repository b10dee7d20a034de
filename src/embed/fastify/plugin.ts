/**
 * The `jangada/fastify` plugin. It adds a broker and a client to an app, and provides route handlers that
 * stream topics. See docs/web/frameworks.md.
 */
import type { FastifyInstance, FastifyPluginAsync, FastifyReply, FastifyRequest } from "fastify";
import type { Schema } from "jangada";
import { Jangada } from "jangada";
import { type Broker, BrokerError, type BrokerOptions, startBroker } from "../server.ts";
import { isTransientFailure } from "../streams/failures.ts";
import { checkSecret } from "../streams/secret.ts";
import { serveStream } from "../streams/serve.ts";
import type { Awaitable, StreamChoice } from "../streams/types.ts";
import { FastifyOutlet } from "./outlet.ts";
import type { ConnectOptions, JangadaOptions } from "./types.ts";

export { topic } from "jangada";
export type { StreamChoice, StreamEvent, StreamOptions, StreamTopic } from "../streams/types.ts";
export type { AppJangada, ConnectOptions, JangadaOptions, StartOptions } from "./types.ts";

const NAME = "jangada";
/**
 * The timeout for verifying the credentials with the broker at startup. It is well below Fastify's
 * `pluginTimeout`.
 */
const CREDENTIALS_CHECK_MS = 3_000;
const NO_SSE =
  'this route has no reply.sse: run "npm install @fastify/sse", await app.register(fastifySSE) before you declare the route, and give the route the option sse: "only"';

/** The open event streams of one Fastify app, tracked so that they can be ended when the app closes. */
interface Streams {
  readonly secret: string | undefined;
  readonly outlets: Set<FastifyOutlet>;
  isClosing: boolean;
}

const streamsOf = new WeakMap<Jangada, Streams>();

async function register(app: FastifyInstance, options: JangadaOptions): Promise<void> {
  const { url, token, user, password, secret, topics, ...rest } = options;
  if (app.hasDecorator(NAME)) refuse("the plugin is registered twice: register it once, before its users");
  checkSecret(secret);
  const credentials = { token, user, password };
  const [stray] = Object.entries(url === undefined ? credentials : rest).filter(
    ([, value]) => value !== undefined,
  );
  if (stray !== undefined && url === undefined)
    refuse(`option ${stray[0]}: needs url, the address of the broker to log in at`);
  if (stray !== undefined)
    refuse(
      `option ${stray[0]}: with url no broker is started, so only token, user, password, secret and topics count`,
    );
  const broker = url === undefined ? await start(app, { ...rest, topics }) : undefined;
  const client = broker?.client ?? (await connect(app, [url ?? []].flat(), { ...credentials, topics }));
  const streams: Streams = { secret, outlets: new Set(), isClosing: false };
  streamsOf.set(client, streams);
  app.decorate(NAME, Object.assign(client, { broker }));
  // End the streams in `preClose`, because Fastify runs `onClose` only after all responses have ended.
  app.addHook("preClose", async () => {
    streams.isClosing = true;
    for (const outlet of streams.outlets) outlet.hangUp();
  });
}

function refuse(reason: string): never {
  throw new BrokerError("invalid_option", reason);
}

async function start(app: FastifyInstance, options: BrokerOptions): Promise<Broker> {
  const over = new AbortController();
  const giveUp = (): void => over.abort(options.signal?.reason);
  options.signal?.addEventListener("abort", giveUp, { signal: over.signal });
  if (options.signal?.aborted) giveUp();
  const starting = startBroker({ ...options, logger: options.logger ?? app.log, signal: over.signal });
  // Abort the broker's startup when Fastify's `pluginTimeout` passes. Fastify then fails the app's startup
  // without telling this plugin. The broker would otherwise keep running, and prevent the process from
  // exiting.
  const { pluginTimeout } = app.initialConfig;
  const tooLate = (): void => {
    app.log.error(
      "the broker was not ready in time: start its other nodes, or raise Fastify's pluginTimeout",
    );
    giveUp();
  };
  const deadline = pluginTimeout ? setTimeout(tooLate, pluginTimeout) : undefined;
  app.addHook("onClose", async () => {
    giveUp();
    await (await starting.catch(() => undefined))?.close();
  });
  return await starting.finally(() => clearTimeout(deadline));
}

/**
 * Connects a Fastify app to a remote broker, and returns the client. Throws if the URL or the credentials are
 * invalid. If the broker is unreachable, only logs a warning, because the broker may start later than the
 * app.
 */
async function connect(
  app: FastifyInstance,
  nodes: readonly (string | URL)[],
  options: Pick<ConnectOptions, "token" | "user" | "password" | "topics">,
): Promise<Jangada> {
  const client = new Jangada(nodes, options);
  app.addHook("onClose", () => client.close());
  const signal = AbortSignal.timeout(CREDENTIALS_CHECK_MS);
  await client.whoAmI({ signal }).catch((failure: unknown) => {
    if (!isTransientFailure(failure)) throw failure;
    app.log.warn(
      { url: nodes.map(String) },
      "the broker does not respond; the app starts, and will try again",
    );
  });
  return client;
}

/**
 * The Fastify plugin. It starts an embedded broker, or connects to an existing one if `url` is set. It adds
 * the client as `app.jangada`, and closes with the app.
 */
export const jangada: FastifyPluginAsync<JangadaOptions> = Object.assign(register, {
  [Symbol.for("skip-override")]: true,
  [Symbol.for("fastify.display-name")]: NAME,
  [Symbol.for("plugin-meta")]: { name: NAME, fastify: "5.x" },
});

// biome-ignore lint/style/noDefaultExport: Fastify's plugins are default exports, and `register(import(...))` needs one.
export default jangada;

/**
 * The part of a Fastify request that `streamTopics` needs. Requiring only this lets it accept the request
 * type of any app, whichever HTTP version or type provider the app uses.
 */
type AnyRequest = { readonly server: Pick<FastifyInstance, "jangada"> };
type AnyReply = Pick<FastifyReply, "sent">;

/**
 * Creates a handler that streams topics as Server-Sent Events, for a route with the option `sse: "only"`.
 * `choose` selects the topics each time a client connects, and may throw or send a reply to reject the
 * request. The stream includes every message published after `choose` was called.
 */
export function streamTopics<
  Request extends AnyRequest = FastifyRequest,
  Reply extends AnyReply = FastifyReply,
  Of extends Schema | undefined = Schema | undefined,
>(
  choose: (request: Request, reply: Reply) => Awaitable<StreamChoice<Of> | AnyReply>,
): (request: Request, reply: Reply) => Promise<void> {
  if (typeof choose !== "function")
    throw new TypeError('streamTopics takes a function, as in streamTopics(() => "news/#")');
  return async (request, given) => {
    const client = request.server.jangada;
    const streams = streamsOf.get(client);
    if (streams === undefined)
      throw new Error(
        "this route has no app.jangada: call app.register(jangada) in its context, or above it",
      );
    const reply = given as AnyReply as FastifyReply;
    const { method, url, headers, routeOptions } = reply.request;
    const outlet: FastifyOutlet = new FastifyOutlet(reply, () => streams.outlets.delete(outlet));
    if (method !== "HEAD") {
      if (typeof reply.sse?.sendHeaders !== "function") throw new Error(NO_SSE);
      streams.outlets.add(outlet);
      if (streams.isClosing) outlet.hangUp();
    }
    const asked = {
      method,
      url,
      route: routeOptions.url,
      header: (name: string) => headers[name]?.toString(),
    };
    await serveStream(client, asked, outlet, () => choose(request, given), {
      secret: streams.secret,
      logger: reply.log,
    });
  };
}
