/**
 * The /access routes, which manage all access rules as one document, or individual grants, limits and
 * issuers.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { removesAny } from "../../../../common/removals.js";
import { systemScheduler } from "../../../../common/scheduler.js";
import { type AccessChange, type AccessGrant, PERMISSIONS } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { documentEntriesMax, limits } from "../../../base/limits/limits.js";
import { givenMemory } from "../../../base/runtime/given-memory.js";
import { removedWithUsers } from "../../../services/retention/removals.js";
import { newSigningKey } from "../../../services/security/cookies.js";
import { denyTargetOf } from "../../../services/security/mosquitto-acl-deny.js";
import { importOfMosquitto } from "../../../services/security/mosquitto-files.js";
import { DENY_RULES_SINCE } from "../../../state-machine/cluster-version.js";
import { assertApplicable, describeAccessChange, warningsOf } from "../access/changes.js";
import {
  changesTo,
  denyRow,
  documentOf,
  documentSchema,
  documentWarnings,
  grantFilter,
  grantPermission,
  grantRow,
  grantRows,
  issuerChanges,
  issuerRows,
  limitsRows,
  limitsSchema,
  sortedBy,
  subject,
  withLimits,
} from "../access/document.js";
import { explain } from "../access/explain.js";
import { type HttpContext, submitAsAdmin } from "../context.js";
import { entryLimit } from "../request/json-body.js";
import { flag } from "../request/query.js";
import { removalsSchema } from "./removals.js";
import { countSchema, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.js";

/**
 * Returns a change to the access rules that creates the key with which the cluster signs login cookies and
 * stream tickets. Returns an empty list if that key already exists.
 */
export function signingKeyChanges({ broker }: HttpContext): readonly AccessChange[] {
  return broker.state.access.key === "" ? [{ op: "set-key", key: newSigningKey() }] : [];
}

export const closedFlag = z
  .boolean()
  .describe("Whether this request turned on authentication for the cluster.");

/**
 * Commits access changes atomically. In the result, `closed` is true if they made the cluster start requiring
 * authentication.
 */
export async function commitAccessChanges(
  context: HttpContext,
  request: IncomingMessage,
  changes: readonly AccessChange[],
): Promise<{ readonly closed: boolean }> {
  const { audit, broker } = context;
  // Yield to the event loop between the following steps, so that Raft heartbeats are not held up. With many
  // changes, each step blocks for tenths of a second.
  await systemScheduler.nextTurn();
  assertApplicable(broker.state.clusterVersion, changes);
  if (changes.length === 0) return { closed: false };
  audit.note(request, changes.map(describeAccessChange));
  await systemScheduler.nextTurn();
  const wasClosed = broker.state.access.isClosed;
  await submitAsAdmin(context, request, {
    kind: "change-access",
    changes: [...signingKeyChanges(context), ...changes],
  });
  return { closed: !wasClosed && broker.state.access.isClosed };
}

export const warningList = z
  .array(z.string())
  .optional()
  .describe("Warnings about changes that are valid but probably unintended.");

/**
 * The errors of routes that read access rules. They include `no_leader`, because these reads wait for a
 * leader.
 */
export const READ_ERRORS = ["invalid_request", "no_leader"] as const;

const differenceSchema = z
  .object({
    line: countSchema,
    detail: z.string(),
    offers: z.array(
      z.object({ effect: z.string(), to: z.string(), rights: z.array(z.string()), filter: z.string() }),
    ),
  })
  .meta({ id: "ImportDifference" });

