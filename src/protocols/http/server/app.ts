/**
 * Configures Fastify and registers all routes. Errors are sent as `application/problem+json`, and a known
 * path with the wrong method gets 405.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import Fastify, {
  type FastifyError,
  type FastifyInstance,
  type FastifyReply,
  type FastifyRequest,
} from "fastify";
import { asError } from "../../../../common/errors.ts";
import { ERROR_CODES, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { givenBounds } from "../../../base/runtime/given-memory.ts";
import { workOf } from "../../../replica/scheduling/work.ts";
import { SeriesCache } from "../../../store/series/cache.ts";
import { alarmRoutes } from "../alarms/alarms.ts";
import { Compression } from "../compression.ts";
import { FORWARDED_REQUESTS, type HttpContext, identityOf, isReading, originProblem } from "../context.ts";
import { HistoryReads } from "../history/history-reads.ts";
import { TimeIndex } from "../history/time-index.ts";
import { importRoutes } from "../imports/imports.ts";
import { refuseUnread } from "../linger.ts";
import { PatchTurns } from "../patch-turns.ts";
import { type HttpProblem, problemOf, problemOfError } from "../problem.ts";
import { PUBLISH, PUBLISHING } from "../publish/operations.ts";
import { PublishRoute } from "../publish/publish.ts";
import { streamKeyRoute } from "../publish/stream-key.ts";
import { sendContinue } from "../request/body.ts";
import { ACCEPTED_CODINGS } from "../request/body-coding.ts";
import { isLarge } from "../request/json-body.ts";
import type { RequestHead, WholeResponse } from "../request/request-head.ts";
import { assertNoStrayTicket } from "../request/ticket-address.ts";
import { pathOf, topicSpellings, withIdInPath, withTopicInPath } from "../request/topic-path.ts";
import { UNKNOWN_PARAMETERS_HEADER, unknownHeader } from "../request/unknown-parameters.ts";
import { RequestQueue } from "../request-queue.ts";
import { ResponseText } from "../response-text.ts";
import { accessRoutes } from "../routes/access.ts";
import {
  backupEstimateRoute,
  backupFailureRoute,
  backupRoute,
  confirmBackupRoute,
} from "../routes/backup.ts";
import { clientSearchRoutes } from "../routes/client-search.ts";
import { clientRoutes } from "../routes/clients.ts";
import { clusterRoutes } from "../routes/cluster.ts";
import { consumerRoutes } from "../routes/consumers.ts";
import { damageRoutes } from "../routes/damage.ts";
import { delayedRoutes } from "../routes/delayed.ts";
import { deleteTopicsRoute } from "../routes/delete-topics.ts";
import { denyRuleRoutes } from "../routes/deny-rules.ts";
import { filterRoutes } from "../routes/filters.ts";
import { groupJobRoutes } from "../routes/group-jobs.ts";
import { groupRoutes } from "../routes/groups.ts";
import { guardRoutes } from "../routes/guarded-routes.ts";
import { historyRoutes } from "../routes/history.ts";
import { jobRoutes } from "../routes/jobs.ts";
import { loginRoutes } from "../routes/login.ts";
import { openApiText } from "../routes/openapi.ts";
import { operatorRoutes } from "../routes/ops.ts";
import { addPageRoutes } from "../routes/pages.ts";
import { presenceRoutes } from "../routes/presence.ts";
import { pullRoutes } from "../routes/pull.ts";
import { Ranking } from "../routes/ranking.ts";
import { countRemovalsRoute } from "../routes/removals.ts";
import { retentionRoutes } from "../routes/retention.ts";
import { revocationRoutes } from "../routes/revocations.ts";
import { type Operation, type Route, type RouteContext, UNLIMITED } from "../routes/route.ts";
import { schemaRoutes } from "../routes/schemas.ts";
import { seriesRoutes } from "../routes/series.ts";
import { sessionRoutes } from "../routes/sessions.ts";
import { shareRoutes } from "../routes/shares.ts";
import { streamRoutes } from "../routes/subscribe.ts";
import { ticketRoute } from "../routes/tickets.ts";
import { topicRoutes } from "../routes/topics.ts";
import { traceRoutes } from "../routes/trace.ts";
import { treeRoutes } from "../routes/tree.ts";
import { assertNoUndeclaredInput, ignoresIdempotencyKey } from "../routes/undeclared-input.ts";
import { userRoutes } from "../routes/users.ts";
import { createStreamFormats } from "../stream/stream-formats.ts";
import { pinRoutes } from "../transactions/pins.ts";
import { retainedRoutes } from "../transactions/retained.ts";
import { transactionRoute } from "../transactions/transactions.ts";
import { LastValues } from "../tree/last-values.ts";
import { Selections } from "../tree/selections.ts";
import { forwardToMember, isForwarded } from "./forwarding.ts";
import { webSocketRoute } from "./websocket.ts";

declare module "fastify" {
  interface FastifyContextConfig {
    /**
     * The route's API declaration. Static pages have none, because their query parameters are read by their
     * own scripts.
     */
    readonly operation?: Operation;
  }
}

