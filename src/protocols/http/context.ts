/** The dependencies and helpers that all routes share. */

import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Login } from "../../base/access/model.js";
import type { Rights } from "../../base/access/rights.js";
import { JangadaError } from "../../base/errors.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { Metrics, ProtocolMetrics } from "../../base/runtime/metrics.js";
import type { Broker, DiskNotice, EdgeView } from "../../replica/broker.js";
import type { ClusterControl } from "../../replica/cluster-control.js";
import type { ConsumerPort } from "../../services/consumers/consumers.js";
import type { ClientEvents } from "../../services/overview/clients/events.js";
import type { ClientFinder } from "../../services/overview/clients/finder.js";
import type { NodeClients } from "../../services/overview/clients/node-clients.js";
import type { DamageControl } from "../../services/overview/damage.js";
import type { Meters } from "../../services/overview/meters.js";
import type { Overview } from "../../services/overview/overview.js";
import type { Presences } from "../../services/presences.js";
import type { Requests } from "../../services/requests/requests.js";
import type { RetentionControl } from "../../services/retention/control.js";
import type { Eraser } from "../../services/retention/eraser.js";
import type { Gate } from "../../services/security/gate.js";
import type { Command } from "../../state-machine/command.js";
import type { CommandResult } from "../../state-machine/effects.js";
import type { ConnectedClient } from "../protocol-server.js";
import type { Audit } from "./access/audit.js";
import { noteDenial } from "./access/denials.js";
import type { Guard } from "./access/guard.js";
import { challengeFor } from "./access/headers.js";
import { assertMet } from "./access/requirement.js";
import type { AnswerBudget } from "./answer-budget.js";
import { type Problem, problemOf, sendProblem } from "./problem.js";
import type { BodyReader } from "./request/body.js";
import type { Cors, CorsHeaders, HostNames } from "./request/origins.js";
import type { RequestHead, WholeResponse } from "./request/request-head.js";
import type { UnknownParameters } from "./request/unknown-parameters.js";
import type { Warnings } from "./request/warnings.js";

/** The answer of GET /node; routes/ops.ts describes the fields. */
export interface NodeFacts {
  readonly nodeId: string;
  readonly version: string;
  readonly mqttPort: number;
  readonly mqttsPort?: number;
  readonly httpsPort?: number;
  readonly mqttAdvertise: string | null;
  readonly durability: "fsync" | "os";
  readonly sysIntervalMs: number;
  readonly diskFull: boolean;
}

/** What only a member knows of the answers to GET /node and GET /readyz. */
export interface MemberFacts extends Pick<NodeFacts, "durability"> {
  readonly disk: DiskNotice | null;
  /** An older release leaves it out. */
  readonly damagedFiles?: number;
}

/** What an edge needs to pass requests on. */
export interface MemberAccess {
  /** Rejects with the reason when no member can be reached. */
  connect(): Promise<Socket>;
  /** A worker passes on what speaks for the whole node too. */
  readonly isWorker: boolean;
}

/** Where the requests for an upgrade to the protocol of edges go. */
export interface EdgeGate {
  /** Why the edge is turned away, with the remedy; `null` if `take` may have the request. */
  refusalOf(request: IncomingMessage): string | null;
  take(request: IncomingMessage): void;
  /** Ends the connections that it has taken. */
  close(): void;
}

/** What operators and probes ask of a process. */
export interface Monitoring {
  readonly overview: Overview;
  readonly clientFinder: ClientFinder;
  readonly nodeClients: NodeClients;
  /** This process's clients, of both protocols. */
  clients(): readonly ConnectedClient[];
  kick(id: string): boolean;
  expose(): ReturnType<Metrics["expose"]>;
  facts(): NodeFacts;
  /** A member's own, or what an edge or a worker has last heard from its member; `null` before that. */
  memberFacts(): Promise<MemberFacts | null>;
}

/** What needs a member's disk or its peers. */
export interface MemberServices {
  readonly retention: RetentionControl;
  readonly damage: DamageControl;
  readonly eraser: Pick<Eraser, "askAll">;
  /** The edges and workers of the whole cluster. */
  allEdges(): Promise<readonly EdgeView[]>;
  /** Streams a backup of the applied state, whose newest message has `eventId`. The state is pinned before the first `send`. */
  backup(eventId: string, send: (bytes: Uint8Array) => Promise<void>): Promise<void>;
}

/** What the node gives to the HTTP server. */
export interface NodeServices {
  readonly broker: Broker;
  readonly cluster: ClusterControl;
  readonly gate: Gate;
  readonly consumers: ConsumerPort;
  readonly presences: Pick<Presences, "hold">;
  readonly requests: Pick<Requests, "send" | "abandon">;
  readonly monitoring: Monitoring;
  /** Throws at an edge or a worker, which passes the routes that need it on to its member. */
  readonly ofMember: () => MemberServices;

  readonly metrics: ProtocolMetrics;
  readonly meters: Meters;
  readonly clientEvents?: ClientEvents;
  readonly logger: Logger;
  readonly clock: Clock;

