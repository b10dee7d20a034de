/**
 * The fast path for a worker's two requests, whose routing and validation cost as much as a hundred jobs. A
 * pull bypasses Fastify, and an acknowledgement also Node's HTTP server (see shortcut.ts).
 *
 * It takes only valid requests in their plain form, from a worker that is known to be authorized. Everything
 * else is left to the routes in pull.ts, which wait for authentication, warn and reject.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { LRUCache } from "lru-cache";
import type { Identity } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { assertMet } from "../access/requirement.js";
import { refuse } from "../context.js";
import { problemOfError } from "../problem.js";
import { isLarge, parseJsonBody } from "../request/json-body.js";
import { queryOf } from "../request/query.js";
import type { RequestHead, WholeResponse } from "../request/request-head.js";
import { undeclaredIn } from "../request/unknown-parameters.js";
import {
  ACK_ENTRIES,
  acknowledgementsOf,
  ackRoute,
  ackSchema,
  type PullQuery,
  pullQuery,
  pullRoute,
  serveAck,
  servePull,
  type WorkerContext,
} from "../routes/pull.js";
import { JSON_RESPONSE_TYPE, type Route } from "../routes/route.js";
import { assertNoUndeclaredInput, ignoresIdempotencyKey } from "../routes/undeclared-input.js";
import { pulledConsumer } from "./consumer-access.js";

const PULL_URL = /^\/consumers\/([\w.-]+)\/pull(?:\?[\w&=.]{0,100})?$/;
const ACK_URL = /^\/consumers\/([\w.-]+)\/ack$/;
const JSON_TYPE = /^application\/json(?:; ?charset=utf-8)?$/i;
/** Headers that affect how the body is read. */
const BODY_HEADERS = ["content-encoding", "expect", "transfer-encoding"] as const;
const QUERIES_MAX = 256;

/** Returns the result of `check`, or `undefined` if it rejects the request. The route then reports why. */
function unlessRejected<Result>(check: () => Result): Result | undefined {
  try {
    return check();
  } catch (error) {
    if (error instanceof JangadaError) return undefined;
    throw error;
  }
}

export class WorkerFastPath {
  readonly #context: WorkerContext;
  /** The parsed queries of recent pulls, by URL. */
  readonly #queries = new LRUCache<string, PullQuery>({
    max: QUERIES_MAX,
    memoMethod: (url) => queryOf(url, pullQuery),
  });

  constructor(context: WorkerContext) {
    this.#context = context;
  }

  /** Serves a pull. Returns false, having done nothing, if the request must go to the router. */
  takePull(request: IncomingMessage, response: ServerResponse): boolean {
    const { url = "", headers } = request;
    const name = PULL_URL.exec(url)?.[1];
    if (name === undefined || (headers["content-length"] ?? "0") !== "0") return false;
    const identity = this.#workerOf(request, pullRoute, name);
    const query = identity && unlessRejected(() => this.#queries.memo(url));
    if (identity === undefined || query === undefined) return false;
    void this.#respond(response, identity, async () => {
      const json = await servePull(this.#context, response, identity, name, query);
      const body = typeof json === "string" ? Buffer.from(json) : json;
      this.#context.responseBudget.count(response, body.length);
      return body;
    });
    return true;
  }

  /** Serves an acknowledgement whose whole body has arrived. Returns false like `takePull`. */
  takeAck(response: WholeResponse, body: Buffer): boolean {
    const { url = "", headers } = response.req;
    const name = ACK_URL.exec(url)?.[1];
    if (name === undefined || isLarge(body)) return false;
    const identity = this.#workerOf(response.req, ackRoute, name);
    if (identity === undefined) return false;
    const acknowledgements = unlessRejected(() => {
      const within = { entries: ACK_ENTRIES, spareHeapBytes: undefined };
      return acknowledgementsOf(parseJsonBody({ body, headers }, ackSchema, within) ?? {});
    });
    if (acknowledgements === undefined) return false;
    void this.#respond(response, identity, async () =>
      JSON.stringify({ stale: await serveAck(this.#context, identity, name, acknowledgements) }),
    );
    return true;
  }

  /** Returns the client's identity, if the request is plain and the client may pull from the consumer. */
  #workerOf(request: RequestHead, route: Route, name: string): Identity | undefined {
    const { guard } = this.#context;
    const { method, url = "", headers } = request;
    const type = headers["content-type"];
    if (method !== route.method || (type !== undefined && !JSON_TYPE.test(type))) return undefined;
    if (BODY_HEADERS.some((header) => headers[header] !== undefined)) return undefined;
    if (undeclaredIn(url, route).length > 0 || ignoresIdempotencyKey(request, route)) return undefined;
    const identity = guard.givenIdentity(request) === undefined ? guard.knownIdentity(request) : undefined;
    if (identity === undefined) return undefined;
    return unlessRejected(() => {
      assertNoUndeclaredInput(request, route);
      assertMet(this.#context.gate, identity, route.requires);
      pulledConsumer(this.#context, identity, name);
      return identity;
    });
  }

  /** Sends the JSON from `serve`, or its error, with the headers that the router would add. */
  async #respond<Body extends string | Buffer>(
    response: Omit<WholeResponse, "end"> & { end(body: Body | string): unknown },
    identity: Identity,
    serve: () => Promise<Body>,
  ): Promise<void> {
    const { audit, gate, cors, logger, isStopping } = this.#context;
    const checkAgain = (): void => {
      if (gate.isOpen) return;
      response.setHeader("Cache-Control", "no-store");
      if (!gate.admits(identity) && identity.user !== "")
        audit.refused(response.req, identity, "login_failed");
      assertMet(gate, identity, "admission");
    };
    try {
      // Check the client again before any response, as guarded-routes.ts does, in case it was removed.
      const body = await serve().finally(checkAgain);
      if (response.destroyed) return;
      response.writeHead(200, {
        "Content-Type": JSON_RESPONSE_TYPE,
        "Content-Length": Buffer.byteLength(body),
        "X-Content-Type-Options": "nosniff",
        ...cors.headersOf(response.req),
        ...(isStopping() && { Connection: "close" }),
      });
      response.end(body);
    } catch (error) {
      if (!(error instanceof JangadaError)) logger.error({ err: error }, "a request failed");
      refuse(this.#context, response, problemOfError(error));
    }
  }
}
