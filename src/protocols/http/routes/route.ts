/**
 * Defines how routes are declared. One declaration validates and types the handler's input, types its
 * response, describes the route in /openapi.json, and lists the parameters that it accepts. To add a route,
 * add an entry to one of the route lists in this folder:
 *
 *     route({
 *       operationId: "countTopics",
 *       method: "GET",
 *       path: "/topic-count",
 *       tag: "topics",
 *       summary: "Counts topics",
 *       requires: "monitor",
 *       query: { prefix: z.string().default("") },
 *       response: {
 *         status: 200,
 *         description: "The number of topics.",
 *         body: z.object({ count: z.int() }).meta({ id: "TopicCount" }),
 *       },
 *       handle: ({ query }, { broker }) => ({
 *         count: broker.topics.page(query.prefix, null, Infinity).length,
 *       }),
 *     })
 *
 * Register a new list in server/app.ts. A request is checked in this order: `requires`, `assertPermissions`,
 * undeclared input, `before`, path, query, body.
 *
 * Routes other than GET reject the parameters, conditional headers and body that they do not declare (see
 * `assertNoUndeclaredInput`), because the client may have meant them to restrict the change. For the same
 * reason, their body schemas use `z.strictObject`.
 *
 * A route's memory use is bounded automatically: the body is measured before it is parsed, reads and large
 * bodies are queued, and a large response is built outside the JavaScript heap.
 */

import type { IncomingMessage } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import * as z from "zod";
import { asJob, beginPiece, notePiece } from "../../../../common/job-notes.ts";
import type { ErrorCode } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { SeriesCache } from "../../../store/series/cache.ts";
import { assertMet, type Requirement } from "../access/requirement.ts";
import { awaitConsistency } from "../consistency.ts";
import type { OpenPulls } from "../consumers/open-pulls.ts";
import { type HttpContext, identityOf } from "../context.ts";
import type { HistoryReads } from "../history/history-reads.ts";
import type { TimeIndex } from "../history/time-index.ts";
import type { PatchTurns } from "../patch-turns.ts";
import { type EntryLimit, isLarge, parseJsonBody } from "../request/json-body.ts";
import { type ParameterSchemas, queryOf, type ValuesOf } from "../request/query.ts";
import { paramsOf } from "../request/topic-path.ts";
import type { RequestQueue } from "../request-queue.ts";
import { ResponseText } from "../response-text.ts";
import type { StreamFormats } from "../stream/stream-formats.ts";
import type { EventStreams } from "../stream/streams.ts";
import type { LastValues } from "../tree/last-values.ts";
import type { Selections } from "../tree/selections.ts";
import type { Ranking } from "./ranking.ts";

/** The server's context, and the state that routes keep between requests. */
export interface RouteContext extends HttpContext {
  readonly streams: EventStreams;
  readonly pulls: OpenPulls;
  readonly streamFormats: StreamFormats;
  readonly rankings: Readonly<Record<"topics" | "sessions" | "clients", Ranking>>;
  readonly tree: { readonly selections: Selections; readonly values: LastValues };
  readonly patchTurns: PatchTurns;
  readonly backups: { running: number };
  /** The queue that limits this route's concurrent requests, or `null` if the route has no such limit. */
  readonly turns: RequestQueue | null;
  /**
   * The queues that make requests with a large body run one at a time, to limit memory use. Administrative
   * routes have one queue, and all other routes share the other.
   *
   * With a single queue, a slow import of access rules could hold up a consumer's batch of acknowledgements.
   * The acknowledgements would then come too late, and their messages would be redelivered.
   */
  readonly largeBodies: Readonly<Record<"ofAdmins" | "ofOthers", RequestQueue>>;
  readonly timeIndex: TimeIndex;
  readonly historyReads: HistoryReads;
  /**
   * The queue that limits concurrent time series requests, each of which holds its points in memory while it
   * reads.
   */
  readonly seriesTurns: RequestQueue;
  readonly seriesCache: SeriesCache;
  /** The queue that limits how many lists of a watch's values are built at once. */
  readonly watchLists: RequestQueue;
  /** Returns the text of /openapi.json. */
  readonly openApi: () => string;
}

/** The schema of a JSON body, or else a schema for each media type. */
export type Content = z.ZodType | Readonly<Record<string, z.ZodType>>;

export interface RouteResponse<Body extends Content | undefined = Content | undefined> {
  readonly status: number;
  readonly description: string;
  readonly body?: Body;
  readonly headers?: ParameterSchemas;
}

/**
 * The declaration of an HTTP route, without its handler.
 *
 * Give the schema of every JSON body a name with `.meta({ id })`. That name is used for it in /openapi.json
 * and in generated clients.
 */