const documentRoutes: readonly Route[] = [
  route({
    operationId: "exportAccess",
    method: "GET",
    path: "/access",
    atOnce: 1,
    tag: "access",
    summary: "Exports all users, grants, deny rules, limits and token issuers",
    requires: "admin",
    response: {
      status: 200,
      description: "The access rules, sorted. They include password hashes, but not HMAC secrets.",
      body: documentSchema,
    },
    errors: READ_ERRORS,
    handle: (_call, { broker }) => documentOf(broker.state.access),
  }),

  route({
    operationId: "applyAccess",
    method: "PUT",
    path: "/access",
    atOnce: 1,
    tag: "access",
    summary: "Atomically replaces all access rules with those in a document",
    requires: "admin",
    query: { dryRun: flag.describe("Lists the changes without applying them.") },
    body: documentSchema,
    bodyEntries: () =>
      entryLimit(
        documentEntriesMax(givenMemory()),
        "the most that this node's heap holds; --max-old-space-size raises the limit",
      ),
    bodyBytesMax: limits.accessDocumentBytesMax,
    response: {
      status: 200,
      description: "A human-readable list of the changes.",
      body: z
        .object({
          changes: z.array(z.string()),
          closed: closedFlag,
          warnings: warningList,
          removes: removalsSchema
            .optional()
            .describe(
              "The messages that would go with the removed users. Present only in a dry run that finds some.",
            ),
        })
        .meta({ id: "AccessChanges" }),
    },
    errors: ["upgrade_pending", ...WRITE_ERRORS],
    async handle({ query: { dryRun }, body, request }, context) {
      await systemScheduler.nextTurn();
      const changes = changesTo(context.broker.state.access, body);
      if (dryRun) assertApplicable(context.broker.state.clusterVersion, changes);
      const { closed } = await commitAccessChanges(context, request, dryRun ? [] : changes);
      const { access } = context.broker.state;
      const warnings = warningsOf(access, changes, documentWarnings(access, body));
      const response = { changes: changes.map(describeAccessChange), closed, ...warnings };
      if (!dryRun) return response;
      const users = new Set(changes.flatMap((change) => (change.op === "remove-user" ? [change.name] : [])));
      const removes = await removedWithUsers(context.broker, context.ofMember().retention, users);
      return removesAny(removes) ? { ...response, removes } : response;
    },
  }),

  route({
    operationId: "importAccess",
    method: "POST",
    path: "/access/import",
    atOnce: 1,
    tag: "access",
    summary: "Atomically imports users, grants and deny rules from mosquitto's password and ACL files",
    requires: "admin",
    query: { dryRun: flag.describe("Reports what would be imported, without changing anything.") },
    body: z
      .strictObject({
        passwords: z.string().optional().describe("The text of a mosquitto password file."),
        acl: z.string().optional().describe("The text of a mosquitto ACL file."),
        anonymous: z.boolean().default(false).describe("The value of mosquitto's `allow_anonymous` option."),
        dryRun: z
          .boolean()
          .default(false)
          .describe("Reports the counts and differences, without changing anything."),
      })
      .meta({ id: "AccessImport" }),
    bodyBytesMax: limits.accessDocumentBytesMax,
    response: {
      status: 200,
      description:
        "The numbers of imported users and rules, and the ACL lines that behave differently than in mosquitto.",
      body: z
        .object({
          users: countSchema,
          grants: countSchema,
          denyRules: countSchema.optional().describe("Omitted if the cluster's version has no deny rules."),
          closed: closedFlag,
          differenceCount: countSchema.optional(),
          differences: z.array(differenceSchema).optional(),
        })
        .meta({ id: "ImportedAccess" }),
    },
    errors: WRITE_ERRORS,
    async handle({ query, body: { dryRun, ...files }, request }, context) {
      const { broker } = context;
      const isDryRun = query.dryRun || dryRun;
      await systemScheduler.nextTurn();
      const [grant] = broker.state.access.grants();
      const [issuer] = broker.state.access.issuers();
      const hasDenyRules = broker.state.clusterVersion >= DENY_RULES_SINCE;
      const { changes, differences, differenceCount } = importOfMosquitto(files, {
        hasGrants: (grant ?? issuer) !== undefined,
        users: Array.from(broker.state.access.users(), ({ name }) => name),
        deny: hasDenyRules ? denyTargetOf(broker.state.access) : undefined,
        entriesMax: documentEntriesMax(givenMemory(), context.spareHeapBytes?.()),
      });
      const countOf = (wanted: AccessChange["op"]): number =>
        changes.filter(({ op }) => op === wanted).length;
      return {
        users: countOf("set-user"),
        grants: countOf("grant"),
        ...(hasDenyRules && { denyRules: countOf("deny") }),
        ...(differenceCount === 0 ? {} : { differences, differenceCount }),
        ...(await commitAccessChanges(context, request, isDryRun ? [] : changes)),
      };
    },
  }),
];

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

const grantList = z.array(grantRow);

const grantRoutes: readonly Route[] = [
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
        .describe("The topic to check. Except for `write`, it may also be a topic filter."),
      clientId: z
        .string()
        .optional()
        .describe("The client id to substitute for `%c` in grants and deny rules."),
      // `?groups=a&groups=b` is accepted as well as `?groups=a,b`.
      groups: z
        .preprocess((lists) => [lists].flat().join(","), z.string())
        .optional()
        .describe("The groups that the user's token would carry, separated by commas."),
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
    handle({ query: { user = "", right, topic, clientId = "", groups: list = "" } }, { broker, gate }) {
      const groups = list.split(",").filter((group) => group !== "");
      return explain(broker.state.access, gate, { user, right, topic, clientId, groups });
    },
  }),
];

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

