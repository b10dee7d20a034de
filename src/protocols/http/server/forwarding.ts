/**
 * Forwards management requests from an edge node, which serves clients but stores no Raft log, to a cluster
 * member. Each connection carries one request.
 *
 * The edge node checks the request and attaches the client's identity, which the member trusts only if the
 * edge node has proved that it knows the cluster secret. The member authorizes the request with its own
 * access rules, handles it and writes the audit log.
 */
import { once } from "node:events";
import {
  createServer,
  request as httpRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type ServerResponse,
} from "node:http";
import type { Socket } from "node:net";
import { pipeline } from "node:stream/promises";
import type { FastifyReply, FastifyRequest } from "fastify";
import { asError } from "../../../../common/errors.ts";
import { type Identity, OPEN_IDENTITY } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import {
  FORWARDED_REQUESTS,
  type ForwardedRequest,
  type HttpContext,
  identityOf,
  isFromOwnPage,
  isReading,
  type MemberAccess,
} from "../context.ts";
import type { Operation } from "../routes/route.ts";

const CLIENT_HEADER = "jangada-client";

interface ForwardedClient extends ForwardedRequest {
  readonly login: Identity;
  readonly address: string | undefined;
  /**
   * The time at which the edge node forwarded the request, by the cluster's shared clock. The receiving
   * member drops a write that was delayed too long, because it could undo a newer change.
   */
  readonly passedAtMs: number;
}

/**
 * The `operationId`s of the routes that describe the responding node itself, such as its metrics. An edge
 * node handles these instead of forwarding them to a cluster member.
 */
const OF_THIS_PROCESS: ReadonlySet<string> = new Set(["node", "metrics", "clients", "usage"]);
/**
 * The time series routes. A worker process forwards them to the node's main process, which has the summary
 * files that make long queries fast.
 */
const USING_SUMMARIES: ReadonlySet<string> = new Set(["series", "seriesList"]);

/**
 * Matches the headers that are left out when a client's request is forwarded to a Raft member. They concern
 * the connection, the body encoding or the calling web page, which the forwarding node has already handled.
 */
const NOT_FORWARDED =
  /^(?:connection|keep-alive|te|upgrade|expect|transfer-encoding|content-(?:length|encoding)|accept-encoding|host|origin|cookie|sec-.*)$/;
const NOT_RETURNED = /^(?:connection|keep-alive|transfer-encoding|date|vary|access-control-.*)$/;

/**
 * How long a node that has forwarded an HTTP request to a Raft member waits for the response to begin. The
 * timeout is long because some requests, such as deleting many topics or a long time series, are slow.
 */
const RESPONSE_MS_MAX = 300_000;
/**
 * The header size limit for forwarded requests. It is raised because the attached identity may list kilobytes
 * of groups.
 */
const HEADER_BYTES_MAX = 4 * limits.headerBytesMax;

export function isForwarded(
  { operationId, isServedByEdges }: Operation,
  member: MemberAccess | undefined,
): boolean {
  if (member?.isWorker && USING_SUMMARIES.has(operationId)) return true;
  if (member === undefined || isServedByEdges === true) return false;
  return member.isWorker || !OF_THIS_PROCESS.has(operationId);
}

export async function forwardToMember(
  context: HttpContext,
  member: MemberAccess,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const memberResponse = await ask(context, member, request, reply.raw);
  // If the forwarded request changed something, wait until that change has been replicated back to this node.
  // The client's next request here then sees it.
  if (!isReading(request.method) && (memberResponse.statusCode ?? 0) < 300)
    await context.cluster.readBarrier().catch(() => undefined);
  const headers = {
    ...without(memberResponse.headers, NOT_RETURNED),
    ...context.cors.headersOf(request.raw),
  };
  const response = reply.hijack().raw;
  response.writeHead(memberResponse.statusCode ?? 502, headers);
  // Relay the cluster member's response body to the client. If that fails midway, `pipeline` aborts the
  // response, so the client cannot mistake a partial body, such as a backup, for a complete one.
  await pipeline(memberResponse, response).catch(() => undefined);
}

async function ask(
  context: HttpContext,
  member: MemberAccess,
  { raw, body }: FastifyRequest,
  response: ServerResponse,
): Promise<IncomingMessage> {
  const client: ForwardedClient = {
    passedAtMs: context.broker.arrivalMs(),
    login: await identityOf(context, raw),
    address: raw.socket.remoteAddress,
    listensBeyondLoopback: context.listensBeyondLoopback,
    hasOrigin: raw.headers.origin !== undefined,
    isOwnPage: isFromOwnPage(raw),
  };
  const socket = await member.connect().catch((error: unknown) => {
    throw new JangadaError(
      "not_ready",
      `this edge reaches no member to pass the request on to: ${asError(error).message}`,
    );
  });
  const bytes = Buffer.isBuffer(body) ? body : undefined;
  const headers = {
    ...without(raw.headers, NOT_FORWARDED),
    host: "localhost",
    ...(bytes && { "content-length": bytes.length }),
    [CLIENT_HEADER]: Buffer.from(JSON.stringify(client)).toString("base64url"),
  };
  const passed = httpRequest({ method: raw.method, path: raw.url, headers, createConnection: () => socket });
  const cancel = context.clock.after(RESPONSE_MS_MAX, () => passed.destroy());
  response.once("close", () => socket.destroy());
  passed.on("error", () => undefined).end(bytes);
  try {
    const [memberResponse] = await once(passed, "response");
    return memberResponse;
  } catch {
    throw new JangadaError(
      isReading(raw.method) ? "not_ready" : "outcome_unknown",
      "the edge lost its member before the response arrived; ask again",
    );
  } finally {
    cancel();
  }
}

function without(headers: IncomingHttpHeaders, names: RegExp): IncomingHttpHeaders {
  return Object.fromEntries(
    Object.entries(headers).filter(([name]) => !name.startsWith(":") && !names.test(name)),
  );
}

/**
 * Creates the connection handler with which a cluster member serves HTTP requests forwarded by edge nodes.
 * Each request carries the original client's identity in a header. That header is trusted only if the edge
 * node proved that it knows the cluster secret.
 */
export function forwardedRequestServer(
  { guard, broker }: HttpContext,
  route: (request: IncomingMessage, response: ServerResponse) => void,
): (socket: Socket, hasSecret: boolean) => void {
  const trusted = new WeakSet<Socket>();
  const server = createServer({ maxHeaderSize: HEADER_BYTES_MAX }, (request, response) => {
    const client = clientOf(request);
    if (client === null) return void request.socket.destroy();
    // Drop a write request that took too long to get here from the edge node that forwarded it. Its client
    // may have made a newer change meanwhile, which this one would undo.
    const waitedMs = broker.nowMs() - client.passedAtMs;
    if (waitedMs > limits.submitTimeoutMs && !isReading(request.method)) return void request.socket.destroy();
    Object.defineProperty(request.socket, "remoteAddress", { value: client.address, configurable: true });
    guard.useIdentity(request, trusted.has(request.socket) ? client.login : OPEN_IDENTITY);
    FORWARDED_REQUESTS.set(request, client);
    route(request, response);
  });
  return (socket, hasSecret) => {
    if (hasSecret) trusted.add(socket);
    server.emit("connection", socket);
    socket.resume();
  };
}

function clientOf({ headers }: IncomingMessage): ForwardedClient | null {
  try {
    return JSON.parse(Buffer.from(String(headers[CLIENT_HEADER]), "base64url").toString());
  } catch {
    return null;
  }
}
