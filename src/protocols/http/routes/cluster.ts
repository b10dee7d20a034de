/**
 * The /cluster routes: status, membership and leadership. Any node serves them, and forwards changes to the
 * leader.
 */

import * as z from "zod";
import { splitPeer } from "../../../config/peer-address.js";
import { retentionSettingsShape } from "../../../replica/cluster-control.js";
import { consistency } from "../consistency.js";
import { timestamp } from "../message/envelope.js";
import { count, type Route, route, UNLIMITED } from "./route.js";

const MEMBER_ID = /^[1-9][0-9]{0,14}$/;
/**
 * The maximum length of the tag that identifies a data directory. Real tags are a few hexadecimal digits; the
 * limit keeps long client input out of the log.
 */
const TAG_LENGTH_MAX = 64;
/** The errors that any membership change can return, because it is committed through the Raft log. */
const CHANGE_ERRORS = ["no_leader", "shutting_down", "disk_full", "outcome_unknown"] as const;

const memberId = z
  .string()
  .regex(MEMBER_ID, "a positive whole number as text")
  .describe("Never used before or again.");
const peerAddress = z
  .string()
  .refine((peer) => splitPeer(peer) !== undefined, "host:port, IPv6 in brackets")
  .describe("Where peers dial it: `host:port`, IPv6 in brackets.");

const memberParams = {
  id: z
    .string()
    .regex(MEMBER_ID, "a member's id is a positive whole number; GET /cluster lists them")
    .describe("An id that GET /cluster gives."),
};

const memberSchema = z
  .object({
    id: z.string(),
    role: z.enum(["leader", "voter", "learner"]),
    peer: z.string().nullable(),
    alive: z.boolean(),
    matchIndex: count,
    workers: count.describe("Its running workers; 0 also if it does not answer."),
    catchUp: z
      .object({
        by: z.enum(["log", "snapshot"]),
        bytesLeft: count,
        bytesTotal: count,
        secondsLeft: z.int().nullable().describe("`null` while the member does not gain on the leader."),
      })
      .optional(),
  })
  .meta({ id: "Member" });

const edgeSchema = z
  .object({
    name: z.string().describe("New at each start."),
    member: z.string().describe("The id of the member that feeds it."),
    version: z.string(),
    mqtt: z.string().describe("The `host:port` that it listens on; empty while it starts."),
    http: z.string(),
    clients: count,
    lag: count.describe("Entries of the log that its member has applied and the edge has not."),
    since: timestamp.describe("When it connected to this member."),
  })
  .meta({ id: "Edge" });

export const clusterRoutes: readonly Route[] = [
  route({
    operationId: "cluster",
    method: "GET",
    path: "/cluster",
    atOnce: UNLIMITED,
    tag: "cluster",
    summary: "How the cluster is doing, as its leader sees it",
    requires: "monitor",
    query: { consistency },
    answer: {
      status: 200,
      description: "`nodeId` is the node that answers; it asks the leader for the rest.",
      body: z
        .object({
          nodeId: z.string(),
          leaderId: z.string(),
          term: count,
          commitIndex: count,
          appliedIndex: count,
          members: z.array(memberSchema),
          edges: z.array(edgeSchema).describe("Those of the members that answer, by name."),
        })
        .meta({ id: "Cluster" }),
    },
    errors: ["no_leader"],
    async handle({ query }, { cluster, ofMember }) {
      const [status, fed] = await Promise.all([
        cluster.status(query.consistency === "local"),
        ofMember().allEdges(),
      ]);
      const workersOf = (id: string): number => fed.filter((it) => it.isWorker && it.member === id).length;
      const edges = fed.filter(({ isWorker }) => !isWorker);
      return {
        ...status,
        members: status.members.map((member) => ({ ...member, workers: workersOf(member.id) })),
        edges: edges.map(({ name, member, version, mqtt, http, clients, lag, sinceMs: since }) => ({
          name,
          member,
          version,
          mqtt,
          http,
          clients,
          lag,
          since,
        })),
      };
    },
  }),

  route({
    operationId: "addMember",
    method: "POST",
    path: "/cluster/members",
    tag: "cluster",
    summary: "Adds a node: first a learner, then a voter when it has caught up",
    requires: "admin-or-node",
    body: z
      .strictObject({
        id: memberId,
        peer: peerAddress,
        tag: z
          .string()
          .max(TAG_LENGTH_MAX)
          .regex(/^[\x21-\x7e]*$/, "printable ASCII")
          .optional()
          .describe("Of its data directory; left out for a node that is not there yet."),
        learner: z.boolean().default(false).describe("Never votes."),
      })
      .meta({ id: "NewMember" }),
    answer: {
      status: 201,
      description: "It is a learner. Asking again for the same node gives the same answer.",
      body: z
        .object({
          clusterId: z.string(),
          members: z.array(z.object({ id: memberId, peer: peerAddress, role: z.string() })),
          retention: retentionSettingsShape
            .optional()
            .describe("The settings that the new node uses unless it has its own."),
        })
        .meta({ id: "JoinTicket" }),
    },
    errors: ["member_exists", ...CHANGE_ERRORS],
    handle({ body: { id, peer, tag = "", learner }, request }, { audit, cluster }) {
      audit.note(request, [`add ${learner ? "learner" : "member"} ${id} at ${peer}`]);
      return cluster.addMember({ id, peer, tag, wantsVote: !learner });
    },
  }),

  route({
    operationId: "removeMember",
    method: "DELETE",
    path: "/cluster/members/:id",
    tag: "cluster",
    summary: "Removes a node for good: it stops, and its id is never used again",
    requires: "admin",
    params: memberParams,
    answer: { status: 204, description: "It is out." },
    errors: ["member_unknown", "change_pending", "quorum_at_risk", ...CHANGE_ERRORS],
    handle: ({ params }, { cluster }) => cluster.removeMember(params.id),
  }),

  route({
    operationId: "promoteMember",
    method: "POST",
    path: "/cluster/members/:id/promote",
    tag: "cluster",
    summary: "Gives a learner a vote as soon as it has caught up",
    requires: "admin",
    params: memberParams,
    answer: {
      status: 200,
      description: "It will vote.",
      body: z.object({ id: memberId }).meta({ id: "MemberId" }),
    },
    errors: ["member_unknown", "change_pending", ...CHANGE_ERRORS],
    async handle({ params: { id } }, { cluster }) {
      await cluster.promoteMember(id);
      return { id };
    },
  }),

  route({
    operationId: "transferLeadership",
    method: "POST",
    path: "/cluster/leader",
    tag: "cluster",
    summary: "Hands the leadership to a voter: the one that is named, or the one that is furthest",
    requires: "admin",
    body: z.strictObject({ id: memberId.optional() }).meta({ id: "NewLeader" }).optional(),
    answer: {
      status: 200,
      description: "Who leads now.",
      body: z.object({ leaderId: memberId }).meta({ id: "LeaderId" }),
    },
    errors: ["member_unknown", "no_leader", "transfer_failed"],
    async handle({ body, request }, { audit, cluster }) {
      const id = body?.id ?? null;
      if (id !== null) audit.note(request, [`hand the leadership to ${id}`]);
      return { leaderId: await cluster.transferLeadership(id) };
    },
  }),
];