  readonly payloadBytesMax: number;
  readonly waitingRequestsMax: number;
  readonly autoCreate: boolean;
  /** See `spareHeapBytesOf`. */
  readonly spareHeapBytes?: () => number;
  /** Rejects with `invalid_request` for an address that is malformed or may not be pushed to. A name that has no address now passes. */
  readonly checkDestination: (url: string, field: string) => Promise<void>;

  /** Only an edge or a worker has it. */
  readonly member?: MemberAccess;
  /** Takes the connections of edges. An edge has none. */
  readonly edgeGate?: EdgeGate;
}

/** The node's services, and what the server makes for its routes. */
export interface HttpContext extends NodeServices {
  readonly cors: Cors;
  readonly hostNames: HostNames;
  readonly guard: Guard;
  readonly audit: Audit;
  readonly unknownParameters: UnknownParameters;
  readonly warnings: Warnings;
  /** A node that proves knowledge of this secret may join without a login. */
  readonly clusterSecret: Uint8Array | null;
  readonly listensBeyondLoopback: boolean;
  /** Bodies of all routes. */
  readonly bodies: BodyReader;
  /** Large responses that clients have not read yet. */
  readonly answers: AnswerBudget;
  /** True once the server is stopping; responses then close their connections. */
  readonly isStopping: () => boolean;
}

const MISDIRECTED = problemOf("misdirected_request");
const FORBIDDEN = problemOf(
  "forbidden",
  "pages of this origin may not change anything here: name it in --cors-origins; if it is the node's own, let the proxy in front pass Host on",
);
const FORBIDDEN_LOGIN = problemOf(
  "forbidden",
  "pages of this origin may not log in here: name it in --cors-origins, or let a back end make a ticket with POST /tickets, as a page of another site gets no cookie either way; if the origin is the node's own, let the proxy in front pass Host on",
);
const READING: ReadonlySet<string | undefined> = new Set(["GET", "HEAD", "OPTIONS"]);

/** What the member would not see by itself of a request that an edge has passed on. */
export interface PassedOn extends Pick<HttpContext, "listensBeyondLoopback"> {
  readonly hasOrigin: boolean;
}

export const PASSED_ON = new WeakMap<IncomingMessage, PassedOn>();

/** Whether the request came in at a port that other machines can reach, which may be an edge's. */
export function isExposed(context: HttpContext, request: IncomingMessage): boolean {
  return context.listensBeyondLoopback || PASSED_ON.get(request)?.listensBeyondLoopback === true;
}

export function isFromPage(request: IncomingMessage): boolean {
  return request.headers.origin !== undefined || PASSED_ON.get(request)?.hasOrigin === true;
}

/** Whether requests of a method change nothing. */
export function isReading(method: string | undefined): boolean {
  return READING.has(method);
}

/**
 * The problem of a request with an unknown `Host`, or of a change from a foreign web page; otherwise `null`. `isChange`
 * overrides the method, as for a WebSocket.
 */
export function originProblem(
  { cors, hostNames }: Pick<HttpContext, "cors" | "hostNames">,
  { headers, method, url }: RequestHead,
  isChange = !isReading(method),
): Problem | null {
  if (!hostNames.has(headers.host)) return MISDIRECTED;
  if (!isChange || !cors.isForeignPage(headers)) return null;
  return url === "/login" || url === "/tickets" ? FORBIDDEN_LOGIN : FORBIDDEN;
}

/** The headers of a refusal that depend on the client. */
export function refusalHeaders(cors: Cors, request: RequestHead, { status }: Problem): CorsHeaders {
  const extra = cors.headersOf(request);
  return status === 401 ? { ...extra, "WWW-Authenticate": challengeFor(request.headers) } : extra;
}

/** Refuses a request: counts it and sends the problem. */
export function refuse(context: HttpContext, response: WholeResponse, problem: Problem): void {
  context.metrics.refused(problem.code);
  noteDenial(context, response.req, problem);
  sendProblem(response, problem, refusalHeaders(context.cors, response.req, problem));
}

/** The login of a request that has met its route's requirement. */
export function loginOf({ guard }: HttpContext, request: IncomingMessage): Login | Promise<Login> {
  return guard.givenLogin(request) ?? guard.knownLogin(request) ?? guard.admit(request, (login) => login);
}

/** Gives the request's present rights at each call, since they may change while an answer is put together. */
export function rightsOf({ gate, guard }: HttpContext, request: IncomingMessage): Promise<() => Rights> {
  return guard.admit(request, (login) => () => gate.rightsOf(login));
}

/** Submits a command and waits until it is applied. Rejects with a `JangadaError` when it failed. */
export function submitted(context: HttpContext, command: Command, login?: Login): Promise<CommandResult> {
  return new Promise((resolve, reject) => {
    context.broker.submit(
      command,
      (result) => {
        if (result.kind === "failed") reject(new JangadaError(result.code, result.detail));
        else resolve(result);
      },
      login,
    );
  });
}

/** Submits an act of management. The right is checked again: the caller may have lost it while a password was hashed or a list was made. */
export function managed(context: HttpContext, request: IncomingMessage, command: Command): Promise<unknown> {
  return context.guard.admit(request, (login) => {
    assertMet(context.gate, login, "admin");
    return submitted(context, command, login);
  });
}
