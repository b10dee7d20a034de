/**
 * Parses a stream request into its filters, presence, start position and format. The start position comes
 * from the first of these that is present:
 *
 * 1. The `Last-Event-ID` header. A reconnecting browser sends it while its URL still has the original
 *    position.
 * 2. `?lastEventId=`, which polyfills use.
 * 3. `?from=` with an event id.
 * 4. `?last=` and `?since=`.
 * 5. `?from=earliest`.
 */
import type { IncomingHttpHeaders } from "node:http";
import type { Warn } from "../../../../common/units.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isStoredName, isTopicFilter, isWildcard } from "../../../base/topic-names/topic-name.ts";
import type { PresenceRequest } from "../../../services/presences.ts";
import { type FilterSet, filterSetOf } from "../../../topics/filter-set.ts";
import { latestMsOf } from "../../latest-rules.ts";
import { presenceOf } from "../../presence-rules.ts";
import type { ReplayWindow } from "../../replay-rules.ts";
import { isLost } from "../consistency.ts";
import type { HttpContext } from "../context.ts";
import { preferredType } from "../request/accept.ts";
import { Query } from "../request/query.ts";
import { parseReplayQuery } from "../request/replay.ts";
import { topicFilterOf } from "../request/topic-path.ts";
import { type Cursor, readCursor } from "./cursor.ts";
import type { FilterStarts } from "./filter-starts.ts";
import {
  EVENT_STREAM_TYPE,
  NDJSON_TYPE,
  type StreamFormat,
  type StreamFormats,
  type StreamStyle,
  sseClientKindOf,
} from "./stream-formats.ts";
import { type WatchPlan, watchPlanOf } from "./watch-plan.ts";

/**
 * The parts of an event stream request that need permissions: the topic filters that it reads, and the
 * `?presence=` topic on which it announces that its client is online.
 */
export interface StreamSubject {
  readonly query: Query;
  /**
   * The topic filters to subscribe to. The set is empty if the client opens the stream only to be shown as
   * online (`?presence=`).
   */
  readonly filters: FilterSet;
  readonly presence: PresenceRequest | null;
  /** Whether events default to raw payloads instead of JSON records. `?format=` overrides it. */
  readonly isBare: boolean;
  /** The id of the state that the client of a watch already has (`?resume=`). */
  readonly resume: string | undefined;
}

/** What a stream's plan depends on besides its URL. */
export interface StreamRequest extends Pick<StreamPlan, "hiddenBeforeMs"> {
  readonly headers: IncomingHttpHeaders;
}

/** The parsed and validated options of a request for an event stream (SSE or NDJSON). */
export interface StreamPlan {
  readonly filters: FilterSet;
  readonly presence: PresenceRequest | null;
  readonly format: StreamFormat;
  /** Whether the stream opens even if the client may read nothing that a filter matches (`?waitForAccess=`). */
  readonly waitsForAccess: boolean;
  /**
   * Where the event stream starts. A number means after that message position, "live" means with the next new
   * message, and "earliest" means with the oldest stored message.
   */
  readonly start: number | "live" | "earliest";
  /** The date before which the stream's ticket hides messages, or 0 if nothing is hidden. */
  readonly hiddenBeforeMs: number;
  /** The start of each filter, if any has its own. `start` is then the earliest of them. */
  readonly starts: FilterStarts | null;
  /** The interval of latest-value delivery (`?latest=`), or `undefined` to deliver every message. */
  readonly latestMs: number | undefined;
  /**
   * Which past messages the stream sends before new ones, such as the newest ten for `?last=10`. Before the
   * stream opens, the server finds where they begin and sets `start` accordingly.
   *
   * It is `null` without `?last=` or `?since=`, and when the client resumes from an event id.
   */
  readonly history: ReplayWindow | null;
  /**
   * With `?until=end`, the stream stops after a message flagged as final. This says whether the client has
   * already received that message, judging by its last event id. It is `null` for other streams.
   */
  readonly end: Cursor["end"] | null;
  /**
   * Whether the server computed the position in `start`, as for `?last=10`, rather than receiving it from the
   * client. If so, a response header tells the client that position, so that it can resume from there.
   */
  readonly isStartFound: boolean;
  /**
   * The event id from which the client asked to resume, if that message was lost when the cluster was
   * restored from a backup or recovered. The stream then begins with a `gap` event.
   */
  readonly lostId?: string | undefined;
  /**
   * Which MQTT retained messages to send when the event stream opens:
   *
   * - "all": every matching one.
   * - "older": only those up to position `start`, because the stream delivers newer ones anyway. This
   *   applies, for example, if the client was disconnected before it had received them all.
   * - "none": they were not requested, or the client received them before reconnecting.
   */
  readonly retained: "none" | "older" | "all";
  /** Set for `?watch=true`. */
  readonly watch: WatchPlan | null;
}