const limitRoutes: readonly Route[] = [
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
    response: { status: 200, description: "The updated limits.", body: listedLimits },
    errors: WRITE_ERRORS,
    async handle({ query: { to }, body, request }, context) {
      const changed = withLimits(context.broker.state.access.limitsTo(to), body);
      await commitAccessChanges(context, request, [{ op: "set-limits", to, limits: changed }]);
      return { to, ...changed };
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

const issuerSchema = z
  .object({
    name: z.string().describe("The issuer's name, as in the `iss` claim of its tokens."),
    audience: z.string().describe("The value that a token's `aud` claim must contain."),
    algorithms: z.array(z.string()).describe('The accepted signature algorithms, such as `["RS256"]`.'),
    keys: z
      .array(z.looseObject({}))
      .optional()
      .describe(
        "The JSON Web Keys that verify tokens, as an alternative to `jwksUrl`. Responses omit shared secrets.",
      ),
    jwksUrl: z.string().optional(),
    userClaim: z.string().optional().describe("The claim that contains the user name. Defaults to `sub`."),
    groupsClaim: z
      .string()
      .optional()
      .describe("The claim that contains the user's groups. Without it, tokens assign no groups."),
    grantsClaim: z
      .string()
      .optional()
      .describe(
        "The claim that lists a token's own grants, such as `read,write:rooms/7`. Without it, tokens carry none.",
      ),
    userPrefix: z
      .string()
      .optional()
      .describe("A prefix added to user names, to distinguish the users of different issuers."),
    adminGroup: z
      .string()
      .optional()
      .describe(
        "The group in `groupsClaim` that makes a token's user an administrator. Without it, no token does.",
      ),
    forbidDelayed: z
      .boolean()
      .optional()
      .describe(
        "If true, tokens cannot create, list or cancel delayed messages and schedules, unless they are an administrator's.",
      ),
    revoker: z
      .string()
      .optional()
      .describe(
        "The user or `@group` that may revoke this issuer's tokens without being an administrator. It must authenticate with a password or with a token of this issuer.",
      ),
  })
  .meta({ id: "Issuer" });

const issuerRoutes: readonly Route[] = [
  route({
    operationId: "listIssuers",
    method: "GET",
    path: "/access/issuers",
    tag: "access",
    summary: "Lists the trusted token (JWT) issuers",
    requires: "admin",
    response: {
      status: 200,
      description: "The issuers, without their HMAC secrets.",
      body: z.object({ issuers: z.array(issuerSchema) }).meta({ id: "IssuerList" }),
    },
    errors: READ_ERRORS,
    handle: (_call, { broker }) => ({ issuers: issuerRows(broker.state.access) }),
  }),

  route({
    operationId: "setIssuer",
    method: "PUT",
    path: "/access/issuers",
    tag: "access",
    summary: "Adds or replaces a trusted token (JWT) issuer",
    requires: "admin",
    query: { name: z.string().min(1).describe("The issuer's name, as in the `iss` claim of its tokens.") },
    // Accept any object here, because `checkIssuer` validates the settings.
    body: z
      .looseObject({})
      .describe(
        "The issuer's settings. Required: `audience`, `algorithms`, and either `keys` (JWKs) or `jwksUrl`. Optional: `userClaim`, `groupsClaim`, `grantsClaim`, `userPrefix`, `adminGroup`, `forbidDelayed` and `revoker`.",
      )
      .meta({ id: "IssuerSettings" }),
    response: {
      status: 200,
      description: "The issuer is now trusted.",
      body: z.object({ closed: closedFlag }).meta({ id: "TrustedIssuer" }),
    },
    errors: WRITE_ERRORS,
    handle: ({ query, body, request }, context) =>
      commitAccessChanges(context, request, issuerChanges(context.broker.state.access, query.name, body)),
  }),

  route({
    operationId: "removeIssuer",
    method: "DELETE",
    path: "/access/issuers",
    tag: "access",
    summary: "Removes an issuer, and revokes the access of clients that authenticated with its tokens",
    requires: "admin",
    query: { name: z.string().min(1).describe("The issuer's name, as in the `iss` claim of its tokens.") },
    response: NO_CONTENT,
    errors: ["issuer_not_found", ...WRITE_ERRORS],
    async handle({ query: { name }, request }, context) {
      if (context.broker.state.access.issuer(name) === undefined) throw new JangadaError("issuer_not_found");
      await commitAccessChanges(context, request, [{ op: "remove-issuer", name }]);
    },
  }),
];

export const accessRoutes: readonly Route[] = [
  ...documentRoutes,
  ...grantRoutes,
  ...limitRoutes,
  ...issuerRoutes,
];