export interface Operation {
  readonly operationId: string;
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** The URL path. `:name` is a placeholder for one segment, which `params` describes. */
  readonly path: string;
  readonly tag:
    | "topics"
    | "messages"
    | "streams"
    | "sessions"
    | "consumers"
    | "alarms"
    | "cluster"
    | "access"
    | "operations";
  readonly summary: string;
  readonly requires: Requirement;
  /**
   * Whether edge nodes and worker processes answer this route from their own copy of the replicated state,
   * instead of forwarding the request to a Raft cluster member.
   *
   * Regardless of this flag, an edge node answers requests about itself, such as `/metrics`.
   */
  readonly isServedByEdges?: boolean;
  /** Whether clients can write much through this route, so that it waits for its turn on a busy node. */
  readonly takesTurns?: boolean;
  /** Whether the route's lists of messages are compressed for clients that accept it. */
  readonly isCompressed?: boolean;
  readonly params?: ParameterSchemas;
  readonly query?: ParameterSchemas;
  /**
   * Whether this route tolerates unknown query parameters, which routes that change state normally reject.
   * Set it for routes that devices and applications call routinely, since those often add parameters of their
   * own.
   *
   * A parameter that seems meant to restrict the change, such as `?dryRun=`, is still rejected.
   */
  readonly isLenient?: boolean;
  /**
   * The schemas of the request headers that the route supports. The handler must read them itself. A
   * conditional header such as `If-Match` is accepted once it is listed here, so the handler must enforce it.
   */
  readonly headers?: ParameterSchemas;
  /** The schema of the request body. With `.optional()`, the body may be omitted. */
  readonly body?: Content;
  /** The maximum size of the request body. Defaults to `limits.managementBodyBytesMax`. */
  readonly bodyBytesMax?: number;
  readonly responses: readonly RouteResponse[];
  /** The error codes specific to this route. /openapi.json adds the authorization and validation errors. */
  readonly errors?: readonly ErrorCode[];
}

/**
 * An HTTP route's declaration together with its handler, `serve`.
 *
 * Most are created by `route()`, which validates requests against the declared schemas. Event stream routes
 * implement `serve` by hand, and their schemas only document the API.
 */
export interface Route extends Operation {
  readonly atOnce?: number;
  /** Checks a permission that `requires` cannot express. It runs before the request body is read. */
  assertPermissions?(request: IncomingMessage, context: RouteContext): Promise<void>;
  serve(request: FastifyRequest, reply: FastifyReply, context: RouteContext): Promise<unknown>;
}

/** A request with its validated input. */
export interface Call<
  Params extends ParameterSchemas = ParameterSchemas,
  Query extends ParameterSchemas = ParameterSchemas,
  Body = unknown,
> {
  readonly params: ValuesOf<Params>;
  readonly query: ValuesOf<Query>;
  readonly body: Body;
  readonly request: IncomingMessage;
  readonly reply: FastifyReply;
}

type DeepReadonly<Value> = Value extends object
  ? { readonly [Key in keyof Value]: DeepReadonly<Value[Key]> }
  : Value;

/**
 * The type of a value that matches a response schema. Responses are checked by the compiler, not at run time.
 */
export type Json<Schema extends z.ZodType> =
  Schema extends z.ZodType<infer Value> ? DeepReadonly<Value> : never;

/**
 * The return type of a handler. For a JSON schema, the handler returns the value. For a body declared by
 * media type, it returns the serialized body, or nothing if it wrote the response itself.
 */
// biome-ignore lint/suspicious/noConfusingVoidType: a handler without a return statement has this type.
type Result<Body> = Body extends z.ZodType ? Json<Body> : Body extends undefined ? void : Text | void;
type Text = string | Buffer;

interface Declaration<
  Params extends ParameterSchemas,
  Query extends ParameterSchemas,
  Body extends z.ZodType,
  Sent extends Content | undefined,
> extends Omit<Route, "responses" | "serve"> {
  /**
   * The maximum number of requests that this route handles concurrently. For a GET that requires
   * authorization, the default is `limits.httpReadsAtOnce`, because responses such as topic lists can take
   * much memory. For other routes it is `UNLIMITED`.
   */
  readonly atOnce?: number;
  /**
   * Returns the limit on the number of objects and values in the request's JSON body. By default,
   * `limits.bodyEntriesMax` objects are allowed.
   */
  bodyEntries?(): EntryLimit;
  /**
   * Whether this route bypasses the queue that all routes share for large request bodies. Its concurrency is
   * then limited only by `atOnce`. Set it for a slow handler, which would block the other routes.
   */
  readonly hasOwnBodyQueue?: boolean;
  readonly params?: Params;
  readonly query?: Query;
  readonly body?: Body;
  readonly response: RouteResponse<Sent>;
  /** Alternative responses with other status codes. The handler sets those codes itself. */
  readonly otherResponses?: readonly RouteResponse<Sent>[];
  /**
   * An optional hook that can reject a request by throwing. It runs before the path, query and body are
   * validated against their schemas.
   */
  before?(request: IncomingMessage, context: RouteContext): void | Promise<void>;
  handle(
    call: Call<Params, Query, z.output<Body>>,
    context: RouteContext,
  ): NoInfer<Result<Sent> | Promise<Result<Sent>>>;
}

