/** Authorizes a request for an event stream, finds where the stream starts, and opens it. */
import type { IncomingHttpHeaders, ServerResponse } from "node:http";
import type { Warn } from "../../../../common/units.ts";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { isDeadTopic, isWildcard } from "../../../base/topic-names/topic-name.ts";
import type { PresenceRequest } from "../../../services/presences.ts";
import { hasRates, type UserAccount } from "../../../services/security/usage.ts";
import { isVisible } from "../../../services/watches/watch-scope.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { findReplayStart } from "../../replay-rules.ts";
import { assertMet } from "../access/requirement.ts";
import {
  checkStreamQuota,
  readableFilters,
  reserveStreamQuota,
  type StreamQuota,
  withStreamQuota,
} from "../access/stream-permissions.ts";
import { hiddenBeforeMsOf } from "../access/ticket-scope.ts";
import { codingFor } from "../compression.ts";
import { caughtUp, POSITION_HEADER, positionHeader } from "../consistency.ts";
import type { HttpContext } from "../context.ts";
import { marksOf } from "../message/marks.ts";
import { type CorsHeaders, exposing } from "../request/origins.ts";
import { isTicketAddress } from "../request/ticket-address.ts";
import { jsonBytesOf } from "../response-text.ts";
import { withEndToCome } from "../stream/cursor.ts";
import { findFilterStarts, type StreamFilter } from "../stream/filter-starts.ts";
import { isHidden, pastHidden } from "../stream/hidden-history.ts";
import type { StreamHeaders, StreamOutput } from "../stream/stream-output.ts";
import {
  type StreamPlan,
  type StreamSubject,
  startingAfter,
  streamPlanOf,
  subjectOf,
} from "../stream/stream-plan.ts";
import { StreamPresence } from "../stream/stream-presence.ts";
import { streamHeaders } from "../stream/streams.ts";
import { awaitReach, watchScopeOf } from "../stream/watch-plan.ts";
import type { RouteContext } from "./route.ts";
import { topicNamed } from "./topics.ts";

/** A request for one stream. Several may share an HTTP request and its response. */
export interface StreamCall {
  readonly response: ServerResponse;
  readonly url: string;
  /** The headers that choose the stream's format and start. */
  readonly headers: IncomingHttpHeaders;
  /** Whether the URL has the only filter in its path. */
  readonly isSingle: boolean;
  /** The filters from the request's body. */
  readonly entries?: readonly StreamFilter[] | undefined;
  readonly warn: Warn;
  readonly connections: StreamOutput["connections"];
  /** Returns where the stream is written, or `null` if the client has disconnected. */
  readonly output: () => StreamOutput | null;
}

/** The response to a request that opens no stream, although nothing is wrong with it. */
export interface EmptyResponse {
  readonly status: 200 | 204;
  readonly headers: StreamHeaders;
}

/**
 * Throws `topic_not_found` if an event stream names a topic that does not exist, unless topics are created
 * automatically. Publishing would not create the topic, so the client could wait for messages forever.
 */
async function assertTopicsExist(context: HttpContext, { asked }: FilterSet): Promise<void> {
  if (context.autoCreate) return;
  for (const { filter, within } of asked) {
    // A client that waits for access to a topic must not learn whether it exists.
    if (within !== undefined) continue;
    // A consumer's dead-letter topic need not exist yet. It is created when the first failed message is moved
    // there, even if automatic topic creation is off.
    if (!isWildcard(filter) && !isDeadTopic(filter))
      await caughtUp(context, () => topicNamed(context.broker, filter));
  }
}

/**
 * Throws `not_ready` if this node cannot read messages for an event stream. It does not throw merely because
 * there is no leader, since the stream can stay open through that temporary outage.
 */
export function assertReadable({ broker }: HttpContext): void {
  const readiness = broker.readiness();
  if (!readiness.ready && !readiness.canRead) throw new JangadaError("not_ready", readiness.reason);
}

const NO_FOREIGN_PRESENCE =
  "pages of this origin may not hold a presence here: give the page a ticket, or name its origin in --cors-origins";
