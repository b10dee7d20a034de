/** The dependencies and helpers that all routes share. */

import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Identity } from "../../base/access/model.ts";
import type { Permissions } from "../../base/access/permissions.ts";
import { JangadaError } from "../../base/errors.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics, ProtocolMetrics } from "../../base/runtime/metrics.ts";
import type { ClusterSecret } from "../../config/secret-file.ts";
import type { DiskNotice, EdgeView, NodeBroker } from "../../replica/broker.ts";
import type { ClusterControl } from "../../replica/cluster-control.ts";
import type { MemberBackups } from "../../services/backup/member-backups.ts";
import type { ConsumerPort } from "../../services/consumers/consumers.ts";
import type { ClientEvents } from "../../services/overview/clients/events.ts";
import type { ClientFinder } from "../../services/overview/clients/finder.ts";
import type { NodeClients } from "../../services/overview/clients/node-clients.ts";
import type { DamageControl } from "../../services/overview/health/damage.ts";
import type { Overview } from "../../services/overview/overview.ts";
import type { Meters } from "../../services/overview/statistics/meters.ts";
import type { PresenceService } from "../../services/presences.ts";
import type { RequestHolders } from "../../services/requests/replies.ts";
import type { Requests } from "../../services/requests/requests.ts";
import type { RetentionControl } from "../../services/retention/control.ts";
import type { Eraser } from "../../services/retention/eraser.ts";
import type { Gate } from "../../services/security/gate.ts";
import type { Command } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { ConnectedClient } from "../protocol-server.ts";
import type { ArrivalCheck } from "./access/arrival-check.ts";
import type { Audit } from "./access/audit.ts";
import { noteDenial } from "./access/denials.ts";
import type { Guard } from "./access/guard.ts";
import { challengeFor } from "./access/headers.ts";
import { assertMet } from "./access/requirement.ts";
import { type HttpProblem, problemOf, sendProblem } from "./problem.ts";
import type { BodyReader } from "./request/body.ts";
import type { Cors, CorsHeaders } from "./request/origins.ts";
import type { RequestHead, WholeResponse } from "./request/request-head.ts";
import type { UnknownParameters } from "./request/unknown-parameters.ts";
import type { Warnings } from "./request/warnings.ts";
import type { WriteTurns } from "./request/write-turns.ts";
import type { ResponseBudget } from "./response-budget.ts";

/** The response body of `GET /node`. Its fields are documented in routes/ops.ts. */
export interface NodeFacts {
  readonly nodeId: string;
  readonly version: string;
  readonly mqttPort: number;
  readonly mqttsPort?: number;
  readonly httpsPort?: number;
  readonly mqttAdvertise: string | null;
  readonly durability: "fsync" | "acked" | "os";
  readonly sysIntervalMs: number;
  readonly diskFull: boolean;
}

/**
 * The fields of `GET /node` and `GET /readyz` that describe storage. Only a Raft member has storage, so a
 * process that merely serves clients fetches them from a member.
 */
export interface MemberFacts extends Pick<NodeFacts, "durability"> {
  readonly disk: DiskNotice | null;
  /** The number of corrupt files on the member. */
  readonly damagedFiles: number;
  /** Whether a write to the member's log is overdue. */
  readonly isDiskHung: boolean;
  /** Whether the member's writes are stuck. */
  readonly cannotCommit: boolean;
}

/**
 * Lets a process that does not run Raft (an edge node or a worker process) forward HTTP requests to a Raft
 * member.
 */
export interface MemberAccess {
  /** Opens a connection to a cluster member. Rejects with the reason if none is reachable. */
  connect(): Promise<Socket>;
  /**
   * True in a node's worker process, and false in a standalone edge node. A worker also forwards requests
   * such as `GET /metrics`, which must cover the whole node, whereas an edge node serves those itself.
   */
  readonly isWorker: boolean;
}

/** Handles the HTTP upgrade requests with which edge nodes connect to this member. */
export interface EdgeGate {
  /**
   * Checks an edge node's request to connect to this cluster member. Returns `null` if it is allowed, or else
   * an error message with the reason and the fix.
   */
  checkRequest(request: IncomingMessage): string | null;
  take(request: IncomingMessage): void;
  /**
   * Closes the connections over which edge nodes, which serve clients without running Raft, copy this node's
   * state.
   */
  close(): void;
}

