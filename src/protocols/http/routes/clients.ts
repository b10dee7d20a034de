/** The /clients routes, which list this node's connections of all protocols and disconnect clients. */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import type { NodeClients } from "../../../services/overview/clients/node-clients.ts";
import { nodeOfProcess } from "../../../state-machine/effects.ts";
import { mayName } from "../access/readable-topics.ts";
import { requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { timestamp } from "../message/envelope.ts";
import {
  keyOfCursor,
  type ListPage,
  nextCursor,
  type PageRequest,
  pageOf,
  pageQuery,
} from "../request/query.ts";
import { lagFields, rate, sortBy } from "./ranking.ts";
import { NO_CONTENT, type Route, type RouteContext, route, WRITE_ERRORS } from "./route.ts";

export const clientParams = {
  id: z
    .string()
    .describe("A client id, percent-encoded. The ids `.` and `..` can only be passed in the query."),
};
export const userName = z.string().describe("The user name. Empty for an unauthenticated client.");
export const READABLE_ONLY = "The subscriptions, limited to the filters that the caller may read in full.";

const clientSchema = z
  .object({
    id: z.string(),
    edge: z
      .enum(["mqtt", "sse", "http"])
      .describe("The client's protocol. HTTP publishers (`http`) are listed only if `sort` is given."),
    protocol: z
      .enum(["3.1", "3.1.1", "5.0", "HTTP/1.0", "HTTP/1.1", "HTTP/2"])
      .optional()
      .describe("The MQTT version, or the HTTP version for a stream."),
    user: userName,
    address: z.string(),
    connectedAt: timestamp,
    subscriptions: z.array(z.string()).describe(READABLE_ONLY),
    rates: z.object({ messagesIn: rate, bytesIn: rate, messagesOut: rate, bytesOut: rate }),
    ...lagFields,
    behind: z.boolean(),
  })
  // Rename the type for Go, because oapi-codegen already generates a type called `Client`.
  .meta({ id: "Client", "x-go-name": "ConnectedClient" });

const unanswered = z
  .array(z.string())
  .optional()
  .describe(
    "Contains this node's id if one of its worker processes did not respond. That worker's clients are then missing from the list.",
  );

async function pageByKey(
  nodeClients: NodeClients,
  { cursor, limit }: PageRequest,
  withPublishers: boolean,
  processes: Set<string>,
): Promise<ListPage<string>> {
  const after = keyOfCursor(cursor, (key) => key.includes("\n")) ?? "";
  const keys = await nodeClients.keys({ after, limit: limit + 1, withPublishers }, processes);
  return pageOf(keys, limit, (key) => key);
}

/**
 * Disconnects the SSE client with this `id`, and returns whether it was connected. If another process serves
 * the client, that process is asked to do it. The process is derived from `id` if possible, and is otherwise
 * given by `node`.
 */
async function disconnectStream(
  context: RouteContext,
  id: string,
  node: string | undefined,
): Promise<boolean> {
  const { streams } = context;
  const { nodeClients } = context.monitoring;
  const at = nodeClients.ownerOfStream(id) ?? node;
  if (at === undefined) return streams.kick(id);
  const isEnded = await nodeClients.kickAt(at, { id, edge: "sse" });
  if (isEnded === null)
    throw new JangadaError(
      "outcome_unknown",
      `node ${nodeOfProcess(at)} has the stream and does not respond; try again`,
    );
  return isEnded;
}

/** Disconnects an MQTT client. Returns false if the client is not connected to any node. */
async function disconnectMqtt(
  context: RouteContext,
  request: IncomingMessage,
  clientId: string,
): Promise<boolean> {
  // The `kick` call below disconnects a client of this process by id, whether it uses MQTT or SSE. Skip the
  // call if only an SSE client has this id here, because it would be disconnected in place of the MQTT
  // client.
  const mayKick =
    !context.streams.has(clientId) ||
    context.monitoring.clients().some(({ id, edge }) => id === clientId && edge === "mqtt");
  if (mayKick && context.monitoring.kick(clientId)) return true;
  // If the client is connected to one of this node's worker processes, ask that worker to disconnect it.
  // Unlike the replicated command below, this works without a leader.
  const { broker } = context;
  const { nodeClients } = context.monitoring;
  const owner = broker.state.sessions.byClientId(clientId)?.owner?.node ?? "";
  if (nodeClients.processes().has(owner) && (await nodeClients.kickAt(owner, { id: clientId, edge: "mqtt" })))
    return true;
  await context.cluster.readBarrier();
  const session = context.broker.state.sessions.byClientId(clientId);
  if (session === undefined || session.owner === null) return false;
  await submitAsAdmin(context, request, { kind: "displace-session", clientId, forget: false });
  return true;
}

export const clientRoutes: readonly Route[] = [
  route({
    operationId: "clients",
    method: "GET",
    path: "/clients",
    tag: "operations",
    summary: "Lists the clients connected to this node, over all protocols",
    requires: "monitor",
    query: { ...pageQuery, sort: sortBy(["id", "messagesIn", "bytesIn", "messagesOut", "bytesOut", "lag"]) },
    response: {
      status: 200,
      description: "A page of clients, sorted by id by default.",
      body: z
        .object({ clients: z.array(clientSchema), next: nextCursor, unanswered })
        .meta({ id: "ClientPage" }),
    },
    async handle({ query, request }, context) {
      const { rankings } = context;
      const { nodeClients } = context.monitoring;
      const { sort } = query;
      const permissions = await requestPermissionsOf(context, request);
      const processes = nodeClients.processes();
      const asked = processes.size;
      // Fetch one page of clients, ordered by id or by the statistic named in `?sort=`. Clients that only
      // publish over HTTP are included only if `?sort=` is given. The default list is limited to clients that
      // an administrator can disconnect.
      const { rows, next } =
        sort === undefined || sort === "id"
          ? await pageByKey(nodeClients, query, sort === "id", processes)
          : await rankings.clients.page(query, (visit) => nodeClients.measure(sort, visit, processes));
      const clients = (await nodeClients.rows(rows, processes)).map((row) => ({
        ...row,
        subscriptions: row.subscriptions.filter((name) => mayName(permissions(), name)),
      }));
      return {
        clients,
        next,
        ...(processes.size < asked && { unanswered: [context.monitoring.facts().nodeId] }),
      };
    },
  }),

  route({
    operationId: "kickClient",
    method: "DELETE",
    path: "/clients/:id",
    tag: "operations",
    summary: "Disconnects a client from any node or edge",
    requires: "admin",
    params: clientParams,
    query: {
      edge: z
        .enum(["mqtt", "sse"])
        .optional()
        .describe(
          "The client's protocol, for when an MQTT client and a stream have the same id. By default, the stream is closed.",
        ),
      node: z
        .string()
        .optional()
        .describe(
          "The node that serves the stream, since stream ids are assigned per node. Defaults to this node.",
        ),
    },
    response: NO_CONTENT,
    errors: ["not_found", ...WRITE_ERRORS],
    async handle({ params: { id }, query: { edge, node }, request }, context) {
      // If an event stream and an MQTT client have the same id, disconnect the stream. MQTT clients choose
      // their own ids. If they came first, someone could protect a stream from being closed by connecting an
      // MQTT client with its id.
      const isEnded =
        (edge !== "mqtt" && (await disconnectStream(context, id, node))) ||
        (edge !== "sse" && (await disconnectMqtt(context, request, id)));
      if (!isEnded)
        throw new JangadaError(
          "not_found",
          "there is no client of that id; GET /clients and GET /sessions list them",
        );
    },
  }),
];