export const APPLIED_HEADER = "Jangada-Applied";
const APPLIED = /(?<=[?&])(?:last|since|presence|until|latest|publisher|watch)(?==)/g;

/**
 * Adds the `Jangada-Applied` response header, which lists those of the query parameters `last`, `since`,
 * `presence`, `until`, `latest`, `publisher` and `watch` that the request used.
 */
function withApplied(url: string | undefined, headers: CorsHeaders): CorsHeaders {
  const names = url?.match(APPLIED);
  if (!names) return headers;
  return { ...exposing(headers, APPLIED_HEADER), [APPLIED_HEADER]: names.join(", ") };
}

/**
 * Authorizes a request for an event stream, and returns its topic filters, restricted to the topics that the
 * client may read. Throws if a filter covers no such topic. Also throws if the client asks to announce its
 * online status on a topic (`presence`) to which it may not publish.
 */
export function permitted(
  { gate }: HttpContext,
  identity: Identity,
  { filters, format, presence, waitsForAccess }: StreamPlan,
): FilterSet {
  const readable = readableFilters(gate, identity, filters, {
    withPublisher: format.withPublisher,
    waitsForAccess,
  });
  if (presence !== null) assertMet(gate, identity, "write", presence.topic);
  return readable;
}

/**
 * Returns whether a client that reconnects to an `?until=end` stream has already received the message flagged
 * as final. A suffix on the client's last event id may give the answer. Otherwise the message with that id is
 * read, and its flag is checked.
 */
async function hasEnded(context: HttpContext, plan: StreamPlan, readable: FilterSet): Promise<boolean> {
  const { broker } = context;
  const { end, start, lostId } = plan;
  if (end !== "unknown" || typeof start !== "number" || lostId !== undefined) return end === "reached";
  const message =
    (await broker.messages.matchAt(readable, start)) ??
    // Retention may have deleted the client's last received message from the topic's history. It can still
    // exist as the topic's MQTT retained message, which retention does not delete, so look there too.
    (broker.messages.trimmedThrough(readable, start - 1) === 0
      ? undefined
      : broker.messages.retained(readable).find(({ position }) => position === start));
  return (
    message !== undefined && !isHidden(context, plan, message.timestampMs) && marksOf(message.properties).end
  );
}

/**
 * Returns the value of an event stream's `Jangada-Position` header: the event id from which the client resumes
 * if it is disconnected before its first event.
 *
 * If the server computed the stream's start, as for `?last=10`, that start is sent. Otherwise the newest
 * message's id is sent.
 */
function resumePosition({ broker }: HttpContext, { start, isStartFound, end }: StreamPlan): string {
  const id = broker.eventId(isStartFound && typeof start === "number" ? start : broker.head);
  return end === null ? id : withEndToCome(id);
}

/** Converts the times and counts in a request to the positions at which the stream and its filters start. */
async function withStarts(
  context: RouteContext,
  { response, warn, entries = [] }: StreamCall,
  plan: StreamPlan,
  readable: FilterSet,
): Promise<StreamPlan> {
  const { history, start } = plan;
  const found = history && (await findReplayStart(context, response, readable, history));
  if (entries.every(({ from, since, retained }) => (from ?? since ?? retained) === undefined))
    return found === null ? plan : startingAfter(plan, found);
  const starts = await findFilterStarts(context, {
    entries,
    cursor: typeof start === "number" ? start : undefined,
    otherwise: found ?? (start === "earliest" ? 0 : context.broker.head),
    response,
    warn,
  });
  return { ...startingAfter(plan, starts.first), starts, lostId: plan.lostId ?? starts.lostId };
}