const atEdgesToo = (route: Route): Route => ({ ...route, isServedByEdges: true });

/** All routes except the publish routes and static pages, in the order in which /openapi.json lists them. */
const ROUTES: readonly Route[] = [
  ...streamRoutes.map(atEdgesToo),
  atEdgesToo(streamKeyRoute),
  ...topicRoutes,
  ...treeRoutes,
  deleteTopicsRoute,
  countRemovalsRoute,
  ...retentionRoutes,
  ...schemaRoutes,
  ...alarmRoutes,
  ...historyRoutes.map(atEdgesToo),
  ...retainedRoutes.map(atEdgesToo),
  atEdgesToo(transactionRoute),
  ...seriesRoutes.map(atEdgesToo),
  ...importRoutes,
  ...filterRoutes.map(atEdgesToo),
  ...delayedRoutes,
  ...consumerRoutes,
  ...jobRoutes,
  ...presenceRoutes,
  ...pullRoutes.map(atEdgesToo),
  ...operatorRoutes,
  ...sessionRoutes,
  ...shareRoutes,
  ...groupRoutes,
  ...groupJobRoutes,
  ...clientRoutes,
  ...clientSearchRoutes,
  ...traceRoutes,
  ...clusterRoutes,
  backupRoute,
  backupEstimateRoute,
  confirmBackupRoute,
  backupFailureRoute,
  ...damageRoutes,
  ...pinRoutes,
  ...loginRoutes.map(atEdgesToo),
  atEdgesToo(ticketRoute),
  ...userRoutes,
  ...accessRoutes,
  ...denyRuleRoutes,
  ...revocationRoutes,
  atEdgesToo(webSocketRoute),
];

/**
 * Records the HTTP methods of each path, in order to choose between a 404 and a 405 with an `Allow` header.
 */
export class RouteTable {
  readonly #routes = new Map<string, { readonly pattern: RegExp; readonly methods: Set<string> }>();

  /** Registers a route. `url` uses Fastify's syntax, in which `:name` matches one path segment. */
  add(method: string | readonly string[], url: string): void {
    let route = this.#routes.get(url);
    if (route === undefined) {
      const segments = url
        .split("/")
        .map((part) => (part.startsWith(":") ? "[^/]*" : part.replaceAll(".", "\\.")));
      route = { pattern: new RegExp(`^${segments.join("/")}$`), methods: new Set(["OPTIONS"]) };
      this.#routes.set(url, route);
    }
    for (const one of typeof method === "string" ? [method] : method) route.methods.add(one);
  }

  /**
   * Removes stray slashes from both ends of a URL's path, as in `//metrics/`. Clients produce them by
   * concatenating URLs. A trailing slash under `/topics/` is kept, because it may be part of the topic name.
   */
  withoutSlashes(url: string): string {
    const tidy = url.startsWith("//") ? url.replace(/^\/+/, "/") : url;
    const path = pathOf(tidy);
    const shorter = path.slice(0, -1);
    const isWhole = !path.endsWith("/") || path.startsWith("/topics/") || this.methodsOf(path) !== null;
    if (isWhole && shorter !== "/topics") return tidy;
    return this.methodsOf(shorter) === null ? tidy : tidy.replace(path, shorter);
  }

  /** Returns the `Allow` header value for the URL's path, or `null` if no route has that path. */
  methodsOf(url: string): string | null {
    const path = pathOf(url);
    const methods = new Set<string>();
    for (const route of this.#routes.values()) {
      if (route.pattern.test(path)) for (const method of route.methods) methods.add(method);
    }
    return methods.size === 0 ? null : [...methods].sort().join(", ");
  }
}

export interface App {
  route(request: IncomingMessage, response: ServerResponse): void;
  /**
   * Tries to handle a publish request that was parsed straight from the socket, bypassing Node's HTTP server
   * for speed. Returns false if that server must handle the request after all.
   */
  take(response: WholeResponse, body: Buffer): boolean;
}

