/** The /damage routes, which report and handle damaged files on the member that serves the request. */
import * as z from "zod";
import { JangadaError } from "../../../base/errors.js";
import { damagedFile, damageReport } from "../../../services/overview/damage.js";
import { count, type Route, route } from "./route.js";

const NAME_LENGTH_MAX = 256;

const reportSchema = damageReport.meta({ id: "DamageReport" });

export const damageRoutes: readonly Route[] = [
  route({
    operationId: "damage",
    method: "GET",
    path: "/damage",
    tag: "operations",
    summary: "This node's damaged files, and the messages that it cannot read",
    requires: "admin",
    answer: { status: 200, description: "What the node has found so far.", body: reportSchema },
    errors: ["no_leader"],
    handle: (_call, { ofMember }) => ofMember().damage.report(),
  }),

  route({
    operationId: "checkFiles",
    method: "POST",
    path: "/damage/check",
    tag: "operations",
    summary: "Makes this node read all its files now",
    requires: "admin",
    answer: {
      status: 200,
      description: "It has begun. GET /damage has `checking` until it ends.",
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
    summary: "Gives up the damaged messages of one file, of which no member has a sound copy",
    requires: "admin",
    body: z
      .strictObject({
        nodeId: z.string().max(NAME_LENGTH_MAX),
        path: z.string().max(NAME_LENGTH_MAX),
        messages: count.describe("No more than these are given up."),
      })
      .describe("All three as in GET /damage.")
      .meta({ id: "GiveUp" }),
    answer: {
      status: 200,
      description: "The messages for which readers get a gap from now on.",
      body: damagedFile.pick({ messages: true, holes: true }).meta({ id: "GivenUp" }),
    },
    errors: ["give_up_refused", "upgrade_pending", "no_leader"],
    handle({ body: { nodeId, path, messages }, request }, { audit, ofMember }) {
      audit.note(request, [`give up ${messages} messages of ${path} at node ${nodeId}`]);
      // Check the node id: a load balancer may send the request to another node that has a file of the same
      // name.
      if (nodeId !== ofMember().damage.report().nodeId)
        throw new JangadaError("give_up_refused", "this is another node: use the damaged node's own address");
      return ofMember().damage.giveUp(path, messages);
    },
  }),
];
