/** Answers one reader's request for a stream, in whichever server. */
import { setMaxListeners } from "node:events";
import { type Jangada, JangadaError } from "jangada";
import type { BrokerLogger } from "../broker.js";
import { log } from "../log.js";
import { isJangadaError, isPassing, PATIENCE_MS } from "./failures.js";
import { type Outlet, STREAM_HEADERS } from "./outlet.js";
import { ENDED, type RelayParts, relay } from "./relay.js";
import { checkSecret, keptSecret, SignedIds } from "./signed-ids.js";
import type { SigningOptions, StreamOptions } from "./types.js";

export interface StreamRequest {
  readonly method: string | undefined;
  readonly url: string;
  /** Of the header `Last-Event-ID`. */
  readonly lastId: string | undefined;
  /** What its ids hold for, beside its filters. By default it is the path. */
  readonly route?: string | undefined;
}

/** Every reader meets a broker that is away, again and again, and one line in this time says it all. */
const WARNING_PAUSE_MS = 10_000;
const NO_TOPICS =
  "the function of a stream must return a topic, a list of them or { topics }, unless it throws or gives an answer of its own";

/** By client, and by the text of the warning. */
const warnedAtMs = new WeakMap<Jangada, Map<string, number>>();

/** Resolves when the stream is over. What `choose` throws is the app's own failure, and passes unchanged. */
export async function serveStream(
  client: Jangada,
  request: StreamRequest,
  outlet: Outlet,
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
    if (!isPassing(failure) && !outlet.hasBegun) return void refuse(refusalOf(failure));
    if (!isPassing(failure)) note("error", { err: failure }, "a stream has failed, and was ended");
    else if (!isJangadaError(failure, "client_closed")) onAway(failure.message);
    outlet.end();
  };
  // The tag `topic` has refused a user's text. Thrown on, that would end the process of a server that catches nothing.
  const chosen = (): Promise<unknown> =>
    Promise.resolve()
      .then(choose)
      .catch((failure: unknown) =>
        isJangadaError(failure, "invalid_topic") ? refuse(failure) : Promise.reject(failure),
      );

  if (request.method === "HEAD") {
    await chosen();
    return outlet.isAnswered ? undefined : void (await outlet.answer(200, STREAM_HEADERS));
  }
  if (outlet.signal.aborted) return;
  // Before the app's own work, so that the stream has every message that is published during it.
  const position = client.position("#", { signal: AbortSignal.timeout(PATIENCE_MS) });
  const known = await Promise.all([position, given ?? keptSecret(client)]).catch(fail);
  if (known === undefined || outlet.signal.aborted) return;
  const [newest, secret] = known;
  const choice = await chosen();
  if (outlet.isAnswered) return;
  const options = optionsOf(choice);
  const filters = [options.topics].flat();
  const [, path, query] = /^(?:\w+:\/\/[^/?]*)?([^?]*)(.*)/s.exec(request.url) ?? [];
  const ids = new SignedIds(secret, request.route ?? path, filters);
  // A page that opens a new `EventSource` cannot set the header. On a reconnect its URL is out of date, so the header is stronger.
  const lastId = request.lastId || new URLSearchParams(query).get("lastEventId") || undefined;
  const hasEnded = lastId !== undefined && ids.cursorOf(lastId) === ENDED;
  // WHATWG HTML, 9.2.3: after this status a browser does not reconnect.
  if (hasEnded || (filters.length === 0 && options.presence === undefined))
    return void (await outlet.answer(204, { "cache-control": "no-store" }));
  if (options.signal?.aborted) return outlet.end();
  // Node 20 warns of a leak when more than ten streams share a signal.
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

/** Throws what is not the broker's refusal. A 401 is about the app's login at the broker, and a page would take it for its own. */
function refusalOf(failure: unknown): JangadaError {
  if (!isJangadaError(failure)) throw failure;
  if (failure.status !== 401) return failure;
  const message = "the broker has refused the app's login: check its token, or its user and password";
  return new JangadaError(failure.code, message, { status: 502, cause: failure });
}
