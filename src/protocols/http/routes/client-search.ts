/** Routes that search for clients across the whole cluster, and report on a single client. */
import * as z from "zod";
import { clientList, clientReport, ORDERS, STATES } from "../../../services/overview/clients/shapes.js";
import { nodeOf } from "../../../state-machine/effects.js";
import { mayName } from "../access/readable-topics.js";
import { rightsOf } from "../context.js";
import { pageQuery } from "../request/query.js";
import { clientParams } from "./clients.js";
import { type Route, route } from "./route.js";

const SEARCH_LENGTH_MAX = 512;

export const clientSearchRoutes: readonly Route[] = [
  route({
    operationId: "searchClients",
    method: "GET",
    path: "/cluster/clients",
    tag: "operations",
    summary:
      "Finds clients on all nodes: connected ones, sessions that are away, and those that were refused or left",
    requires: "monitor",
    query: {
      search: z
        .string()
        .max(SEARCH_LENGTH_MAX)
        .default("")
        .describe("Any part of a client id, a user or an address, in any case."),
      state: z
        .enum(STATES)
        .optional()
        .describe("`refused` includes connected clients whose message or subscription was refused."),
      sort: z
        .enum(ORDERS)
        .default("lag")
        .describe("A figure sorts highest first; among equals, fresh refusals lead."),
      limit: pageQuery.limit,
    },
    answer: { status: 200, description: "The first matches.", body: clientList.meta({ id: "ClientList" }) },
    async handle({ query: { search, state, sort, limit }, request }, context) {
      const rights = await rightsOf(context, request);
      return context.monitoring.clientFinder.search({ text: search, state, sort, limit }, (name) =>
        mayName(rights(), name),
      );
    },
  }),

  route({
    operationId: "showClient",
    method: "GET",
    path: "/clients/:id",
    tag: "operations",
    summary: "Shows a client from any node, and says why it is not connected",
    requires: "monitor",
    params: clientParams,
    query: {
      edge: z.enum(["mqtt", "sse", "http"]).default("mqtt").describe("The client's protocol."),
      node: z
        .string()
        .optional()
        .describe(
          "Asks this node alone. Each node numbers its own streams, so for `sse` the default is this node, or the edge that the id is of.",
        ),
    },
    answer: {
      status: 200,
      description: "The report, also for an id that no node knows.",
      body: clientReport.meta({ id: "ClientReport" }),
    },
    async handle({ params: { id }, query: { edge, node }, request }, context) {
      const rights = await rightsOf(context, request);
      const ofStream = (): string =>
        nodeOf(context.monitoring.nodeClients.ownerOfStream(id) ?? context.monitoring.facts().nodeId);
      const at = node ?? (edge === "sse" ? ofStream() : undefined);
      return context.monitoring.clientFinder.report({ id, edge }, at, (name) => mayName(rights(), name));
    },
  }),
];
