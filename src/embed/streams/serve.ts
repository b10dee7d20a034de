/** Handles one request for an event stream, independently of the web framework. */
import { setMaxListeners } from "node:events";
import { type Jangada, JangadaError } from "jangada";
import { reconnectsByItself } from "../../base/runtime/sse-clients.ts";
import type { BrokerLogger } from "../broker.ts";
import { log } from "../log.ts";
import { BROKER_TIMEOUT_MS, isJangadaError, isTransientFailure } from "./failures.ts";
import { IdOrder, tagOf } from "./id-order.ts";
import { filtersOf, optionsOf, unknownOptions } from "./options.ts";
import { type EventStreamOutlet, STREAM_HEADERS } from "./outlet.ts";
import { type RelayParts, relay } from "./relay.ts";
import { checkSecret, storedSecret } from "./secret.ts";
import { SignedIds } from "./signed-ids.ts";
import type { SigningOptions } from "./types.ts";
import { rawStreamsOf } from "./upstream.ts";
import { admitWarning } from "./warnings.ts";
import { relayWatch } from "./watch-relay.ts";

export interface StreamRequest {
  readonly method: string | undefined;
  readonly url: string;
  /** Returns the value of a request header, given its name in lower case. */
  readonly header: (name: string) => string | undefined;
  /**
   * The name of the HTTP route that serves this SSE request, by default the request path. It is part of each
   * event id's signature, so that a client cannot use the id on another route.
   */
  readonly route?: string | undefined;
}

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
  const raw = rawStreamsOf(client);
  checkSecret(given);
  const note: RelayParts["note"] = (level, facts, text) => log(logger, { level, facts, text });
  const warn: RelayParts["warn"] = (facts, text, reason = "") => {
    if (admitWarning(client, text, reason)) note("warn", facts, text);
  };
  const onAway = (reason: string): void => warn({ reason }, "streams wait for the broker");
  const refuse = (failure: JangadaError): void => {
    const facts = { code: failure.code, reason: failure.message };
    // Invalid topics count as one reason, because they usually come from visitors.
    const reason = failure.code === "invalid_topic" ? failure.code : failure.message;
    outlet.refuse(failure, () => warn(facts, "a stream was refused", reason));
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
  const reading = given ?? position.then((id) => storedSecret(client, tagOf(id)));
  const known = await Promise.all([position, reading]).catch(fail);
  if (known === undefined || outlet.signal.aborted) return;
  const [newest, secret] = known;
  const choice = await chosen();
  if (outlet.hasResponded) return;
  const options = optionsOf(choice);
  const unknown = unknownOptions(options);
  if (unknown.length > 0)
    warn({ options: unknown }, "a stream ignores options that it does not know", unknown.join());
  const filters = filtersOf(options);
  const [, path, query] = /^(?:\w+:\/\/[^/?]*)?([^?]*)(.*)/s.exec(request.url) ?? [];
  const { user, until } = options;
  const ids = new SignedIds(secret, { route: request.route ?? path, user, until }, filters);
  // Also accept the last event id in the query, because a new `EventSource` cannot set the header. The header
  // takes precedence, because the URL is stale after a reconnect.
  const lastId =
    request.header("last-event-id") || new URLSearchParams(query).get("lastEventId") || undefined;
  // A stream without topics stays open if it has a signal, with which the app can announce the first topic.
  const isEmpty =
    filters.length === 0 && !options.watch && (options.presence ?? options.signal) === undefined;
  // Respond with 204 if there is nothing to stream, which stops browsers from reconnecting (WHATWG HTML,
  // 9.2.3).
  if (isEmpty || lastId === ids.ended)
    return void (await outlet.respond(204, { "cache-control": "no-store" }));
  if (options.signal?.aborted) return outlet.end();
  // Lift the listener limit, because some runtimes warn of a leak when more than ten streams share a signal.
  if (options.signal !== undefined) setMaxListeners(0, options.signal);
  options.signal?.addEventListener("abort", outlet.end, { signal: outlet.signal });
  if (options.latest !== undefined) outlet.probeLink?.();
  const { signal } = outlet;
  const order = new IdOrder(newest);
  const reconnects = reconnectsByItself(request.header);
  const parts = { client, raw, note, warn, outlet, signal, ids, filters, options, order, reconnects, onAway };
  await (options.watch ? relayWatch(parts) : relay(parts, lastId))
    .then(outlet.end, fail)
    .finally(raw.onClosing(outlet.end));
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
