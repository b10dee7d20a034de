/**
 * How a route is declared. One declaration validates and types the handler's input, types its answer, describes the route
 * in /openapi.json and names the parameters that it knows. To add a route, add an entry to a list of this folder:
 *
 *     route({
 *       operationId: "countTopics",
 *       method: "GET",
 *       path: "/topic-count",
 *       tag: "topics",
 *       summary: "Counts topics",
 *       requires: "monitor",
 *       query: { prefix: z.string().default("") },
 *       answer: { status: 200, description: "The number.", body: z.object({ count: z.int() }).meta({ id: "TopicCount" }) },
 *       handle: ({ query }, { broker }) => ({ count: broker.topics.page(query.prefix, null, Infinity).length }),
 *     })
 *
 * A request is checked in this order: `requires`, `assertRights`, what the route does not declare, `before`, path, query, body. A new
 * list is named in server/app.ts.
 *
 * A route that is no GET refuses the parameters, the conditional headers and the body that it does not declare (unheeded.ts).
 * Its body is made of `z.strictObject`, for the same reason.
 *
 * A route's memory is bounded without its doing: its body is measured before it is parsed, reads and large bodies take turns, and
 * a large answer is written outside the heap.
 */

import type { IncomingMessage } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import * as z from "zod";
import { asJob, beginPiece, notePiece } from "../../../../common/job-notes.js";
import type { ErrorCode } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import type { RunCache } from "../../../store/series/run-cache.js";
import { assertMet, type Requirement } from "../access/requirement.js";
import { AnswerText } from "../answer-text.js";
import { awaitConsistency } from "../consistency.js";
import type { OpenPulls } from "../consumers/open-pulls.js";
import { type HttpContext, loginOf } from "../context.js";
import type { PastReads } from "../past/past-reads.js";
import { bodyOf, type EntryLimit, isLarge } from "../request/json-body.js";
import { type Fields, queryOf, type ValuesOf } from "../request/query.js";
import { paramsOf } from "../request/topic-path.js";
import type { RequestQueue } from "../request-queue.js";
import type { StreamFormats } from "../stream/stream-formats.js";
import type { EventStreams } from "../stream/streams.js";
import type { LastValues } from "../tree/last-values.js";
import type { Selections } from "../tree/selections.js";
import type { Ranking } from "./ranking.js";

/** The server's context, and the state that routes keep between requests. */
export interface RouteContext extends HttpContext {
  readonly streams: EventStreams;
  readonly pulls: OpenPulls;
  readonly streamFormats: StreamFormats;
  readonly rankings: Readonly<Record<"topics" | "sessions" | "clients", Ranking>>;
  readonly tree: { readonly selections: Selections; readonly values: LastValues };
  readonly backups: { running: number };
  /** Each route has its own, unless its `atOnce` is unlimited. */
  readonly turns: RequestQueue | null;
  /** Large bodies are worked on one at a time. Acknowledgements must not wait behind an import until their leases end. */
  readonly largeBodies: Readonly<Record<"ofAdmins" | "ofOthers", RequestQueue>>;
  readonly pastReads: PastReads;
  /** A series holds its points in memory for as long as it reads. */
  readonly seriesTurns: RequestQueue;
  readonly seriesCache: RunCache;
  /** The text of /openapi.json. */
  readonly openApi: () => string;
}

/** The schema of a JSON body, or else a schema for each media type. */
export type Content = z.ZodType | Readonly<Record<string, z.ZodType>>;

export interface Answer<Body extends Content | undefined = Content | undefined> {
  readonly status: number;
  readonly description: string;
  readonly body?: Body;
  readonly headers?: Fields;
}

/**
 * A route without its handler. A schema with `.meta({ id })` becomes a component of that name in /openapi.json, and a type of that
 * name in generated clients. Every JSON body needs one.
 */
export interface Operation {
  readonly operationId: string;
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** `:name` stands for one segment, which `params` describes. */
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
  /** The route needs only what an edge has. An edge passes the others on to its member. */
  readonly isAnsweredByEdges?: boolean;
  readonly params?: Fields;
  readonly query?: Fields;
  /**
   * Of the parameters that it does not know, the route refuses only those whose names narrow, guard or rehearse. This is for the
   * everyday requests of devices and workers, which may carry parameters of their own.
   */
  readonly isLenient?: boolean;
  /** The handler reads them, and must obey each condition among them. */
  readonly headers?: Fields;
  /** With `.optional()` a request may have no body. */
  readonly body?: Content;
  /** In place of `limits.managementBodyBytesMax`. */
  readonly bodyBytesMax?: number;
  readonly answers: readonly Answer[];
  /** The route's own errors. Those of its requirement and of malformed input are added in /openapi.json. */
  readonly errors?: readonly ErrorCode[];
}

/** Management routes come from `route`. Streams write `serve` by hand, and their schemas only describe them. */
export interface Route extends Operation {
  readonly atOnce?: number;
  /** Checks a right that `requires` cannot express, before the body is read. */
  assertRights?(request: IncomingMessage, context: RouteContext): Promise<void>;
  serve(request: FastifyRequest, reply: FastifyReply, context: RouteContext): Promise<unknown>;
}

/** A request with its validated input. */
export interface Call<Params extends Fields = Fields, Query extends Fields = Fields, Body = unknown> {
  readonly params: ValuesOf<Params>;
  readonly query: ValuesOf<Query>;
  readonly body: Body;
  readonly request: IncomingMessage;
  readonly reply: FastifyReply;
}

