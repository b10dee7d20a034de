/**
 * Holds every route to the requirement that it declares. A request is checked before its body is read, and again after its waits: a management act
 * just before it is done, a read just before it is answered.
 */
import type { FastifyInstance, FastifyRequest, RouteOptions } from "fastify";
import { NO_LOGIN } from "../../../base/access/model.js";
import { assertInvariant, JangadaError } from "../../../base/errors.js";
import { isJoinProof, JOIN_PROOF_HEADER } from "../../../services/security/join-proof.js";
import type { Actor } from "../access/audit.js";
import { assertMet, isRefusal, type Requirement } from "../access/requirement.js";
import { redeemTicket } from "../access/ticket-scope.js";
import { type HttpContext, isReading } from "../context.js";
import { isTicketAddress } from "../request/ticket-address.js";
import { storedNameOf } from "../request/topic-path.js";

declare module "fastify" {
  interface FastifyContextConfig {
    readonly requires?: Requirement;
    /** The route takes the request away from fastify and asks the guard itself. */
    readonly guardsItself?: boolean;
    /** An edge passes the request on to its member. */
    readonly isPassedOn?: boolean;
  }
}

type Handler = RouteOptions["handler"];

const JOINING_NODE: Actor = { user: "", issuer: "", by: "cluster-secret" };

/** The acts that an open node writes to its audit log too. */
const ALWAYS_AUDITED = /^\/(?:access|backup|consumers|retention)/;

function isManagement(requirement: Requirement): boolean {
  return requirement === "admin" || requirement === "admin-or-node";
}

function isJoining({ headers }: FastifyRequest, requirement: Requirement): boolean {
  return requirement === "admin-or-node" && headers[JOIN_PROOF_HEADER] !== undefined;
}

function joiningNode({ clusterSecret }: HttpContext, { body, headers }: FastifyRequest): Actor {
  const proof = String(headers[JOIN_PROOF_HEADER]);
  if (clusterSecret !== null && Buffer.isBuffer(body) && isJoinProof(proof, clusterSecret, body))
    return JOINING_NODE;
  throw new JangadaError("login_failed", "this member has another cluster secret, or none");
}

async function check(
  context: HttpContext,
  request: FastifyRequest,
  requirement: Requirement,
): Promise<Actor> {
  const { audit, gate, guard } = context;
  const { raw } = request;
  const topic = requirement === "read" || requirement === "write" ? storedNameOf(raw.url ?? "") : "";
  let actor: Actor = NO_LOGIN;
  try {
    if (isJoining(request, requirement)) return joiningNode(context, request);
    await guard.admit(raw, (login) => {
      actor = login;
      assertMet(gate, login, requirement, topic);
    });
    return actor;
  } catch (error) {
    if (isRefusal(error) && (isManagement(requirement) || error.code === "login_failed"))
      audit.refused(raw, actor, error.code);
    throw error;
  }
}

function managing(context: HttpContext, { handler, url }: RouteOptions, requirement: Requirement): Handler {
  return async function (request, reply) {
    if (context.gate.isOpen && !ALWAYS_AUDITED.test(url)) return handler.call(this, request, reply);
    // A node that is behind must neither obey a dismissed administrator nor show old rules.
    await context.cluster.readBarrier();
    const actor = await check(context, request, requirement);
    // Of the reads only the export is an act: it has the password hashes.
    if (isReading(request.method) && url !== "/access") return handler.call(this, request, reply);
    const end = context.audit.begin(request.raw, actor);
    try {
      const answer = await handler.call(this, request, reply);
      end("done");
      return answer;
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
      // Also in place of an error, which may tell whether a topic exists. A stream has answered already and is watched from then on.
      if (!context.gate.isOpen && !reply.sent) {
        reply.raw.setHeader("Cache-Control", "no-store");
        await check(context, request, requirement);
      }
    }
  };
}

/** The member checks again and writes the audit line. It may be open while this edge is not, so the edge must check too. */
function passing(context: HttpContext, { handler }: RouteOptions, requirement: Requirement): Handler {
  return async function (request, reply) {
    if (!context.gate.isOpen) await check(context, request, requirement);
    return handler.call(this, request, reply);
  };
}

/** Guards all routes that are added from here on. Adding one without a requirement throws `FatalError`. */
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
        if (context.gate.isOpen && !hasTicket) return done();
        reply.raw.setHeader("Cache-Control", "no-store");
        // The proof of a joining node covers the body, which is not read yet.
        if (isJoining(request, requires)) return done();
        const checked = hasTicket ? redeemTicket(context, request.raw) : check(context, request, requires);
        checked.then(() => done(), done);
      },
      ...[route.onRequest ?? []].flat(),
    ];
  });
}
