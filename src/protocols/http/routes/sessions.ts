/** The /sessions routes, which list, show and delete the cluster's MQTT sessions, connected or not. */

import * as z from "zod";
import { JangadaError } from "../../../base/errors.ts";
import {
  filterAsSent,
  inFlightOf,
  isActiveSubscription,
  searchByLag,
} from "../../../services/overview/clients/sessions.ts";
import { type LagTable, NO_LAG } from "../../../services/overview/statistics/lags.ts";
import { SESSION_NEVER_EXPIRES, type SubscriptionOptions } from "../../../state-machine/command.ts";
import { nodeOfProcess } from "../../../state-machine/effects.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import type { Dates } from "../../../state-machine/stream/calendar.ts";
import { mayName } from "../access/readable-topics.ts";
import { awaitConsistency, consistency } from "../consistency.ts";
import { requestPermissionsOf, submitAsAdmin } from "../context.ts";
import { timestamp } from "../message/envelope.ts";
import {
  keyOfCursor,
  type ListPage,
  nextCursor,
  pageOf,
  pageQuery,
  type ValuesOf,
} from "../request/query.ts";
import { clientParams, READABLE_ONLY, userName } from "./clients.ts";
import { lagFields, sortBy } from "./ranking.ts";
import {
  countSchema,
  type Json,
  NO_CONTENT,
  positive,
  type Route,
  type RouteContext,
  route,
  WRITE_ERRORS,
} from "./route.ts";

const NUMBER = /^(?:0|[1-9]\d{0,14})$/;

const sessionSchema = z
  .object({
    clientId: z.string(),
    user: userName,
    connected: z.boolean(),
    node: z.string().nullable().describe("The node or edge that the client is connected to."),
    kept: z
      .boolean()
      .describe(
        "Whether this is a persistent session. Its subscriptions and progress are then replicated, so it can resume on any node.",
      ),
    expirySeconds: z
      .int()
      .nullable()
      .describe(
        "The session expiry interval: how long the session lasts after a disconnect. Null if it never expires.",
      ),
    endsAt: z.int().nullable().describe("When the session expires unless its client reconnects."),
    createdAt: timestamp,
    since: timestamp.describe("When the current connection began, or the last one ended."),
    subscriptions: countSchema.describe(
      "The number of subscriptions. Those of a non-persistent session are local to its node, so a list of sessions counts only its shared ones.",
    ),
    ...lagFields,
    inFlight: countSchema.describe(
      "The number of in-flight messages from shared subscriptions, plus QoS 2 messages between PUBREC and PUBCOMP.",
    ),
    will: z.boolean(),
  })
  .meta({ id: "Session" });

const filterSchema = z
  .object({
    filter: z.string().describe("The topic filter, prefixed with `$share/name/` for a shared subscription."),
    qos: countSchema.max(2),
    noLocal: z.boolean(),
    retainAsPublished: z.boolean(),
    retainHandling: countSchema.max(2),
    subscriptionId: positive.nullable(),
  })
  .meta({ id: "SessionFilter" });

function sessionJson(lags: LagTable, session: Session, dates: Dates): Json<typeof sessionSchema> {
  const { clientId, owner, isPersistent, expirySeconds, endsAtMs, createdAtMs, sinceMs } = session;
  const subscriptions = session.subscriptions.filter(isActiveSubscription).length;
  return {
    clientId,
    user: session.identity.user,
    connected: owner !== null,
    node: owner && nodeOfProcess(owner.node),
    kept: isPersistent,
    expirySeconds: expirySeconds === SESSION_NEVER_EXPIRES ? null : expirySeconds,
    endsAt: endsAtMs === 0 ? null : dates.dateOf(endsAtMs),
    createdAt: dates.dateOf(createdAtMs),
    since: dates.dateOf(sinceMs),
    subscriptions,
    ...(lags.get(clientId) ?? NO_LAG),
    inFlight: inFlightOf(session),
    will: session.will !== null,
  };
}

/** Returns the JSON of a subscription as the client requested it, including any `$share/` prefix. */
function filterJson(subscription: SubscriptionOptions): Json<typeof filterSchema> {
  const { noLocal, retainAsPublished, retainHandling, subscriptionId } = subscription;
  const id = subscriptionId === 0 ? null : subscriptionId;
  return { ...filterAsSent(subscription), noLocal, retainAsPublished, retainHandling, subscriptionId: id };
}

const listQuery = { ...pageQuery, sort: sortBy(["created", "lag"]), consistency };