type DeepReadonly<Value> = Value extends object
  ? { readonly [Key in keyof Value]: DeepReadonly<Value[Key]> }
  : Value;

/** A value that fits the schema of an answer. Answers are checked by the compiler, not at run time. */
export type Json<Schema extends z.ZodType> =
  Schema extends z.ZodType<infer Value> ? DeepReadonly<Value> : never;

/** A handler returns JSON as a value. For a body by media type it returns the text, or has written the response itself. */
// biome-ignore lint/suspicious/noConfusingVoidType: a handler without a return statement has this type.
type Result<Body> = Body extends z.ZodType ? Json<Body> : Body extends undefined ? void : Text | void;
type Text = string | Buffer;

interface Declaration<
  Params extends Fields,
  Query extends Fields,
  Body extends z.ZodType,
  Sent extends Content | undefined,
> extends Omit<Route, "answers" | "serve"> {
  /**
   * How many requests are handled at a time. By default `limits.httpReadsAtOnce` for a GET that needs a right, since its answer may
   * grow with the state, and otherwise `UNLIMITED`.
   */
  readonly atOnce?: number;
  /** In place of `limits.bodyEntriesMax`. */
  bodyEntries?(): EntryLimit;
  readonly params?: Params;
  readonly query?: Query;
  readonly body?: Body;
  readonly answer: Answer<Sent>;
  /** Answers with another status, which the handler sets. */
  readonly otherAnswers?: readonly Answer<Sent>[];
  /** A check of the route's own that comes before the validation of its input. */
  before?(request: IncomingMessage, context: RouteContext): void | Promise<void>;
  handle(
    call: Call<Params, Query, z.output<Body>>,
    context: RouteContext,
  ): NoInfer<Result<Sent> | Promise<Result<Sent>>>;
}

/** The `atOnce` of a route that mostly waits, and whose answer is small or has its room reserved by `AnswerBudget.make`. */
export const UNLIMITED = Number.POSITIVE_INFINITY;

export const JSON_ANSWER_TYPE = "application/json; charset=utf-8";

/** Runs `work` when it has a turn of each. */
async function inTurn(
  context: RouteContext,
  reply: FastifyReply,
  all: readonly RequestQueue[],
  work: () => Promise<unknown>,
): Promise<unknown> {
  const [turns, ...others] = all;
  if (turns === undefined) return work();
  const { user } = await loginOf(context, reply.request.raw);
  return turns.run(user, reply.raw, () => inTurn(context, reply, others, work));
}

export function route<
  Params extends Fields = Record<never, never>,
  Query extends Fields = Record<never, never>,
  Body extends z.ZodType = z.ZodUndefined,
  Sent extends Content | undefined = undefined,
>({
  answer,
  otherAnswers = [],
  before,
  bodyEntries,
  handle,
  ...operation
}: Declaration<Params, Query, Body, Sent>): Route {
  const { method, path, requires, params, query, body } = operation;
  const job = `${method} ${path}`;
  return {
    atOnce: method === "GET" && requires !== "nothing" ? limits.httpReadsAtOnce : UNLIMITED,
    ...operation,
    answers: [answer, ...otherAnswers],
    async serve(request, reply, context) {
      if (before !== undefined) await before(request.raw, context);
      const url = request.raw.url ?? "";
      const call = {
        params: params === undefined ? {} : paramsOf(url, path, params),
        query: query === undefined ? {} : queryOf(url, query),
        request: request.raw,
        reply: reply.code(answer.status),
      };
      const { gate, guard, spareHeapBytes } = context;
      const largeBodies = context.largeBodies[requires === "admin" ? "ofAdmins" : "ofOthers"];
      const work = (): unknown => {
        const startMs = beginPiece();
        const parsed = body && bodyOf(request, body, { entries: bodyEntries?.(), spareHeapBytes });
        const result = handle({ body: parsed, ...call } as Call<Params, Query, z.output<Body>>, context);
        notePiece(job, startMs);
        return result;
      };
      const turns = [context.turns, isLarge(request.body) ? largeBodies : null].filter((it) => it !== null);
      if (turns.length === 0) return work();
      // Requests that wait for a leader must not keep local reads from their turns. With a cursor the handler
      // waits, because only it can refuse a bad one first.
      if (!("cursor" in call.query && call.query["cursor"])) await awaitConsistency(context, call.query);
      return inTurn(context, reply, turns, async () => {
        // The right may have ended during the wait. The guard checks the other requirements after the handler.
        if (requires === "admin" && !gate.isOpen)
          await guard.admit(request.raw, (login) => assertMet(gate, login, requires));
        const result = await asJob(job, Promise.resolve(work()));
        if (!(answer.body instanceof z.ZodType)) return result;
        reply.type(JSON_ANSWER_TYPE);
        return new AnswerText().addJson(result).whole();
      });
    },
  };
}

export const NO_CONTENT: Answer<undefined> = { status: 204, description: "Done; no body." };

/** The errors of any request that goes through the log. */
export const WRITE_ERRORS: readonly ErrorCode[] = [
  "not_ready",
  "no_leader",
  "overloaded",
  "disk_full",
  "memory_full",
  "shutting_down",
  "outcome_unknown",
];

export const count = z.int().min(0);
export const positive = z.int().min(1);
export const binary = z.string().meta({ format: "binary" });

/** Any bytes, of any media type. openapi-python-client knows bytes only by the first of these two. */
export function anyBytes(description: string): Readonly<Record<string, z.ZodType>> {
  const schema = binary.describe(description);
  return { "application/octet-stream": schema, "*/*": schema };
}
