/** The /damage routes, which report and handle damaged files on the member that serves the request. */
import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import { damagedFile, damageReport } from "../../../services/overview/health/damage.ts";
import { countSchema, type Route, route } from "./route.ts";

const NAME_LENGTH_MAX = 256;

const reportSchema = damageReport.meta({ id: "DamageReport" });

export const damageRoutes: readonly Route[] = [
  route({
    operationId: "damage",
    method: "GET",
    path: "/damage",
    tag: "operations",
    summary: "Lists this node's damaged files and the messages that it cannot read",
    requires: "admin",
    response: { status: 200, description: "The damage that the node has found so far.", body: reportSchema },
    errors: ["no_leader"],
    handle: (_call, { ofMember }) => ofMember().damage.report(),
  }),

  route({
    operationId: "checkFiles",
    method: "POST",
    path: "/damage/check",
    tag: "operations",
    summary: "Starts an integrity check of all of this node's files",
    requires: "admin",
    response: {
      status: 200,
      description: "The check has started. GET /damage reports `checking` until it finishes.",
      body: reportSchema,
    },
    errors: ["no_leader"],
    handle(_call, { ofMember }) {
      ofMember().damage.check();
      return ofMember().damage.report();
    },
  }),

  route({
    operationId: "giveUpDamage",
    method: "POST",
    path: "/damage/give-up",
    tag: "operations",
    summary: "Accepts the loss of a file's damaged messages when no member has an intact copy",
    requires: "admin",
    body: z
      .strictObject({
        nodeId: z.string().max(NAME_LENGTH_MAX),
        path: z.string().max(NAME_LENGTH_MAX),
        messages: countSchema.describe("The maximum number of messages to give up as lost."),
      })
      .describe("The node, file and message count, as reported by GET /damage.")
      .meta({ id: "GiveUp" }),
    response: {
      status: 200,
      description: "The lost messages, which are now reported to readers as a gap.",
      body: damagedFile.pick({ messages: true, holes: true }).meta({ id: "GivenUp" }),
    },
    errors: ["give_up_refused", "no_leader"],
    handle({ body: { nodeId, path, messages }, request }, { audit, ofMember }) {
      audit.note(request, [`give up ${messages} messages of ${path} at node ${nodeId}`]);
      // Declare the corrupt file's messages lost only if the request names this node. A load balancer may
      // have routed it to the wrong node, which could have a file of the same name.
      if (nodeId !== ofMember().damage.report().nodeId)
        throw new JangadaError("give_up_refused", "this is another node: use the damaged node's own address");
      return ofMember().damage.giveUp(path, messages);
    },
  }),
];
