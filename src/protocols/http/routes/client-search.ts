/** Routes that search for clients across the whole cluster, and report on a single client. */
import * as z from "zod";
import { clientList, clientReport, ORDERS, STATES } from "../../../services/overview/clients/shapes.ts";
import { nodeOfProcess } from "../../../state-machine/effects.ts";
import { mayName } from "../access/readable-topics.ts";
import { requestPermissionsOf } from "../context.ts";
import { pageQuery } from "../request/query.ts";
import { clientParams } from "./clients.ts";
import { type Route, route } from "./route.ts";

const SEARCH_LENGTH_MAX = 512;

export const clientSearchRoutes: readonly Route[] = [
  route({
    operationId: "searchClients",
    method: "GET",
    path: "/cluster/clients",
    tag: "operations",
    summary:
      "Searches all nodes for clients: connected clients, offline sessions, and clients that were refused or have disconnected",
    requires: "monitor",
    query: {
      search: z
        .string()
        .max(SEARCH_LENGTH_MAX)
        .default("")
        .describe("A case-insensitive substring of a client id, user name or address."),
      state: z
        .enum(STATES)
        .optional()
        .describe(
          "Returns only clients in this state. `refused` includes connected clients whose message or subscription was refused.",
        ),
      sort: z
        .enum(ORDERS)
        .default("lag")
        .describe(
          "The sort order. Statistics sort highest first, and recently refused clients come first in a tie.",
        ),
      limit: pageQuery.limit,
    },
    response: {
      status: 200,
      description: "The first `limit` matching clients.",
      body: clientList.meta({ id: "ClientList" }),
    },
    async handle({ query: { search, state, sort, limit }, request }, context) {
      const permissions = await requestPermissionsOf(context, request);
      return context.monitoring.clientFinder.search({ text: search, state, sort, limit }, (name) =>
        mayName(permissions(), name),
      );
    },
  }),

  route({
    operationId: "showClient",
    method: "GET",
    path: "/clients/:id",
    tag: "operations",
    summary: "Shows a client on any node, and explains why if it is not connected",
    requires: "monitor",
    params: clientParams,
    query: {
      edge: z
        .enum(["mqtt", "sse", "http"])
        .default("mqtt")
        .describe("The client's protocol. Despite its name, this parameter is unrelated to edge nodes."),
      node: z
        .string()
        .optional()
        .describe(
          "Queries only this node. Stream ids are assigned per node, so for `sse` the default is the responding node, or the edge that assigned the id.",
        ),
    },
    response: {
      status: 200,
      description: "The report on the client. It is returned even if no node knows the id.",
      body: clientReport.meta({ id: "ClientReport" }),
    },
    async handle({ params: { id }, query: { edge, node }, request }, context) {
      const permissions = await requestPermissionsOf(context, request);
      const ofStream = (): string =>
        nodeOfProcess(context.monitoring.nodeClients.ownerOfStream(id) ?? context.monitoring.facts().nodeId);
      const at = node ?? (edge === "sse" ? ofStream() : undefined);
      return context.monitoring.clientFinder.report({ id, edge }, at, {
        mayRead: (name) => mayName(permissions(), name),
        readBarrier: context.broker.status().leaderId === "" ? null : () => context.cluster.readBarrier(),
      });
    },
  }),
];
