/** Handles one request for an event stream, independently of the web framework. */
import { setMaxListeners } from "node:events";
import { type Jangada, JangadaError } from "jangada";
import type { BrokerLogger } from "../broker.js";
import { log } from "../log.js";
import { BROKER_TIMEOUT_MS, isJangadaError, isTransientFailure } from "./failures.js";
import { type EventStreamOutlet, STREAM_HEADERS } from "./outlet.js";
import { ENDED, type RelayParts, relay } from "./relay.js";
import { checkSecret, SignedIds, storedSecret } from "./signed-ids.js";
import type { SigningOptions, StreamOptions } from "./types.js";

export interface StreamRequest {
  readonly method: string | undefined;
  readonly url: string;
  /** The value of the `Last-Event-ID` request header. */
  readonly lastId: string | undefined;
  /**
   * The name of the HTTP route that serves this SSE request, by default the request path. It is part of each
   * event id's signature, so that a client cannot use the id on another route.
   */
  readonly route?: string | undefined;
}

/**
 * The minimum interval between identical warnings. While the broker is unreachable, every reconnecting client
 * would otherwise log one.
 */
const WARNING_PAUSE_MS = 10_000;
const NO_TOPICS =
  "the function of a stream must return a topic, a list of them or { topics }, unless it throws or sends its own response";

/** When each warning was last logged, keyed by Jangada client and then by message. */
const warnedAtMs = new WeakMap<Jangada, Map<string, number>>();

/**
 * Responds to one HTTP request with a stream of Server-Sent Events, and resolves when the stream has ended.
 * `choose` is the app's callback that selects the topics. If it throws `invalid_topic`, the client gets an
 * error response. Its other errors are rethrown.
 */
export async function serveStream(
  client: Jangada,
  request: StreamRequest,
  outlet: EventStreamOutlet,
  choose: () => unknown,
  { secret: given, logger = console }: SigningOptions & { readonly logger?: BrokerLogger | undefined },
): Promise<void> {
  if (typeof client?.position !== "function")
    throw new TypeError("a stream needs a client first, such as broker.client or new Jangada(url)");
  checkSecret(given);
  const note: RelayParts["note"] = (level, facts, text) => log(logger, { level, facts, text });
  const onAway = (reason: string): void => warn(client, note, { reason }, "streams wait for the broker");
  const refuse = (failure: JangadaError): void => {
    const facts = { code: failure.code, reason: failure.message };
    outlet.refuse(failure, () => warn(client, note, facts, "a stream was refused"));
  };
  const fail = (failure: unknown): undefined => {
    if (outlet.signal.aborted) return;
    if (!isTransientFailure(failure) && !outlet.hasBegun) return void refuse(toResponseError(failure));
    if (!isTransientFailure(failure)) note("error", { err: failure }, "a stream has failed, and was ended");
    else if (!isJangadaError(failure, "client_closed")) onAway(failure.message);
    outlet.end();
  };
  // Wrap `choose`, the app's callback that selects the topics to stream, so that an `invalid_topic` error
  // becomes an HTTP error response. The app may build topic names from user input. If the error were
  // rethrown, one bad request could crash a server that has no error handler.
  const chosen = (): Promise<unknown> =>
    Promise.resolve()
      .then(choose)
      .catch((failure: unknown) =>
        isJangadaError(failure, "invalid_topic") ? refuse(failure) : Promise.reject(failure),
      );

  if (request.method === "HEAD") {
    await chosen();
    return outlet.hasResponded ? undefined : void (await outlet.respond(200, STREAM_HEADERS));
  }
  if (outlet.signal.aborted) return;
  // Read the id of the broker's newest message before calling the app's `choose` callback. The stream starts
  // from that id, so it misses nothing that is published while the callback runs.
  const position = client.position("#", { signal: AbortSignal.timeout(BROKER_TIMEOUT_MS) });
  const known = await Promise.all([position, given ?? storedSecret(client)]).catch(fail);
  if (known === undefined || outlet.signal.aborted) return;
  const [newest, secret] = known;
  const choice = await chosen();
  if (outlet.hasResponded) return;
  const options = optionsOf(choice);
  const filters = [options.topics].flat();
  const [, path, query] = /^(?:\w+:\/\/[^/?]*)?([^?]*)(.*)/s.exec(request.url) ?? [];
  const ids = new SignedIds(secret, request.route ?? path, filters);
  // Also accept the last event id in the query, because a new `EventSource` cannot set the header. The header
  // takes precedence, because the URL is stale after a reconnect.
  const lastId = request.lastId || new URLSearchParams(query).get("lastEventId") || undefined;
  const hasEnded = lastId !== undefined && ids.cursorOf(lastId) === ENDED;
  // Respond with 204 if there is nothing to stream, which stops browsers from reconnecting (WHATWG HTML,
  // 9.2.3).
  if (hasEnded || (filters.length === 0 && options.presence === undefined))
    return void (await outlet.respond(204, { "cache-control": "no-store" }));
  if (options.signal?.aborted) return outlet.end();
  // Lift the listener limit, because Node 20 warns of a leak when more than ten streams share a signal.
  if (options.signal !== undefined) setMaxListeners(0, options.signal);
  options.signal?.addEventListener("abort", outlet.end, { signal: outlet.signal });
  await relay({ client, note, outlet, ids, filters, options, newest, onAway }, lastId).then(outlet.end, fail);
}

function warn(client: Jangada, note: RelayParts["note"], facts: Record<string, unknown>, text: string): void {
  const times = warnedAtMs.get(client) ?? new Map<string, number>();
  if (performance.now() - (times.get(text) ?? Number.NEGATIVE_INFINITY) < WARNING_PAUSE_MS) return;
  warnedAtMs.set(client, times.set(text, performance.now()));
  note("warn", facts, text);
}

function optionsOf(choice: unknown): StreamOptions {
  const isBare = typeof choice === "string" || Array.isArray(choice);
  const options = (isBare ? { topics: choice } : choice) as StreamOptions | undefined;
  if (options && [options.topics].flat().every((filter) => typeof filter === "string")) return options;
  throw new TypeError(NO_TOPICS);
}

/**
 * Returns the HTTP error to send to the browser when the broker rejects a subscription, and rethrows any
 * other failure. A 401 becomes a 502: the broker has rejected the app's credentials, and the browser must not
 * conclude that its own are wrong.
 */
function toResponseError(failure: unknown): JangadaError {
  if (!isJangadaError(failure)) throw failure;
  if (failure.status !== 401) return failure;
  const message = "the broker has refused the app's credentials: check its token, or its user and password";
  return new JangadaError(failure.code, message, { status: 502, cause: failure });
}
