/** /cluster: status, membership and leadership. Any node answers, and forwards changes to the leader. */
import type { FastifyInstance, FastifyRequest } from "fastify";
import * as z from "zod";
import { splitPeer } from "../../config/peer-address.js";
import { JangadaError } from "../../errors.js";
import { requires } from "./access/requirement.js";
import { isLocalRead } from "./consistency.js";
import type { HttpContext } from "./context.js";
import { bodyOf, hasBody } from "./json-body.js";
import { schemas } from "./schemas-cluster.js";
import { decodeSegment, pathBelow } from "./topic-path.js";

const MEMBERS_PREFIX = "/cluster/members/";
/** A tag is a few hexadecimal digits; the limit keeps long client input out of the log. */
const TAG_LENGTH_MAX = 64;

const memberId = z.string().regex(/^[1-9]\d{0,14}$/, "a positive whole number as text");
const memberBody = z.strictObject({
  id: memberId,
  peer: z.string().refine((peer) => splitPeer(peer) !== undefined, "host:port, IPv6 in brackets"),
  tag: z
    .string()
    .max(TAG_LENGTH_MAX)
    .regex(/^[\x21-\x7e]*$/, "printable ASCII")
    .optional(),
  learner: z.boolean().optional(),
});
const leaderBody = z.strictObject({ id: memberId.optional() });

/** The member id in the path. Throws `invalid_request` if it is malformed. */
function memberOf(request: FastifyRequest): string {
  const [segment = ""] = pathBelow(MEMBERS_PREFIX, request.raw.url ?? "").split("/");
  const id = decodeSegment(segment);
  if (memberId.safeParse(id).success) return id;
  throw new JangadaError(
    "invalid_request",
    "a member's id is a positive whole number; GET /cluster lists them",
  );
}

export function addClusterRoutes(app: FastifyInstance, { audit, cluster }: HttpContext): void {
  app.get("/cluster", requires("monitor", schemas.cluster), (request) =>
    cluster.status(isLocalRead(request.raw.url ?? "")),
  );

  app.post("/cluster/members", requires("admin-or-node", schemas.addMember), async (request, reply) => {
    const { id, peer, tag = "", learner = false } = bodyOf(request, memberBody);
    audit.note(request.raw, [`add ${learner ? "learner" : "member"} ${id} at ${peer}`]);
    const ticket = await cluster.addMember({ id, peer, tag, wantsVote: !learner });
    reply.code(201);
    return ticket;
  });

  app.delete("/cluster/members/:id", requires("admin", schemas.removeMember), async (request, reply) => {
    await cluster.removeMember(memberOf(request));
    reply.code(204);
  });

  app.post("/cluster/members/:id/promote", requires("admin", schemas.promoteMember), async (request) => {
    const id = memberOf(request);
    await cluster.promoteMember(id);
    return { id };
  });

  app.post("/cluster/leader", requires("admin", schemas.transferLeadership), async (request) => {
    const { id = null } = hasBody(request) ? bodyOf(request, leaderBody) : {};
    if (id !== null) audit.note(request.raw, [`hand the leadership to ${id}`]);
    return { leaderId: await cluster.transferLeadership(id) };
  });
}