/** Converts a thrown error, including Fastify's own errors, into an error response. */
function problemOfFastify(error: unknown): HttpProblem {
  if (error instanceof JangadaError) return problemOfError(error);
  const { code, statusCode = 500 } = error as Partial<FastifyError>;
  if (code === "FST_ERR_BAD_URL")
    return problemOf(
      "invalid_request",
      "the path has a malformed percent-escape; a % of its own is written %25",
    );
  if (statusCode === 415) return problemOf("unsupported_media_type", "this route takes application/json");
  if (statusCode < 500) return problemOf("invalid_request", asError(error).message);
  return problemOf("internal");
}

/** The headers that are copied to the error response if a route set them before throwing. */
const KEPT_HEADERS = ["Allow", "Upgrade", "Connection"];

function replyWith(
  context: HttpContext,
  error: unknown,
  request: FastifyRequest,
  reply: FastifyReply,
): FastifyReply {
  const problem = problemOfFastify(error);
  if (problem.code === "internal") context.logger.error({ err: error }, "a request failed");
  const headers: Record<string, string> = { ...problem.headers };
  for (const name of KEPT_HEADERS) if (reply.hasHeader(name)) headers[name] = String(reply.getHeader(name));
  refuseUnread(context, request.raw, reply.hijack().raw, { ...problem, headers });
  return reply;
}

function createApp(context: HttpContext): FastifyInstance {
  return Fastify({
    logger: false,
    routerOptions: {
      // Raise Fastify's limit on the length of a path parameter to that of all request headers. A 1 KiB topic
      // name can triple in length when percent-encoded.
      maxParamLength: limits.headerBytesMax,
      // Disable Fastify's query parser, because the routes use a stricter one.
      querystringParser: () => ({}),
    },
    // Replace Fastify's JSON Schema compilers with stubs, since the routes validate with zod. Fastify then
    // never loads its compiler packages, so the build can leave them out.
    schemaController: {
      compilersFactory: {
        buildValidator: (() => () => () => true) as never,
        buildSerializer: () => () => (body) => JSON.stringify(body),
      },
    },
    frameworkErrors: (error, request, reply) => {
      replyWith(context, error, request, reply);
    },
  });
}

/**
 * Counts a response body against the memory limit for responses that clients have not yet read. Returns the
 * error to send instead if it does not fit.
 */
function checkResponseBudget(
  context: HttpContext,
  reply: FastifyReply,
  payload: unknown,
): JangadaError | undefined {
  if (typeof payload !== "string" && !Buffer.isBuffer(payload)) return undefined;
  try {
    context.responseBudget.count(reply.raw, payload.length);
    return undefined;
  } catch (error) {
    if (error instanceof JangadaError) return error;
    throw error;
  }
}

function bodyBytesMax({ routeOptions }: FastifyRequest): number {
  return routeOptions.config.operation?.bodyBytesMax ?? limits.managementBodyBytesMax;
}

function readBody(
  { bodies, guard }: HttpContext,
  request: FastifyRequest,
  done: (error: Error | null, body?: Buffer) => void,
): void {
  const bytesMax = bodyBytesMax(request);
  const refused = (reason: unknown): void => {
    const isTooLarge = reason instanceof JangadaError && reason.code === "payload_too_large";
    const detail = `the body of this route is at most ${bytesMax} bytes`;
    done(isTooLarge ? new JangadaError("payload_too_large", detail) : asError(reason));
  };
  try {
    // A small body is copied, because it would keep a whole chunk in memory until the route handler runs.
    bodies.read(
      request.raw,
      guard.knownIdentity(request.raw)?.user ?? "",
      bytesMax,
      (body) => done(null, isLarge(body) ? body : Buffer.from(body)),
      refused,
    );
  } catch (error) {
    refused(error);
  }
}

/** A byte of JSON costs about as much as this many bytes of payload, because it is parsed and validated. */
const JSON_WORK = 4;

