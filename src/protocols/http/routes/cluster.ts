/**
 * The /cluster routes: status, membership and leadership. Any node serves them, and forwards changes to the
 * leader.
 */

import * as z from "zod";
import { splitPeer } from "../../../config/peer-address.ts";
import { retentionSettingsShape } from "../../../replica/cluster-control.ts";
import { toleranceSchema } from "../../../services/overview/members/tolerance.ts";
import { consistency } from "../consistency.ts";
import { timestamp } from "../message/envelope.ts";
import { countSchema, type Route, route, UNLIMITED } from "./route.ts";

const MEMBER_ID = /^[1-9][0-9]{0,14}$/;
/**
 * The maximum length accepted for the identifier of a member's data directory. Real identifiers are a few
 * hexadecimal digits. The limit stops a client from getting a long string written to the log.
 */
const TAG_LENGTH_MAX = 64;
/** The errors that any membership change can return, because it is committed through the Raft log. */
const CHANGE_ERRORS = ["no_leader", "shutting_down", "disk_full", "outcome_unknown"] as const;

const memberId = z
  .string()
  .regex(MEMBER_ID, "a positive whole number as text")
  .describe("The member's id. Ids are never reused.");
const peerAddress = z
  .string()
  .refine((peer) => splitPeer(peer) !== undefined, "host:port, IPv6 in brackets")
  .describe("The address that other members connect to: `host:port`, with IPv6 in brackets.");

const memberParams = {
  id: z
    .string()
    .regex(MEMBER_ID, "a member's id is a positive whole number; GET /cluster lists them")
    .describe("The member's id, as listed by GET /cluster."),
};

const memberSchema = z
  .object({
    id: z.string(),
    role: z.enum(["leader", "voter", "learner"]),
    peer: z.string().nullable(),
    alive: z.boolean(),
    matchIndex: countSchema,
    workers: countSchema.describe(
      "The number of running worker processes. 0 if the member does not respond.",
    ),
    catchUp: z
      .object({
        by: z.enum(["log", "snapshot"]),
        bytesLeft: countSchema,
        bytesTotal: countSchema,
        secondsLeft: z
          .int()
          .nullable()
          .describe("The estimated time to catch up. Null while the member is not gaining on the leader."),
      })
      .optional(),
  })
  .meta({ id: "Member" });

const edgeSchema = z
  .object({
    name: z.string().describe("The edge's name, which changes at each startup."),
    member: z.string().describe("The id of the member that the edge replicates from."),
    version: z.string(),
    mqtt: z.string().describe("The `host:port` on which the edge listens for MQTT. Empty during startup."),
    http: z.string(),
    clients: countSchema,
    lag: countSchema.describe("The number of log entries that the member has applied but the edge has not."),
    since: timestamp.describe("When the edge connected to its member."),
  })
  .meta({ id: "Edge" });

export const clusterRoutes: readonly Route[] = [
  route({
    operationId: "cluster",
    method: "GET",
    path: "/cluster",
    atOnce: UNLIMITED,
    tag: "cluster",
    summary: "Shows the cluster's status, as seen by the leader",
    requires: "monitor",
    query: { consistency },
    response: {
      status: 200,
      description:
        "The cluster's status. `nodeId` is the responding node, which gets the rest from the leader.",
      body: z
        .object({
          clusterId: z
            .string()
            .describe("The same on all members. A cluster that is restored or recovered gets a new id."),
          nodeId: z.string(),
          leaderId: z.string(),
          term: countSchema,
          commitIndex: countSchema,
          appliedIndex: countSchema,
          members: z.array(memberSchema),
          edges: z.array(edgeSchema).describe("The edges of all members that responded, sorted by name."),
          tolerance: toleranceSchema.optional(),
        })
        .meta({ id: "Cluster" }),
    },
    errors: ["no_leader"],
    async handle({ query }, { cluster, ofMember, monitoring }) {
      const [status, fed, { tolerance }] = await Promise.all([
        cluster.status(query.consistency === "local"),
        ofMember().allEdges(),
        monitoring.overview.diagnosis(),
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
        tolerance,
      };
    },
  }),

  // The Helm chart calls this before an upgrade. It is a POST because the proof of the secret signs a body.
  route({
    operationId: "checkCluster",
    method: "POST",
    path: "/cluster/check",
    tag: "cluster",
    summary: "Shows the cluster's version, voters and fault tolerance, for a check before an upgrade",
    requires: "admin-or-node",
    body: z.strictObject({}).meta({ id: "ClusterCheck" }),
    response: {
      status: 200,
      description: "The member accepts the credentials. Nothing was changed.",
      body: z
        .object({
          behaviour: countSchema.describe("The current cluster version."),
          nextBehaviour: countSchema.describe(
            "The version to which the cluster is about to rise, because all members allow it. Otherwise the current one.",
          ),
          voters: countSchema,
          tolerance: toleranceSchema.optional(),
        })
        .meta({ id: "CheckedCluster" }),
    },
    errors: ["no_leader"],
    async handle(_call, { broker, cluster, monitoring }) {
      const { members } = await cluster.status(false);
      const voters = members.filter(({ role }) => role !== "learner").length;
      const common = await cluster.commonVersion();
      const behaviour = broker.state.clusterVersion;
      const { tolerance } = await monitoring.overview.diagnosis();
      return { behaviour, nextBehaviour: Math.max(behaviour, common ?? 0), voters, tolerance };
    },
  }),

  route({
    operationId: "addMember",
    method: "POST",
    path: "/cluster/members",
    tag: "cluster",
    summary: "Adds a member, which starts as a learner and becomes a voter once it has caught up",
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
          .describe(
            "The tag that identifies the node's data directory. Omit it if the node does not exist yet.",
          ),
        learner: z.boolean().default(false).describe("If true, the node remains a non-voting learner."),
      })
      .meta({ id: "NewMember" }),
    response: {
      status: 201,
      description:
        "The node was added as a learner. Repeating the request for the same node returns the same response.",
      body: z
        .object({
          clusterId: z.string(),
          members: z.array(z.object({ id: memberId, peer: peerAddress, role: z.string() })),
          retention: retentionSettingsShape
            .optional()
            .describe("The retention settings that the new node uses unless it has its own."),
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
    summary: "Removes a member permanently; the node stops, and its id is never reused",
    requires: "admin",
    params: memberParams,
    response: { status: 204, description: "The member was removed." },
    errors: ["member_unknown", "change_pending", "quorum_at_risk", ...CHANGE_ERRORS],
    handle: ({ params }, { cluster }) => cluster.removeMember(params.id),
  }),

  route({
    operationId: "promoteMember",
    method: "POST",
    path: "/cluster/members/:id/promote",
    tag: "cluster",
    summary: "Promotes a learner to a voter as soon as it has caught up",
    requires: "admin",
    params: memberParams,
    response: {
      status: 200,
      description: "The member will become a voter.",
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
    summary: "Transfers leadership to the given voter, or by default to the fittest one",
    requires: "admin",
    body: z.strictObject({ id: memberId.optional() }).meta({ id: "NewLeader" }).optional(),
    response: {
      status: 200,
      description: "The id of the new leader.",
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