/** Parses a request. A watch that cannot resume starts with all values, which is always right. */
export async function planOf(
  context: RouteContext,
  call: Pick<StreamCall, "headers" | "response" | "warn">,
  subject: StreamSubject,
): Promise<StreamPlan> {
  const request = { headers: call.headers, hiddenBeforeMs: hiddenBeforeMsOf(call.response.req) };
  const parse = (asked: StreamSubject): StreamPlan =>
    streamPlanOf(context, context.streamFormats, request, asked, call.warn);
  const id = subject.query.flag("watch") ? subject.query.one("reach") : undefined;
  const reach = id === undefined ? undefined : await awaitReach(context, id);
  const plan = await caughtUp(context, () => parse(subject)).catch((error: unknown) => {
    if (!(error instanceof JangadaError && error.code === "invalid_cursor" && subject.query.flag("watch")))
      throw error;
    return parse({ ...subject, resume: undefined });
  });
  return reach === undefined || plan.watch === null ? plan : { ...plan, watch: { ...plan.watch, reach } };
}

/** The size of a watch's first values above which a list is worth two further requests. */
const LISTED_BYTES_MIN = 32 * 1024;

function isLarge(context: HttpContext, plan: StreamPlan, readable: FilterSet): boolean {
  const scope = watchScopeOf(context, plan, readable);
  let bytes = 0;
  return context.broker.messages.retained(readable).some((message) => {
    if (isVisible(scope, message)) bytes += jsonBytesOf(1, message.payload.length);
    return bytes > LISTED_BYTES_MIN;
  });
}

/**
 * Opens a stream. A HEAD request, a finished `?until=end` stream and a watch that should list its values first get
 * none, so for them it returns the response that the caller must send. Nothing has been sent if it throws.
 */
export async function openStream(
  context: RouteContext,
  call: StreamCall,
): Promise<EmptyResponse | undefined> {
  const { gate, guard } = context;
  const { entries, response } = call;
  const request = response.req;
  const subject = subjectOf(
    call.url,
    call.isSingle,
    entries?.map(({ topic }) => topic),
  );
  // `?presence=` publishes a message that says the client is online, and any web page can make a browser send
  // this GET. So reject it from untrusted origins, unless the URL has a signed ticket.
  if (subject.presence !== null && !isTicketAddress(request) && context.cors.isForeignPage(request.headers))
    throw new JangadaError("forbidden", NO_FOREIGN_PRESENCE);
  const plan = await planOf(context, call, subject);
  const prefersList =
    plan.watch?.after === null && subject.query.flag("preferList") && codingFor(request) !== null;
  const needsLookup =
    prefersList ||
    plan.end !== null ||
    plan.history !== null ||
    plan.hiddenBeforeMs !== 0 ||
    entries !== undefined ||
    !context.autoCreate;
  if (request.method === "GET" && plan.presence === null && !needsLookup) {
    // Nothing has to be awaited before the stream opens, so the client is authorized only once.
    await guard.admit(request, (identity) => {
      permitted(context, identity, plan);
      assertMemory(context, identity);
      return withStreamQuota(gate, identity, quotaOf(call, plan), () => start(context, call, identity, plan));
    });
    return undefined;
  }
  // Authorize first, so that an unauthorized client cannot learn whether a topic exists.
  const { readable, identity } = await guard.admit(request, (identity) => ({
    identity,
    readable: permitted(context, identity, plan),
  }));
  // Respond to a finished stream with 204, the only status after which a browser neither reconnects nor logs
  // an error (WHATWG HTML, 9.2.3). Set `no-store`, because a 204 is cacheable.
  const isEnded = plan.end !== null && (await hasEnded(context, plan, readable));
  if (isEnded || (prefersList && isLarge(context, plan, readable)))
    return { status: 204, headers: { "Cache-Control": "no-store" } };
  if (request.method === "HEAD")
    return { status: 200, headers: { ...positionHeader(context), ...streamHeaders(plan.format, identity) } };
  // For a watch, a topic that does not exist is one without a value.
  if (plan.watch === null) await assertTopicsExist(context, readable);
  else if (entries?.some(({ from, since }) => (from ?? since) !== undefined))
    throw new JangadaError("invalid_request", "the filters of a watch cannot have their own start");
  assertMemory(context, identity);
  const asked = plan.watch === null ? await withStarts(context, call, plan, readable) : plan;
  await begin(context, call, await pastHidden(context, asked, readable));
  return undefined;
}

function quotaOf({ connections }: StreamCall, { filters }: StreamPlan): StreamQuota {
  return { connections, subscriptions: filters.size };
}

