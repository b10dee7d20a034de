/** /clients: this node's connections of all protocols. */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { JangadaError } from "../../../errors.js";
import { NO_LAG } from "../../../overview/lags.js";
import type { HttpPublisher } from "../../../overview/meters.js";
import { inTurns } from "../../../overview/pacing.js";
import { clientKey } from "../../../overview/report.js";
import type { ConnectedClient } from "../../edge.js";
import { mayName } from "../access/readable-topics.js";
import { managed, rightsOf } from "../context.js";
import { timestamp } from "../message/envelope.js";
import { type AskedPage, keyOfCursor, nextCursor, type Page, pageOf, pageQuery } from "../request/query.js";
import { lagFields, rate, sortBy } from "./ranking.js";
import { NO_CONTENT, type Route, type RouteContext, route, WRITE_ERRORS } from "./route.js";

export const clientParams = {
  id: z.string().describe("A client id, percent-encoded. `.` and `..` can stand only in the query."),
};
export const userName = z.string().describe("Empty without a login.");
export const READABLE_ONLY = "Only the filters that the login may read wholly.";

const clientSchema = z
  .object({
    id: z.string(),
    edge: z.enum(["mqtt", "sse", "http"]).describe("`http` only with `sort`."),
    protocol: z
      .enum(["3.1", "3.1.1", "5.0", "HTTP/1.0", "HTTP/1.1", "HTTP/2"])
      .optional()
      .describe("The version of MQTT, or that of HTTP for a stream."),
    user: userName,
    address: z.string(),
    connectedAt: timestamp,
    subscriptions: z.array(z.string()).describe(READABLE_ONLY),
    rates: z.object({ messagesIn: rate, bytesIn: rate, messagesOut: rate, bytesOut: rate }),
    ...lagFields,
    behind: z.boolean(),
  })
  .meta({ id: "Client" });

function pageByKey({ cursor, limit }: AskedPage, keys: readonly string[]): Page<string> {
  const after = keyOfCursor(cursor, (key) => key.includes("\n"));
  return pageOf(keys.filter((key) => after === null || key > after).sort(), limit, (key) => key);
}

/** Ends an MQTT client's connection. False when there is none on any node. */
async function disconnectMqtt(
  context: RouteContext,
  request: IncomingMessage,
  clientId: string,
): Promise<boolean> {
  // Without such a client here, `kick` would end a stream of the same id.
  const mayKick =
    !context.streams.has(clientId) ||
    context.clients().some(({ id, edge }) => id === clientId && edge === "mqtt");
  if (mayKick && context.kick(clientId)) return true;
  await context.cluster.readBarrier();
  const session = context.broker.sessionOf(clientId);
  if (session === undefined || session.owner === null) return false;
  await managed(context, request, { kind: "displace-session", clientId, forget: false });
  return true;
}

export const clientRoutes: readonly Route[] = [
  route({
    operationId: "clients",
    method: "GET",
    path: "/clients",
    tag: "operations",
    summary: "Who is connected to this node, over all protocols",
    requires: "monitor",
    query: { ...pageQuery, sort: sortBy(["id", "messagesIn", "bytesIn", "messagesOut", "bytesOut", "lag"]) },
    answer: {
      status: 200,
      description: "A page, by id.",
      body: z.object({ clients: z.array(clientSchema), next: nextCursor }).meta({ id: "ClientPage" }),
    },
    async handle({ query, request }, context) {
      const { meters, overview, rankings } = context;
      const { sort } = query;
      const rights = await rightsOf(context, request);
      const lags = await overview.lags.ofConnections();
      // The plain list is of connections, each of which can be disconnected.
      const publishers = sort === undefined ? [] : meters.httpPublishers.values();
      const all = new Map<string, ConnectedClient | HttpPublisher>();
      await inTurns([...context.clients(), ...publishers], (client) => all.set(clientKey(client), client));
      const { rows, next } =
        sort === undefined || sort === "id"
          ? pageByKey(query, [...all.keys()])
          : await rankings.clients.page(query, (visit) =>
              inTurns(all, ([key, { meter }]) =>
                visit(key, (sort === "lag" ? lags.get(key)?.lag : meter?.[sort]) ?? 0),
              ),
            );
      const { seconds } = meters;
      const clients = rows.flatMap((key) => {
        const client = all.get(key);
        if (client === undefined) return [];
        const { connectedAtMs: connectedAt, ...view } = client.view();
        const rates = meters.rates(client.meter, seconds);
        const filters = "subscriptions" in view ? view.subscriptions : [];
        const subscriptions = filters.filter((name) => mayName(rights(), name));
        return { behind: false, ...view, subscriptions, connectedAt, rates, ...(lags.get(key) ?? NO_LAG) };
      });
      return { clients, next };
    },
  }),

  route({
    operationId: "kickClient",
    method: "DELETE",
    path: "/clients/:id",
    tag: "operations",
    summary: "Disconnects a client; one of MQTT on whichever node it is",
    requires: "admin",
    params: clientParams,
    query: {
      edge: z
        .enum(["mqtt", "sse"])
        .optional()
        .describe("Where both have the id; without it, the stream is ended."),
    },
    answer: NO_CONTENT,
    errors: ["not_found", ...WRITE_ERRORS],
    async handle({ params: { id }, query: { edge }, request }, context) {
      // The stream comes first: the node chose its id, and an MQTT client may choose the same one to shield it.
      const isEnded =
        (edge !== "mqtt" && context.streams.kick(id)) ||
        (edge !== "sse" && (await disconnectMqtt(context, request, id)));
      if (!isEnded)
        throw new JangadaError(
          "not_found",
          "there is no client of that id; GET /clients and GET /sessions list them",
        );
    },
  }),
];