async function pageByLag(
  context: RouteContext,
  query: ValuesOf<typeof listQuery>,
): Promise<ListPage<Session>> {
  const { broker, monitoring, rankings } = context;
  await awaitConsistency(context, query);
  const lags = await monitoring.overview.lags.ofAllSessions();
  const { rows, next } = await rankings.sessions.searchPage(
    query,
    (visit, isWanted) => searchByLag(broker.state.sessions, lags, visit, isWanted),
    (clientId) => broker.state.sessions.byClientId(clientId) !== undefined,
  );
  return { rows: rows.flatMap((clientId) => broker.state.sessions.byClientId(clientId) ?? []), next };
}

async function pageByAge(
  context: RouteContext,
  query: ValuesOf<typeof listQuery>,
): Promise<ListPage<Session>> {
  const { cursor, limit } = query;
  const after = keyOfCursor(cursor, (key) => NUMBER.test(key));
  await awaitConsistency(context, query);
  return pageOf(context.broker.state.sessions.page(Number(after), limit + 1), limit, ({ number }) =>
    String(number),
  );
}

export const sessionRoutes: readonly Route[] = [
  route({
    operationId: "listSessions",
    method: "GET",
    path: "/sessions",
    tag: "sessions",
    summary: "Lists the MQTT sessions of the whole cluster, oldest first",
    requires: "monitor",
    query: listQuery,
    response: {
      status: 200,
      description: "A page of sessions.",
      body: z.object({ sessions: z.array(sessionSchema), next: nextCursor }).meta({ id: "SessionPage" }),
    },
    errors: ["no_leader"],
    async handle({ query }, context) {
      const isByLag = query.sort === "lag";
      const { rows, next } = await (isByLag ? pageByLag : pageByAge)(context, query);
      const counted = await context.monitoring.overview.lags.ofSessions(rows);
      const sessions = rows.map((session) => sessionJson(counted, session, context.broker.state.calendar));
      // Sort this page's sessions by their current backlog of messages (`lag`). The sessions were selected by
      // earlier estimates of it, so the numbers in the response could otherwise appear out of order.
      return { sessions: isByLag ? sessions.sort((one, other) => other.lag - one.lag) : sessions, next };
    },
  }),

  route({
    operationId: "showSession",
    method: "GET",
    path: "/sessions/:id",
    tag: "sessions",
    summary: "Shows a session with its subscriptions",
    requires: "monitor",
    params: clientParams,
    query: { consistency },
    response: {
      status: 200,
      description: "The session.",
      body: z
        .object({
          ...sessionSchema.shape,
          filters: z.array(filterSchema).describe(READABLE_ONLY),
          unanswered: z
            .array(z.string())
            .optional()
            .describe(
              "Contains the node of a non-persistent session if it did not respond. Only shared subscriptions are then known.",
            ),
        })
        .meta({ id: "SessionDetails" }),
    },
    errors: ["session_not_found", "no_leader"],
    async handle({ params, query, request }, context) {
      const permissions = await requestPermissionsOf(context, request);
      await awaitConsistency(context, query);
      const session = context.broker.state.sessions.byClientId(params.id);
      if (session === undefined) throw new JangadaError("session_not_found");
      const { overview, clientFinder } = context.monitoring;
      const [counted, all] = await Promise.all([
        overview.lags.ofSessions([session]),
        clientFinder.subscriptionsOf(session),
      ]);
      const known = all ?? session.subscriptions.filter(isActiveSubscription);
      const json = sessionJson(counted, session, context.broker.state.calendar);
      return {
        ...json,
        subscriptions: known.length,
        filters: known.filter(({ filter }) => mayName(permissions(), filter)).map(filterJson),
        ...(all === null && json.node !== null && { unanswered: [json.node] }),
      };
    },
  }),

  route({
    operationId: "forgetSession",
    method: "DELETE",
    path: "/sessions/:id",
    tag: "sessions",
    summary:
      "Deletes a session with its subscriptions and pending messages, and disconnects its client from any node",
    requires: "admin",
    params: clientParams,
    response: NO_CONTENT,
    errors: ["session_not_found", ...WRITE_ERRORS],
    async handle({ params, request }, context) {
      const session = context.broker.state.sessions.byClientId(params.id);
      const skipped = await context.monitoring.overview.skipped.ofSessions(session ? [session] : []);
      await submitAsAdmin(context, request, { kind: "displace-session", clientId: params.id, forget: true });
      if (skipped > 0) context.metrics.dropped("skipped", skipped);
    },
  }),
];