function assertMemory({ broker }: HttpContext, { user }: Identity): void {
  const lack = broker.memory.lackFor(user);
  if (lack !== null) throw new JangadaError("memory_full", lack);
}

/** Sends the response headers and starts the stream. Returns false if the client has disconnected. */
function start(
  context: RouteContext,
  call: StreamCall,
  identity: Identity,
  plan: StreamPlan,
  presence: StreamPresence | null = null,
): boolean {
  const { response, url } = call;
  const output = call.output();
  if (output === null) return false;
  // The streams of a shared response need only the headers that differ between them.
  const isAlone = call.connections === 1;
  const headers = isAlone ? streamHeaders(plan.format, identity) : {};
  headers[POSITION_HEADER] = resumePosition(context, plan);
  Object.assign(headers, withApplied(url, isAlone ? context.cors.headersOf(response.req) : {}));
  context.streams.open(response, output, plan, identity, headers, presence);
  return true;
}

/**
 * Counts the message that announces a stream's client as online (`?presence=`) against the user's publish
 * rate limit. Nothing is counted if the client is already shown as online, as with a second tab or a
 * reconnect, unless it replaces its `info`. Above the rate it goes to the overdraft, because a limit on publishes must not refuse a
 * subscription. Throws `rate_limited` only if a flood of presences has used that up.
 */
function chargeArrival(
  { broker }: HttpContext,
  account: UserAccount,
  { topic, info, replacesInfo }: PresenceRequest,
): void {
  if (!hasRates(account.limits) || (!replacesInfo && broker.messages.retained(topic).length > 0)) return;
  const bytes = Buffer.byteLength(info ?? "");
  if (account.waitMs === 0) account.publish(1, bytes);
  else if (account.overdraw(topic, [bytes]) === 0) {
    const detail = "presences of this user keep arriving faster than its rate of publishes allows";
    throw new JangadaError("rate_limited", detail, { retryAfterSeconds: Math.ceil(account.waitMs / 1_000) });
  }
}

/**
 * Opens an event stream. With `?presence=`, it first announces on that topic that the client is online.
 * Nothing is sent until the stream is open, so a failure can still produce an error response.
 */
async function begin(context: RouteContext, call: StreamCall, asked: StreamPlan): Promise<void> {
  const { broker, gate, guard, presences } = context;
  const request = call.response.req;
  const quota = quotaOf(call, asked);
  let releaseQuota: (() => void) | null = null;
  const giveBack = (): void => {
    releaseQuota?.();
    releaseQuota = null;
  };
  const openAs = (identity: Identity, plan: StreamPlan, presence: StreamPresence | null): boolean => {
    giveBack();
    presence?.assertHeld();
    return start(context, call, identity, plan, presence);
  };
  const admitWithinQuota = <Result>(
    work: (identity: Identity) => Result,
  ): Promise<Result | Promise<Result>> =>
    guard.admit(request, (identity) => withStreamQuota(gate, identity, quota, () => work(identity)));
  const wanted = asked.presence;
  if (wanted === null) return void (await admitWithinQuota((identity) => openAs(identity, asked, null)));
  // Fix the event stream's start position before announcing that its client is online. Other clients may
  // react to the announcement by publishing, even before the stream is open. Starting from here ensures that
  // those messages are delivered.
  const plan = asked.start === "live" ? startingAfter(asked, broker.head) : asked;
  const presence = await admitWithinQuota((identity) => {
    // Reserve the user's connection and subscription quota before announcing that the client is online. A
    // client that is rejected for exceeding the quota thus never appears online.
    permitted(context, identity, plan);
    const account = checkStreamQuota(gate, identity, quota);
    chargeArrival(context, account, wanted);
    releaseQuota = reserveStreamQuota(account, quota);
    return new StreamPresence(presences, wanted, identity);
  });
  let isOpen = false;
  try {
    await presence.accepted();
    isOpen = await guard.admit(request, (identity) => openAs(identity, plan, presence));
  } finally {
    giveBack();
    if (!isOpen) presence.release();
  }
}