/** The process's status, metrics and client lists, as used by the monitoring and health routes. */
export interface Monitoring {
  readonly overview: Overview;
  readonly clientFinder: ClientFinder;
  readonly nodeClients: NodeClients;
  /** Returns the MQTT and HTTP clients that are connected to this process. */
  clients(): readonly ConnectedClient[];
  kick(id: string): boolean;
  expose(): ReturnType<Metrics["expose"]>;
  facts(): NodeFacts;
  /**
   * Returns the status of this node's storage, such as disk problems. Edge nodes and worker processes store
   * no log, so they return the last status received from the cluster member that they connect to, or `null`
   * if none has arrived.
   */
  memberFacts(): Promise<MemberFacts | null>;
}

/** Services that only a cluster member provides, because they need its disk or its peer connections. */
export interface MemberServices {
  readonly retention: RetentionControl;
  readonly damage: DamageControl;
  readonly eraser: Pick<Eraser, "askAll">;
  /**
   * Lists all processes in the cluster that serve clients without running Raft: the edge nodes, and the
   * members' worker processes.
   */
  allEdges(): Promise<readonly EdgeView[]>;
  readonly backups: Pick<MemberBackups, "estimate" | "send" | "recordFailure">;
}

/** The dependencies that the node provides to the HTTP server. */
export interface NodeServices {
  readonly broker: NodeBroker;
  readonly cluster: ClusterControl;
  readonly gate: Gate;
  readonly consumers: ConsumerPort;
  readonly requestHolders?: RequestHolders;
  readonly presences: Pick<PresenceService, "hold">;
  readonly requests: Pick<Requests, "send" | "abandon">;
  readonly monitoring: Monitoring;
  /**
   * Returns the services that exist only on a Raft cluster member, such as backup and retention. Throws on an
   * edge node or worker process, which must forward such requests to a member instead.
   */
  readonly ofMember: () => MemberServices;

  readonly metrics: ProtocolMetrics;
  readonly meters: Meters;
  readonly clientEvents?: ClientEvents;
  readonly logger: Logger;
  readonly clock: Clock;

  readonly payloadBytesMax: number;
  readonly waitingRequestsMax: number;
  readonly autoCreate: boolean;
  /** Returns how many bytes of the heap are still available. See `spareHeapBytesOf`. */
  readonly spareHeapBytes?: () => number;
  /**
   * Checks the host of a well-formed webhook or bridge URL. Rejects with `invalid_request` if all of the
   * host's addresses are forbidden. A host name that does not currently resolve is accepted.
   */
  readonly checkDestination: (url: string, field: string) => Promise<void>;

  /**
   * Connects to a Raft member, to forward the HTTP requests that this process cannot serve. It is set only in
   * a process that does not run Raft itself (an edge node or a worker process).
   */
  readonly member?: MemberAccess;
  /**
   * Accepts connections from edge nodes, which copy this node's state to serve clients without running Raft.
   * It is absent if this node is itself an edge node.
   */
  readonly edgeGate?: EdgeGate;
}

/** The context that routes receive: the node's services, plus helpers that the HTTP server creates. */
export interface HttpContext extends NodeServices {
  readonly cors: Cors;
  readonly arrivals: ArrivalCheck;
  readonly writeTurns: WriteTurns;
  readonly guard: Guard;
  readonly audit: Audit;
  readonly unknownParameters: UnknownParameters;
  readonly warnings: Warnings;
  /**
   * The cluster secret, if any. A node that proves that it knows the secret may join without other
   * credentials.
   */
  readonly clusterSecret: ClusterSecret | null;
  readonly listensBeyondLoopback: boolean;
  /** Reads request bodies for all routes. */
  readonly bodies: BodyReader;
  /** The memory budget for large responses that clients have not yet read. */
  readonly responseBudget: ResponseBudget;
  /** True once the server is stopping; responses then close their connections. */
  readonly isStopping: () => boolean;
}

const FORBIDDEN = problemOf(
  "forbidden",
  "pages of this origin may not change anything here: name it in --cors-origins; if it is the node's own, let the proxy in front pass Host on",
);
const FORBIDDEN_LOGIN = problemOf(
  "forbidden",
  "pages of this origin may not log in here: name it in --cors-origins, or let a back end make a ticket with POST /tickets, as a page of another site gets no cookie either way; if the origin is the node's own, let the proxy in front pass Host on",
);
const READING: ReadonlySet<string | undefined> = new Set(["GET", "HEAD", "OPTIONS"]);

/**
 * Facts that an edge node attaches when it forwards a client's request to a cluster member, such as whether
 * the request came from a web page. The member cannot see them itself, because it is connected only to the
 * edge node.
 */
