/**
 * Enforces the permission that each route declares in `requires`.
 *
 * A request is authorized before its body is read, and again later, because the permission may be revoked
 * meanwhile. The second check comes just before an administrative operation runs, or just before a read's
 * response is sent.
 */
import type { FastifyInstance, FastifyRequest, RouteOptions } from "fastify";
import { ANONYMOUS_IDENTITY } from "../../../base/access/model.ts";
import { assertInvariant, JangadaError } from "../../../base/errors.ts";
import { isJoinProof, JOIN_PROOF_HEADER } from "../../../services/security/join-proof.ts";
import type { AuditActor } from "../access/audit.ts";
import { otherSiteError } from "../access/other-sites.ts";
import { assertMet, isAccessError, type Requirement } from "../access/requirement.ts";
import { redeemTicket } from "../access/ticket-scope.ts";
import { type HttpContext, isReading } from "../context.ts";
import { isTicketAddress } from "../request/ticket-address.ts";
import { storedNameOf } from "../request/topic-path.ts";

declare module "fastify" {
  interface FastifyContextConfig {
    readonly requires?: Requirement;
    /** Whether the route takes over the request from Fastify and does its own authorization. */
    readonly guardsItself?: boolean;
    /**
     * Whether this process, an edge node or worker, forwards the route's requests to a cluster member instead
     * of handling them.
     */
    readonly isPassedOn?: boolean;
  }
}

type Handler = RouteOptions["handler"];

const JOINING_NODE: AuditActor = { user: "", issuer: "", by: "cluster-secret" };

/** Matches the paths whose operations are written to the audit log even on a node without authentication. */
const ALWAYS_AUDITED = /^\/(?:access|backup|consumers|retention)/;

function isManagement(requirement: Requirement): boolean {
  return requirement === "admin" || requirement === "admin-or-node" || requirement === "revoker";
}

function isJoining({ headers }: FastifyRequest, requirement: Requirement): boolean {
  return requirement === "admin-or-node" && headers[JOIN_PROOF_HEADER] !== undefined;
}

function joiningNode({ clusterSecret }: HttpContext, { body, headers }: FastifyRequest): AuditActor {
  const proof = String(headers[JOIN_PROOF_HEADER]);
  if (Buffer.isBuffer(body) && clusterSecret?.accepted.some((secret) => isJoinProof(proof, secret, body)))
    return JOINING_NODE;
  throw new JangadaError("login_failed", "this member has another cluster secret, or none");
}

async function check(
  context: HttpContext,
  request: FastifyRequest,
  requirement: Requirement,
): Promise<AuditActor> {
  const { audit, gate, guard } = context;
  const { raw } = request;
  const topic = requirement === "read" || requirement === "write" ? storedNameOf(raw.url ?? "") : "";
  let actor: AuditActor = ANONYMOUS_IDENTITY;
  try {
    if (isJoining(request, requirement)) return joiningNode(context, request);
    await guard.admit(raw, (identity) => {
      actor = identity;
      assertMet(gate, identity, requirement, topic);
    });
    return actor;
  } catch (error) {
    if (isAccessError(error) && (isManagement(requirement) || error.code === "login_failed"))
      audit.refused(raw, actor, error.code);
    throw error;
  }
}

function managing(context: HttpContext, { handler, url }: RouteOptions, requirement: Requirement): Handler {
  return async function (request, reply) {
    if (context.gate.isOpen && !ALWAYS_AUDITED.test(url)) return handler.call(this, request, reply);
    // Catch up with the leader before authorizing. A lagging node could otherwise accept an administrator who
    // has been removed, or return outdated access rules.
    await context.cluster.readBarrier();
    const actor = await check(context, request, requirement);
    // Reads are not audited, except for the export of the access rules, which contains password hashes.
    if (isReading(request.method) && url !== "/access") return handler.call(this, request, reply);
    const end = context.audit.begin(request.raw, actor);
    try {
      const result = await handler.call(this, request, reply);
      end("done");
      return result;
    } catch (error) {
      end(error instanceof JangadaError ? error.code : "internal");
      throw error;
    }
  };
}

function reading(context: HttpContext, { handler }: RouteOptions, requirement: Requirement): Handler {
  return async function (request, reply) {
    try {
      return await handler.call(this, request, reply);
    } finally {
      // Check the client's permission again before responding, in case it was revoked meanwhile. Do so even
      // if the handler threw, because its error may reveal whether a topic exists. Event streams are skipped:
      // they have already responded, and watch for revocations themselves.
      if (!context.gate.isOpen && !reply.sent) {
        reply.raw.setHeader("Cache-Control", "no-store");
        await check(context, request, requirement);
      }
    }
  };
}

/**
 * Wraps a route handler so that an edge node authorizes each request before forwarding it to a cluster
 * member. The member authorizes it too, and writes the audit log. The edge node cannot rely on that, because
 * the member may have authentication disabled.
 */
function passing(context: HttpContext, { handler }: RouteOptions, requirement: Requirement): Handler {
  return async function (request, reply) {
    if (!context.gate.isOpen) await check(context, request, requirement);
    return handler.call(this, request, reply);
  };
}

/**
 * Adds authorization to all routes that are registered after this call. Registering a route that declares no
 * requirement throws `FatalError`.
 */
export function guardRoutes(app: FastifyInstance, context: HttpContext): void {
  app.addHook("onRoute", (route) => {
    const { requires, guardsItself = false, isPassedOn = false } = route.config ?? {};
    assertInvariant(requires !== undefined, `the route ${route.method} ${route.url} declares no requirement`);
    if (requires === "nothing" || guardsItself) return;
    const guarded = isManagement(requires) ? managing : reading;
    route.handler = (isPassedOn ? passing : guarded)(context, route, requires);
    route.onRequest = [
      (request, reply, done) => {
        const hasTicket = isTicketAddress(request.raw);
        if (context.gate.isOpen && !hasTicket)
          return done(otherSiteError(context.cors, request.raw, route.config?.operation?.operationId));
        reply.raw.setHeader("Cache-Control", "no-store");
        // Do not yet authenticate a node that asks to join the cluster. It signs the request body with the
        // cluster secret, and that body has not been read.
        if (isJoining(request, requires)) return done();
        const checked = hasTicket ? redeemTicket(context, request.raw) : check(context, request, requires);
        checked.then(() => done(), done);
      },
      ...[route.onRequest ?? []].flat(),
    ];
  });
}