function addRequestHandling(app: FastifyInstance, context: HttpContext): RouteTable {
  const routes = new RouteTable();
  const compression = new Compression();
  app.removeAllContentTypeParsers();
  app.addContentTypeParser("*", (request, _payload, done) => readBody(context, request, done));
  app.addHook("onRoute", ({ method, url }) => {
    if (!url.endsWith("*")) routes.add(method, url);
  });
  app.addHook("onRequest", (request, reply, done) => {
    const { operation } = request.routeOptions.config;
    if (operation !== undefined) context.unknownParameters.report(request.raw, operation, reply.raw);
    done();
  });
  // Add the common headers to each response, and apply the memory limit for responses. This hook does not
  // slow down publishes or event streams, because they bypass Fastify's reply object.
  app.addHook("onSend", (request, reply, payload, done) => {
    // Add CORS headers unless they are already set, as on a preflight response.
    if (!reply.hasHeader("Access-Control-Allow-Origin")) reply.headers(context.cors.headersOf(request.raw));
    reply.header("X-Content-Type-Options", "nosniff");
    // Convert a large string to a buffer, so that it does not occupy the heap while the client reads it.
    const sent = typeof payload === "string" ? new ResponseText().add(payload).whole() : payload;
    context.bodies.release(request.raw);
    const refused = checkResponseBudget(context, reply, sent);
    const isList = request.routeOptions.config.operation?.isCompressed && reply.statusCode === 200;
    if (refused !== undefined) done(refused);
    else if (isList && (typeof sent === "string" || Buffer.isBuffer(sent))) {
      const user = context.guard.knownIdentity(request.raw)?.user ?? "";
      compression.encoded(reply, user, sent).then((body) => done(null, body), done);
    } else done(null, sent);
  });
  app.addHook("preValidation", async ({ body, raw, routeOptions }) => {
    if (routeOptions.config.operation?.takesTurns && Buffer.isBuffer(body) && context.writeTurns.isBusy)
      await context.writeTurns.turn(
        raw,
        (await identityOf(context, raw)).user,
        workOf(JSON_WORK * body.length),
      );
  });
  app.addHook("preParsing", (request, reply, _payload, done) => {
    if (!isReading(request.method)) reply.raw.once("close", () => context.bodies.release(request.raw));
    sendContinue(request.raw, reply.raw, bodyBytesMax(request));
    done();
  });
  // If no route matches the request, report that, even if reading its body failed too.
  app.setErrorHandler((error, request, reply) =>
    request.is404
      ? respondUnrouted(context, routes, request, reply)
      : replyWith(context, error, request, reply),
  );
  app.setNotFoundHandler((request, reply) => respondUnrouted(context, routes, request, reply));
  return routes;
}

function notFound(url: string): JangadaError {
  const spellings = topicSpellings(url);
  if (spellings === null) return new JangadaError("not_found");
  const { inPath, inQuery } = spellings;
  const detail =
    `${ERROR_CODES.not_found}. Unless the path ends with /messages, /stream or /retained, ` +
    `write a topic's slashes as %2F: ${inPath}; or put the topic in the query: ${inQuery}`;
  return new JangadaError("not_found", detail);
}

function respondUnrouted(
  context: HttpContext,
  routes: RouteTable,
  request: FastifyRequest,
  reply: FastifyReply,
): FastifyReply {
  const { url = "" } = request.raw;
  const methods = routes.methodsOf(url);
  if (methods === null) return replyWith(context, notFound(url), request, reply);
  reply.header("Allow", methods);
  // Advertise the supported encodings, so that a client can check before compressing a body (RFC 7694, 3).
  if (/POST|PUT|PATCH/.test(methods)) reply.header("Accept-Encoding", ACCEPTED_CODINGS);
  if (request.method !== "OPTIONS")
    return replyWith(
      context,
      new JangadaError("method_not_allowed", `this path takes ${methods}`),
      request,
      reply,
    );
  return reply.headers(context.cors.preflightHeaders(request.raw, methods)).code(204).send();
}

function addPublishRoutes(app: FastifyInstance, publish: PublishRoute): void {
  for (const operation of PUBLISHING) {
    const takeOver = (request: FastifyRequest, reply: FastifyReply): void => {
      reply.hijack();
      publish.handle(request.raw, reply.raw, operation);
    };
    const config = { operation, requires: operation.requires, guardsItself: true };
    // Handle a publish in the `onRequest` hook, so that Fastify never reads its body. `takeOver` is also
    // passed as the route handler only because Fastify requires one.
    app.post(operation.path, { config, onRequest: takeOver }, takeOver);
  }
}

/** The long-lived responses (event streams and consumer pulls), which the HTTP server ends when it stops. */
type OpenResponses = Pick<RouteContext, "streams" | "pulls">;