export interface ForwardedRequest extends Pick<HttpContext, "listensBeyondLoopback"> {
  readonly hasOrigin: boolean;
  /** Whether the web page has the edge node's own origin. */
  readonly isOwnPage: boolean;
}

export const FORWARDED_REQUESTS = new WeakMap<IncomingMessage, ForwardedRequest>();

/**
 * Returns whether the request could have come from another machine. That is the case if this node, or the
 * edge node that forwarded the request, listens on more than loopback.
 */
export function isExposed(context: HttpContext, request: IncomingMessage): boolean {
  return context.listensBeyondLoopback || FORWARDED_REQUESTS.get(request)?.listensBeyondLoopback === true;
}

export function isFromPage(request: IncomingMessage): boolean {
  return request.headers.origin !== undefined || FORWARDED_REQUESTS.get(request)?.hasOrigin === true;
}

/** Returns whether the request comes from a web page with the node's own origin, such as the dashboard. */
export function isFromOwnPage(request: IncomingMessage): boolean {
  const forwarded = FORWARDED_REQUESTS.get(request);
  if (forwarded !== undefined) return forwarded.isOwnPage;
  // Browsers send `Sec-Fetch-Site` only over TLS and to loopback. It is right even if a proxy changed `Host`.
  const { origin, host, "sec-fetch-site": site } = request.headers;
  if (site !== undefined) return site === "same-origin";
  return host !== undefined && (origin === `http://${host}` || origin === `https://${host}`);
}

/** Returns whether the HTTP method is read-only. */
export function isReading(method: string | undefined): boolean {
  return READING.has(method);
}

/**
 * Returns the error response for a request that fails the `ArrivalCheck`, or for a write from an untrusted web
 * origin. Otherwise returns `null`. Pass `isChange` to treat a GET, such as a WebSocket upgrade, as a write.
 */
export function originProblem(
  { cors, arrivals }: Pick<HttpContext, "cors" | "arrivals">,
  request: RequestHead,
  isChange = !isReading(request.method),
): HttpProblem | null {
  const problem = arrivals.problemOf(request);
  if (problem !== null) return problem;
  const { headers, url } = request;
  if (!isChange || !cors.isForeignPage(headers)) return null;
  return url === "/login" || url === "/tickets" ? FORBIDDEN_LOGIN : FORBIDDEN;
}

/**
 * Returns the client-specific headers of an error response: the CORS headers, and `WWW-Authenticate` for a
 * 401.
 */
export function refusalHeaders(cors: Cors, request: RequestHead, { status }: HttpProblem): CorsHeaders {
  const extra = cors.headersOf(request);
  return status === 401 ? { ...extra, "WWW-Authenticate": challengeFor(request.headers) } : extra;
}

/** Rejects a request: records the error in the metrics and client events, and sends the error response. */
export function refuse(context: HttpContext, response: WholeResponse, problem: HttpProblem): void {
  context.metrics.refused(problem.code);
  noteDenial(context, response.req, problem);
  sendProblem(response, problem, refusalHeaders(context.cors, response.req, problem));
}

/** Returns the identity of a request that has already passed its route's access check. */
export function identityOf({ guard }: HttpContext, request: IncomingMessage): Identity | Promise<Identity> {
  return (
    guard.givenIdentity(request) ??
    guard.knownIdentity(request) ??
    guard.admit(request, (identity) => identity)
  );
}

/**
 * Authenticates the request, and returns a function that gives its current permissions. They may change while
 * a response is being built.
 */
export function requestPermissionsOf(
  { gate, guard }: HttpContext,
  request: IncomingMessage,
): Promise<() => Permissions> {
  return guard.admit(request, (identity) => () => gate.permissionsOf(identity));
}

/** Submits a command and waits until it is applied. Rejects with a `JangadaError` when it failed. */
export function submitted(
  context: HttpContext,
  command: Command,
  identity?: Identity,
): Promise<CommandResult> {
  return new Promise((resolve, reject) => {
    context.broker.submit(
      command,
      (result) => {
        if (result.kind === "failed") reject(new JangadaError(result.code, result.detail));
        else resolve(result);
      },
      identity,
    );
  });
}

/**
 * Submits an administrative command. It checks the admin permission again, because the caller may have lost
 * it during earlier work such as hashing a password or building a list.
 */
export function submitAsAdmin(
  context: HttpContext,
  request: IncomingMessage,
  command: Command,
): Promise<unknown> {
  return context.guard.admit(request, (identity) => {
    assertMet(context.gate, identity, "admin");
    return submitted(context, command, identity);
  });
}