const NO_SHARED_SUBSCRIPTIONS =
  "streams cannot join a shared subscription: use the filter without $share/NAME/, or subscribe over MQTT";

export function filtersOf(names: readonly string[]): FilterSet {
  if (names.length > limits.streamFiltersMax) {
    throw new JangadaError(
      "too_many_subscriptions",
      `a stream has at most ${limits.streamFiltersMax} filters`,
    );
  }
  for (const name of names) {
    if (name.startsWith("$share/")) throw new JangadaError("invalid_topic", NO_SHARED_SUBSCRIPTIONS);
    if (!isTopicFilter(name)) throw new JangadaError("invalid_filter");
    if (!isWildcard(name) && !isStoredName(name)) throw new JangadaError("invalid_topic");
  }
  return filterSetOf(names);
}

/**
 * Returns a query parameter that must be one of `words`, or `undefined` if it is absent. Throws for any other
 * value.
 */
function wordOf<const Word extends string>(
  query: Query,
  name: string,
  words: readonly Word[],
): Word | undefined {
  const value = query.one(name);
  const word = words.find((one) => one === value);
  if (value === word) return word;
  throw invalid(`?${name}= is either ${words.join(", ")} or left out`);
}

function styleOf(request: StreamRequest, query: Query, isBare: boolean): StreamStyle {
  const asked = wordOf(query, "format", ["json", "raw"]);
  const naming = wordOf(query, "event", ["name", "topic"]) ?? "none";
  const untilEnd = wordOf(query, "until", ["end"]) !== undefined;
  const { accept } = request.headers;
  // Browsers send exactly this type, which needs no parsing.
  const type =
    accept === EVENT_STREAM_TYPE ? accept : preferredType(accept, [EVENT_STREAM_TYPE, NDJSON_TYPE]);
  if (type === null)
    throw new JangadaError("not_acceptable", "Accept has neither text/event-stream nor application/x-ndjson");
  const withPublisher = query.lenientFlag("publisher");
  if (withPublisher && asked === "raw")
    throw invalid("?format=raw sends only payloads, so it cannot have ?publisher=: leave one of them out");
  const withPresenceUser = query.flag("presenceUser");
  if (type === NDJSON_TYPE && asked === "raw")
    throw invalid("?format=raw needs Accept: text/event-stream; a line of NDJSON is a record");
  const isRawByDefault = isBare && !withPublisher && !withPresenceUser;
  const body = type === NDJSON_TYPE ? "lines" : (asked ?? (isRawByDefault ? "raw" : "json"));
  return { body, naming, untilEnd, withPublisher, withPresenceUser };
}

function latestIn(query: Query, { untilEnd }: StreamStyle): number | undefined {
  const latest = query.one("latest");
  if (latest === undefined) return undefined;
  if (untilEnd) throw invalid("?latest= could skip the message that ?until=end waits for: leave one out");
  return latestMsOf(latest, "?latest=");
}

/** Returns the `Last-Event-ID` header. An empty value counts as absent (WHATWG HTML, 9.2.4). */
function headerCursor(request: StreamRequest): string | undefined {
  const header = request.headers["last-event-id"];
  const id = Array.isArray(header) ? header[0] : header;
  return id === "" ? undefined : id;
}

function queryCursor(query: Query): string | undefined {
  const id = query.one("lastEventId") ?? query.one("last_event_id");
  return id === "" ? undefined : id;
}

