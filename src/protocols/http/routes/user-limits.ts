/** The routes for the limits of users and groups, and for their usage. */
import * as z from "zod";
import { commitAccessChanges, READ_ERRORS, warningList } from "../administration/commit.ts";
import { limitsRows, limitsSchema, sortedBy, subject, withLimits } from "../administration/document.ts";
import { warningsOf } from "../administration/rule-checks.ts";
import { countSchema, type Route, route, WRITE_ERRORS } from "./route.ts";

const userLimit = countSchema.describe("The limit per user on each node. 0 means no limit.");
const userLimits = z
  .object({
    connections: userLimit,
    subscriptions: userLimit,
    publishesPerSecond: userLimit,
    bytesPerSecond: userLimit,
  })
  .meta({ id: "UserLimits" });
const listedLimits = z.object({ to: subject, ...userLimits.shape }).meta({ id: "ListedLimits" });

export const limitRoutes: readonly Route[] = [
  route({
    operationId: "listLimits",
    method: "GET",
    path: "/access/limits",
    tag: "access",
    summary: "Lists the limits of users and groups",
    requires: "admin",
    response: {
      status: 200,
      description: "The limits, sorted.",
      body: z.object({ limits: z.array(listedLimits) }).meta({ id: "LimitsList" }),
    },
    errors: READ_ERRORS,
    handle: (_call, { broker }) => ({ limits: limitsRows(broker.state.access) }),
  }),

  route({
    operationId: "changeLimits",
    method: "PATCH",
    path: "/access/limits",
    tag: "access",
    summary: "Changes the limits of a user, or of each user of a group",
    requires: "admin",
    query: { to: subject.min(1) },
    body: limitsSchema,
    response: {
      status: 200,
      description: "The updated limits.",
      body: listedLimits.extend({ warnings: warningList }).meta({ id: "ChangedLimits" }),
    },
    errors: WRITE_ERRORS,
    async handle({ query: { to }, body, request }, context) {
      const changed = withLimits(context.broker.state.access.limitsTo(to), body);
      const changes = [{ op: "set-limits", to, limits: changed }] as const;
      await commitAccessChanges(context, request, changes);
      return { to, ...changed, ...warningsOf(context.broker.state.access, changes) };
    },
  }),

  route({
    operationId: "usage",
    method: "GET",
    path: "/access/usage",
    tag: "access",
    summary: "Lists each user's resource usage on this node",
    requires: "admin",
    response: {
      status: 200,
      description: "The users that are active on this node.",
      body: z
        .object({
          users: z.array(
            z
              .object({
                user: z.string(),
                connections: countSchema,
                subscriptions: countSchema,
                slowed: countSchema,
                refused: countSchema,
                limits: userLimits,
              })
              .meta({ id: "Usage" }),
          ),
        })
        .meta({ id: "UsageList" }),
    },
    errors: READ_ERRORS,
    handle: async (_call, { gate }) => ({ users: sortedBy(await gate.usage.rows(), ({ user }) => user) }),
  }),
];
