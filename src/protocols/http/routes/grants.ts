/** The /access/grants routes, and the route that explains a decision. */
import * as z from "zod";
import { type AccessChange, type AccessGrant, PERMISSIONS } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { commitAccessChanges, READ_ERRORS, warningList } from "../administration/commit.ts";
import {
  denyRow,
  grantFilter,
  grantPermission,
  grantRow,
  grantRows,
  subject,
} from "../administration/document.ts";
import { explain, type KnownClient } from "../administration/explain.ts";
import { assertRulesCanMatch, warningsOf } from "../administration/rule-checks.ts";
import { EventStream } from "../stream/stream.ts";
import { NO_CONTENT, type Route, type RouteContext, route, WRITE_ERRORS } from "./route.ts";

const RULES_NAMED_MAX = 20;

/** Lists the first grants or deny rules of one user or group, for an error message. */
export function listOfRules(rules: readonly AccessGrant[]): string {
  const named = rules.slice(0, RULES_NAMED_MAX).map(({ right, filter }) => `${right} ${filter}`);
  if (rules.length > named.length) named.push(`and ${rules.length - named.length} more`);
  return named.join(", ") || "none";
}

function grantNotFound(to: string, held: readonly AccessGrant[]): JangadaError {
  const detail = `${JSON.stringify(to)} has no such grant, and a grant is revoked as it was given; it has: ${listOfRules(held)}`;
  return new JangadaError("grant_not_found", detail);
}

/** The schema of a query parameter that lists permissions, separated by commas. */
export const permissionList = z
  .string()
  .min(1)
  .transform((list) => list.split(","))
  .pipe(z.array(z.enum(PERMISSIONS, "a permission is read, write or publisher")));

/** Returns a user's MQTT sessions in the whole cluster, and its event streams in this process. */
function clientsOf({ broker, streams }: RouteContext, user: string): KnownClient[] {
  const ofMqtt = broker.state.sessions
    .ofUsers([user])
    .map(({ clientId, identity, owner }) => ({ clientId, identity, isConnected: owner !== null }));
  const ofHttp = streams
    .clients()
    .flatMap((stream) =>
      stream instanceof EventStream && stream.identity.user === user ? stream.identity : [],
    );
  return [...ofMqtt, ...ofHttp.map((identity) => ({ clientId: "", identity, isConnected: true }))];
}

const grantList = z.array(grantRow);

export const grantRoutes: readonly Route[] = [
  route({
    operationId: "listGrants",
    method: "GET",
    path: "/access/grants",
    atOnce: 1,
    tag: "access",
    summary: "Lists grants",
    requires: "admin",
    query: { to: subject.optional() },
    response: {
      status: 200,
      description: "The grants, sorted.",
      body: z.object({ grants: grantList }).meta({ id: "GrantList" }),
    },
    errors: READ_ERRORS,
    handle: ({ query: { to } }, { broker }) => ({
      grants: grantRows(to === undefined ? broker.state.access.grants() : broker.state.access.grantsTo(to)),
    }),
  }),

  route({
    operationId: "grant",
    method: "POST",
    path: "/access/grants",
    tag: "access",
    summary: "Grants permissions (`rights`) on a topic filter",
    requires: "admin",
    body: z
      .strictObject({ to: subject, rights: z.array(grantPermission).min(1), filter: grantFilter })
      .meta({ id: "NewGrant" }),
    response: {
      status: 201,
      description: "The grants, whether they are new or already existed.",
      body: z.object({ grants: grantList, warnings: warningList }).meta({ id: "Granted" }),
    },
    errors: WRITE_ERRORS,
    async handle({ body: { to, rights, filter }, request }, context) {
      const grants = [...new Set(rights)].map((right) => ({ to, right, filter }));
      const changes = grants.map((grant): AccessChange => ({ ...grant, op: "grant" }));
      assertRulesCanMatch(context.broker.state.access, changes);
      await commitAccessChanges(context, request, changes);
      return { grants, ...warningsOf(context.broker.state.access, changes) };
    },
  }),

  route({
    operationId: "revoke",
    method: "DELETE",
    path: "/access/grants",
    tag: "access",
    summary: "Revokes grants, and closes the streams and connections that depend on them for reading",
    requires: "admin",
    query: {
      to: subject.min(1),
      rights: permissionList.describe(
        "The permissions to revoke: `read`, `write` or `publisher`, or several with commas.",
      ),
      filter: z.string().min(1).describe("The filter, exactly as it was granted."),
    },
    response: NO_CONTENT,
    errors: ["grant_not_found", ...WRITE_ERRORS],
    async handle({ query: { to, rights, filter }, request }, context) {
      const held = grantRows(context.broker.state.access.grantsTo(to));
      const grants = held.filter((grant) => grant.filter === filter && rights.includes(grant.right));
      if (grants.length === 0) throw grantNotFound(to, held);
      await commitAccessChanges(
        context,
        request,
        grants.map((grant) => ({ ...grant, op: "revoke" })),
      );
    },
  }),

  route({
    operationId: "why",
    method: "GET",
    path: "/access/why",
    tag: "access",
    summary: "Explains why a user may or may not read or write a topic",
    requires: "admin",
    query: {
      user: z.string().optional().describe("The user to check. Omit it for an unauthenticated client."),
      right: z.enum(PERMISSIONS).describe("The permission to check."),
      topic: z
        .string()
        .min(1)
        .describe(
          "The topic to check. Except for `write`, it may also be a filter or a shared subscription.",
        ),
      clientId: z
        .string()
        .optional()
        .describe("The client id to substitute for `%c` in grants and deny rules."),
      // `?groups=a&groups=b` is accepted as well as `?groups=a,b`.
      groups: z
        .preprocess((lists) => [lists].flat().join(","), z.string())
        .optional()
        .describe(
          "The groups to assume, separated by commas. By default, those of the user's connected client apply.",
        ),
    },
    response: {
      status: 200,
      description: "The authorization decision and its reason.",
      body: z
        .object({
          allowed: z.boolean(),
          reason: z.string(),
          grants: grantList.describe(
            "The grants that allow the access or, if it is denied, all of the user's grants of this permission.",
          ),
          deniedBy: denyRow
            .optional()
            .describe(
              "A deny rule that forbids the topic, or a part of the filter. Absent if there is none.",
            ),
        })
        .meta({ id: "GrantReason" }),
    },
    errors: READ_ERRORS,
    handle({ query: { user = "", right, topic, clientId = "", groups: list = "" } }, context) {
      const groups = list.split(",").filter((group) => group !== "");
      const question = { user, right, topic, clientId, groups };
      return explain(context.broker.state, context.gate, question, clientsOf(context, user));
    },
  }),
];