function addRoutes(app: FastifyInstance, http: HttpContext, open: OpenResponses): void {
  const { broker, clock } = http;
  let openApi: string | undefined;
  const shared: Omit<RouteContext, "turns"> = {
    ...http,
    ...open,
    streamFormats: createStreamFormats(broker),
    tree: { selections: new Selections(broker.topics, clock), values: new LastValues(broker) },
    rankings: { topics: new Ranking(clock), sessions: new Ranking(clock), clients: new Ranking(clock) },
    backups: { running: 0 },
    patchTurns: new PatchTurns(clock),
    timeIndex: new TimeIndex(broker),
    largeBodies: { ofAdmins: new RequestQueue(clock, 1), ofOthers: new RequestQueue(clock, 1) },
    // Set how many reads of stored messages may run at once while the publish rate is high. Normally it is
    // one, to leave CPU time for publishers. An edge node (`isWorker === false`) allows more. It stores no
    // messages, so its reads mostly wait for another node.
    historyReads: new HistoryReads(
      broker,
      clock,
      http.member?.isWorker === false ? limits.httpReadsAtOnce : 1,
    ),
    seriesCache: new SeriesCache(givenBounds().seriesCacheBytes),
    seriesTurns: new RequestQueue(clock, 3 * limits.httpReadsAtOnce, {
      pauseRatio: 0,
      ofOneUser: limits.httpReadsAtOnce,
    }),
    watchLists: new RequestQueue(clock, limits.httpReadsAtOnce),
    // Build the OpenAPI document on first use, so that it does not slow down startup.
    openApi: () => (openApi ??= openApiText([...PUBLISHING, ...ROUTES])),
  };
  for (const route of ROUTES) {
    const member = isForwarded(route, http.member) ? http.member : undefined;
    const { atOnce = UNLIMITED, assertPermissions } = route;
    const context: RouteContext = {
      ...shared,
      turns: atOnce === UNLIMITED ? null : new RequestQueue(clock, atOnce),
    };
    app.route({
      method: route.method,
      url: route.path,
      config: { operation: route, requires: route.requires, isPassedOn: member !== undefined },
      onRequest: assertPermissions === undefined ? [] : [async ({ raw }) => assertPermissions(raw, context)],
      handler(request, reply) {
        // Reject unsupported parameters, headers and bodies here, even if the request will be forwarded to a
        // cluster member. Only the declared ones should reach it, whichever release it runs.
        assertNoUndeclaredInput(request.raw, route, request.body);
        if (ignoresIdempotencyKey(request.raw, route))
          context.warnings.to(reply.raw)("this route ignores Idempotency-Key: a repeat is carried out again");
        return member
          ? forwardToMember(context, member, request, reply)
          : route.serve(request, reply, context);
      },
    });
  }
}

/**
 * Rewrites `request.url` into the canonical form that routes expect. Returns an error response if the URL is
 * invalid, or else `null`.
 */
function addressProblem(routes: RouteTable, request: RequestHead): HttpProblem | null {
  try {
    request.url = withIdInPath(withTopicInPath(routes.withoutSlashes(request.url ?? "")));
    assertNoStrayTicket(request);
    return null;
  } catch (error) {
    return problemOfError(error);
  }
}

/**
 * Tries to handle a publish request that was parsed straight from the socket, bypassing Node's HTTP server.
 * Returns false if the request must go through that server after all.
 *
 * Unknown query parameters are logged only if the request is handled here, so that they are not logged twice.
 */
function takePublish(
  { unknownParameters }: HttpContext,
  publish: PublishRoute,
  response: WholeResponse,
  body: Buffer,
): boolean {
  const unknown = unknownParameters.of(response.req, PUBLISH);
  if (unknown !== null) response.setHeader(UNKNOWN_PARAMETERS_HEADER, unknownHeader(unknown));
  const isTaken = publish.take(response, body);
  if (isTaken && unknown !== null) unknownParameters.log(response.req, PUBLISH, unknown);
  return isTaken;
}

export async function buildApp(context: HttpContext, open: OpenResponses): Promise<App> {
  const app = createApp(context);
  const routes = addRequestHandling(app, context);
  guardRoutes(app, context);
  const publish = new PublishRoute(context);
  addPublishRoutes(app, publish);
  addRoutes(app, context, open);
  for (const path of addPageRoutes(app)) routes.add(["GET", "HEAD"], path);
  await app.ready();
  const problemBeforeRoute = (request: RequestHead): HttpProblem | null =>
    originProblem(context, request) ?? (publish.isKnown(request) ? null : addressProblem(routes, request));
  return {
    route(request, response) {
      // An edge or a worker process has already checked how its client arrived, with its own settings.
      const problem = FORWARDED_REQUESTS.has(request)
        ? addressProblem(routes, request)
        : problemBeforeRoute(request);
      if (problem !== null) refuseUnread(context, request, response, problem);
      else if (publish.isPublish(request)) {
        context.unknownParameters.report(request, PUBLISH, response);
        publish.handle(request, response);
      } else app.routing(request, response);
    },
    take: (response, body) =>
      !context.isStopping() &&
      problemBeforeRoute(response.req) === null &&
      takePublish(context, publish, response, body),
  };
}