/**
 * Lets a route handle any number of requests concurrently, when given as its `atOnce`. Use it for a route
 * that spends most of its time waiting. To keep memory bounded, its responses must be small or built with
 * `ResponseBudget.make`.
 */
export const UNLIMITED = Number.POSITIVE_INFINITY;

export const JSON_RESPONSE_TYPE = "application/json; charset=utf-8";

/**
 * Runs a request's `work` under several concurrency limits. It waits for a free slot in each queue of `all`,
 * in order, and keeps the slots until `work` finishes.
 */
async function inTurn(
  context: RouteContext,
  reply: FastifyReply,
  all: readonly RequestQueue[],
  work: () => Promise<unknown>,
): Promise<unknown> {
  const [turns, ...others] = all;
  if (turns === undefined) return work();
  const { user } = await identityOf(context, reply.request.raw);
  return turns.run(user, reply.raw, () => inTurn(context, reply, others, work));
}

export function route<
  Params extends ParameterSchemas = Record<never, never>,
  Query extends ParameterSchemas = Record<never, never>,
  Body extends z.ZodType = z.ZodUndefined,
  Sent extends Content | undefined = undefined,
>({
  response,
  otherResponses = [],
  before,
  bodyEntries,
  hasOwnBodyQueue = false,
  handle,
  ...operation
}: Declaration<Params, Query, Body, Sent>): Route {
  const { method, path, requires, params, query, body } = operation;
  const job = `${method} ${path}`;
  return {
    atOnce: method === "GET" && requires !== "nothing" ? limits.httpReadsAtOnce : UNLIMITED,
    ...operation,
    responses: [response, ...otherResponses],
    async serve(request, reply, context) {
      if (before !== undefined) await before(request.raw, context);
      const url = request.raw.url ?? "";
      const call = {
        params: params === undefined ? {} : paramsOf(url, path, params),
        query: query === undefined ? {} : queryOf(url, query),
        request: request.raw,
        reply: reply.code(response.status),
      };
      const { gate, guard, spareHeapBytes } = context;
      const largeBodies = context.largeBodies[requires === "admin" ? "ofAdmins" : "ofOthers"];
      const work = (): unknown => {
        const startMs = beginPiece();
        const parsed = body && parseJsonBody(request, body, { entries: bodyEntries?.(), spareHeapBytes });
        const result = handle({ body: parsed, ...call } as Call<Params, Query, z.output<Body>>, context);
        notePiece(job, startMs);
        return result;
      };
      const sharesQueue = isLarge(request.body) && !hasOwnBodyQueue;
      const turns = [context.turns, sharesQueue ? largeBodies : null].filter((it) => it !== null);
      if (turns.length === 0) return work();
      // For a linearizable read, catch up with the leader before joining the route's request queue. Waiting
      // at the head of that queue would hold up `?consistency=local` reads, which need no leader.
      //
      // A request with a pagination cursor catches up later, in its handler, so that an invalid cursor is
      // rejected first.
      if (!("cursor" in call.query && call.query["cursor"])) await awaitConsistency(context, call.query);
      return inTurn(context, reply, turns, async () => {
        // Check the admin permission again, because it may have been revoked while the request was queued.
        // Other permissions are checked again after the handler, in guarded-routes.ts.
        if (requires === "admin" && !gate.isOpen)
          await guard.admit(request.raw, (identity) => assertMet(gate, identity, requires));
        const result = await asJob(job, Promise.resolve(work()));
        if (!(response.body instanceof z.ZodType)) return result;
        reply.type(JSON_RESPONSE_TYPE);
        return new ResponseText().addJson(result).whole();
      });
    },
  };
}

export const NO_CONTENT: RouteResponse<undefined> = {
  status: 204,
  description: "Success. The response has no body.",
};

/** The errors that any request can return if it writes to the Raft log. */
export const WRITE_ERRORS: readonly ErrorCode[] = [
  "not_ready",
  "no_leader",
  "overloaded",
  "disk_full",
  "memory_full",
  "shutting_down",
  "outcome_unknown",
];

export const countSchema = z.int().min(0);
export const positive = z.int().min(1);
export const binary = z.string().meta({ format: "binary" });

/**
 * Returns the content declaration for a binary body of any media type. It also lists
 * `application/octet-stream`, the only type that openapi-python-client treats as bytes.
 */
export function anyBytes(description: string): Readonly<Record<string, z.ZodType>> {
  const schema = binary.describe(description);
  return { "application/octet-stream": schema, "*/*": schema };
}
