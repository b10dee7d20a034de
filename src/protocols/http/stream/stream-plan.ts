/**
 * Reads the request for a stream: its filters, presence, cursor and format. The cursor, from the strongest: the
 * `Last-Event-ID` header (a browser reconnects with it while its URL still holds the first one), `?lastEventId=`
 * (polyfills), `?from=` with an id, `?last=` and `?since=`, `?from=earliest`.
 */
import type { IncomingMessage } from "node:http";
import { invalid, JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { isStoredName, isTopicFilter, isWildcard } from "../../../base/topic-names/topic-name.js";
import type { Warn } from "../../../config/units.js";
import type { PresenceRequest } from "../../../services/presences.js";
import { FilterSet } from "../../../topics/filter-set.js";
import type { Past } from "../../past-rules.js";
import { presenceOf } from "../../presence-rules.js";
import { isLost } from "../consistency.js";
import type { HttpContext } from "../context.js";
import { preferredType } from "../request/accept.js";
import { pastOf } from "../request/past.js";
import { Query } from "../request/query.js";
import { topicFilterOf } from "../request/topic-path.js";
import { type Cursor, readCursor } from "./cursor.js";
import {
  EVENT_STREAM_TYPE,
  NDJSON_TYPE,
  readerOf,
  type StreamFormat,
  type StreamFormats,
  type StreamStyle,
} from "./stream-formats.js";

/** The part of a request that needs rights: what the stream reads, and the presence that it holds. */
export interface StreamSubject {
  /** Empty for a stream that only holds a presence. */
  readonly filters: FilterSet;
  readonly presence: PresenceRequest | null;
  /** Whether events carry bare payloads unless `?format=` says otherwise. */
  readonly isBare: boolean;
}

/** A validated request for a stream. */
export interface StreamPlan {
  readonly filters: FilterSet;
  readonly presence: PresenceRequest | null;
  readonly format: StreamFormat;
  /** Where it begins: after a position, live, or with the earliest message that is kept. */
  readonly start: number | "live" | "earliest";
  /** `last` and `since`, unless an id is stronger. The start that they lead to replaces `start`. */
  readonly past: Past | null;
  /** What the reader's id tells about the end; `null` without `until=end`. */
  readonly end: Cursor["end"] | null;
  /** Whether the node has chosen a `start` that may lie before its newest message. */
  readonly isStartFound: boolean;
  /** The reader's id, if a restore or a recovery lost that part of the stream. */
  readonly lostId?: string | undefined;
  /**
   * The retained messages to send first: "none" after a normal reconnect; "older" (than the start) if the connection
   * broke while they were being sent, since newer ones come in the stream.
   */
  readonly retained: "none" | "older" | "all";
}

const NO_SHARES =
  "streams cannot join a shared subscription: use the filter without $share/NAME/, or subscribe over MQTT";

export function filtersOf(names: readonly string[]): FilterSet {
  if (names.length > limits.streamFiltersMax) {
    throw new JangadaError(
      "too_many_subscriptions",
      `a stream has at most ${limits.streamFiltersMax} filters`,
    );
  }
  for (const name of names) {
    if (name.startsWith("$share/")) throw new JangadaError("invalid_topic", NO_SHARES);
    if (!isTopicFilter(name)) throw new JangadaError("invalid_filter");
    if (!isWildcard(name) && !isStoredName(name)) throw new JangadaError("invalid_topic");
  }
  return new FilterSet(names.map((filter) => ({ filter, qos: 0 })));
}

/** The value of a parameter that is one of a few words. */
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

function styleOf(request: IncomingMessage, query: Query, isBare: boolean): StreamStyle {
  const asked = wordOf(query, "format", ["json", "raw"]);
  const naming = wordOf(query, "event", ["name", "topic"]) ?? "none";
  const untilEnd = wordOf(query, "until", ["end"]) !== undefined;
  const type = preferredType(request.headers.accept, [EVENT_STREAM_TYPE, NDJSON_TYPE]);
  if (type === null)
    throw new JangadaError("not_acceptable", "Accept has neither text/event-stream nor application/x-ndjson");
  if (type !== NDJSON_TYPE) return { body: asked ?? (isBare ? "raw" : "json"), naming, untilEnd };
  if (asked !== "raw") return { body: "lines", naming, untilEnd };
  throw invalid("?format=raw needs Accept: text/event-stream; a line of NDJSON is a record");
}

/** The id that the header brings; the empty one means none (WHATWG HTML, 9.2.4). */
function headerCursor(request: IncomingMessage): string | undefined {
  const header = request.headers["last-event-id"];
  const id = Array.isArray(header) ? header[0] : header;
  return id === "" ? undefined : id;
}

function queryCursor(query: Query): string | undefined {
  const id = query.one("lastEventId") ?? query.one("last_event_id");
  return id === "" ? undefined : id;
}

/** `info` and `grace` are ignored without `presence`: older nodes did not know them, so programs may send them for other ends. */
function presenceIn(query: Query): PresenceRequest | null {
  const presence = query.one("presence");
  if (presence === undefined) return null;
  return presenceOf({ presence, info: query.one("info"), grace: query.one("grace") }, (name) => `?${name}=`);
}

/** The subject that a URL names, in its path (`single`) or its query. Throws `JangadaError` for an invalid one. */
export function subjectOf(url: string, single: boolean): StreamSubject {
  const query = new Query(url);
  const names = single ? [topicFilterOf(url)] : query.all("topic");
  const presence = presenceIn(query);
  if (names.length === 0 && presence === null) throw invalid("?topic= is missing");
  const filters = filtersOf(names);
  return { filters, presence, isBare: single && filters.exactTopic !== null };
}

/** Throws `JangadaError` for an invalid request. */
export function streamPlanOf(
  context: Pick<HttpContext, "broker">,
  formats: StreamFormats,
  request: IncomingMessage,
  { filters, presence, isBare }: StreamSubject,
  warn: Warn,
): StreamPlan {
  const query = new Query(request.url ?? "");
  const resumed = headerCursor(request);
  const retained = query.flag("retained", "retain");
  const given = resumed ?? queryCursor(query) ?? query.one("from");
  const cursor = given === undefined ? undefined : readCursor(given);
  const style = styleOf(request, query, isBare);
  const past = pastOf(query, warn);
  const start = startOf(context, cursor?.id, resumed === undefined);
  return {
    filters,
    presence,
    format: formats.of(style, readerOf(request.headers)),
    start,
    past: typeof start === "number" ? null : past,
    end: style.untilEnd ? (cursor?.end ?? "to come") : null,
    isStartFound: false,
    lostId: cursor && typeof start === "number" && isLost(cursor.id, start) ? cursor.id : undefined,
    retained: retained ? retainedFor(cursor, resumed !== undefined) : "none",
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

/** The same plan with a start that was found for it. A retained message above that start comes once, in its place. */
export function startingAfter(plan: StreamPlan, start: number): StreamPlan {
  return { ...plan, start, isStartFound: true, retained: plan.retained === "none" ? "none" : "older" };
}