/**
 * Parses `?presence=`, the topic on which an event stream announces that its client is online, and its
 * options `?info=` and `?grace=`.
 *
 * Returns `null` without `?presence=`. The two options are then ignored, as in older releases, because
 * clients may use those names for other purposes.
 */
function presenceIn(query: Query): PresenceRequest | null {
  const presence = query.one("presence");
  if (presence === undefined) return null;
  const texts = { presence, info: query.one("info"), grace: query.one("grace") };
  const request = presenceOf(texts, (name) => `?${name}=`);
  return request !== null && query.flag("replaceInfo") ? { ...request, replacesInfo: true } : request;
}

/**
 * Parses an event stream's URL into the topic filters to read, and the `?presence=` topic on which to show
 * the client as online. If `single` is true, there is one filter, in the path instead of the query. Throws
 * `JangadaError` for invalid values. `posted` has the filters from the body of a POST request.
 */
export function subjectOf(url: string, single: boolean, posted?: readonly string[]): StreamSubject {
  const query = new Query(url);
  const names = single ? [topicFilterOf(url)] : (posted ?? query.all("topic"));
  const presence = presenceIn(query);
  if (names.length === 0 && presence === null) throw invalid("?topic= is missing");
  const filters = filtersOf(names);
  const resume = query.flag("watch") ? query.one("resume") : undefined;
  return { query, filters, presence, isBare: single && filters.exactTopic !== null, resume };
}

/**
 * Parses a stream request's start position, format and options. Throws `JangadaError` if they are invalid.
 */
export function streamPlanOf(
  context: Pick<HttpContext, "broker">,
  formats: StreamFormats,
  request: StreamRequest,
  { query, filters, presence, isBare, resume }: StreamSubject,
  warn: Warn,
): StreamPlan {
  const isWatch = query.flag("watch");
  const resumed = headerCursor(request);
  const retained = query.flag("retained", "retain") && !isWatch;
  // A browser sends the id of a heartbeat when it reconnects, but a watch starts again with all values.
  const given = isWatch ? undefined : (resumed ?? queryCursor(query) ?? query.one("from"));
  const cursor = given === undefined ? undefined : readCursor(given);
  const style = styleOf(request, query, isBare && !isWatch);
  const history = parseReplayQuery(query, warn);
  const start = startOf(context, cursor?.id, resumed === undefined);
  return {
    filters,
    presence,
    format: formats.of(style, sseClientKindOf(request.headers)),
    waitsForAccess: query.flag("waitForAccess"),
    start,
    hiddenBeforeMs: request.hiddenBeforeMs,
    starts: null,
    latestMs: latestIn(query, style),
    history: typeof start === "number" ? null : history,
    end: style.untilEnd ? (cursor?.end ?? "to come") : null,
    isStartFound: false,
    lostId: cursor && typeof start === "number" && isLost(cursor.id, start) ? cursor.id : undefined,
    retained: retained ? retainedFor(cursor, resumed !== undefined) : "none",
    watch: watchPlanOf(context, query, style, resume),
  };
}

function retainedFor(cursor: Cursor | undefined, isReconnect: boolean): StreamPlan["retained"] {
  if (cursor?.isRetainedToCome === true) return "older";
  return isReconnect ? "none" : "all";
}

function startOf(
  { broker }: Pick<HttpContext, "broker">,
  cursor: string | undefined,
  fromQuery: boolean,
): StreamPlan["start"] {
  if (cursor === undefined) return "live";
  if (fromQuery && cursor === "earliest") return "earliest";
  return broker.positionOf(cursor);
}

/**
 * Returns a copy of an event stream's options in which the stream starts after message position `start`. Use
 * it when the server has worked out the start, as for `?last=10`.
 *
 * If the client asked for retained messages, only those up to `start` are sent up front. Newer ones arrive in
 * the stream itself, and would otherwise be sent twice.
 */
export function startingAfter(plan: StreamPlan, start: number): StreamPlan {
  return { ...plan, start, isStartFound: true, retained: plan.retained === "none" ? "none" : "older" };
}
