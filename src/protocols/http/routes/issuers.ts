/** The /access/issuers routes, which list, add, change and remove the issuers of tokens. */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.ts";
import type { Plan } from "../access/changes.ts";
import { closedFlag, commitAccessChanges, READ_ERRORS, warningList } from "../administration/commit.ts";
import { issuerRows } from "../administration/document.ts";
import { assertNoCollision, issuerAsAdded, issuerAsChanged } from "../administration/issuer-changes.ts";
import { assertNoLockout, forceFlag } from "../administration/lockout.ts";
import { warningsOf } from "../administration/rule-checks.ts";
import type { HttpContext } from "../context.ts";
import { flag } from "../request/query.ts";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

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
    allowDelayed: z
      .boolean()
      .optional()
      .describe("If true, tokens can create schedules, and delayed messages that are due after they expire."),
    sharedUsers: z
      .boolean()
      .optional()
      .describe(
        "If true, its users are the same as those with the same names from other issuers or the login service. Otherwise their prefixes must keep them apart.",
      ),
    revoker: z
      .string()
      .optional()
      .describe(
        "The user or `@group` that may revoke this issuer's tokens without being an administrator. It must authenticate with a password or with a token of this issuer.",
      ),
  })
  .meta({ id: "Issuer" });

const keyFailuresSchema = z
  .array(
    z.object({
      issuer: z.string(),
      reason: z.string(),
      hasKeys: z.boolean().describe("Whether the node still uses the keys of an earlier fetch."),
    }),
  )
  .describe("The issuers whose `jwksUrl` gave this node no usable key at the last fetch.");

const { shape } = issuerSchema;
const issuerChange = z
  .strictObject({
    audience: shape.audience.optional(),
    algorithms: shape.algorithms.optional(),
    keys: shape.keys,
    jwksUrl: shape.jwksUrl,
    userClaim: shape.userClaim.nullable(),
    groupsClaim: shape.groupsClaim.nullable(),
    grantsClaim: shape.grantsClaim.nullable(),
    userPrefix: shape.userPrefix.nullable(),
    adminGroup: shape.adminGroup.nullable(),
    forbidDelayed: shape.forbidDelayed.nullable(),
    allowDelayed: shape.allowDelayed.nullable(),
    sharedUsers: shape.sharedUsers.nullable(),
    revoker: shape.revoker.nullable(),
  })
  .describe("The settings to change. `null` removes an optional one.")
  .meta({ id: "IssuerChange" });

const issuerName = z.string().min(1).describe("The issuer's name, as in the `iss` claim of its tokens.");
const trustedIssuer = z.object({ closed: closedFlag, warnings: warningList }).meta({ id: "TrustedIssuer" });

async function commitIssuer(
  context: HttpContext,
  request: IncomingMessage,
  { changes, warnings }: Plan,
  force: boolean,
): Promise<Json<typeof trustedIssuer>> {
  const { state } = context.broker;
  assertNoCollision(state.access, changes);
  await assertNoLockout(context, request, changes, force);
  const { closed } = await commitAccessChanges(context, request, changes);
  return { closed, ...warningsOf(state.access, changes, warnings) };
}

export const issuerRoutes: readonly Route[] = [
  route({
    operationId: "listIssuers",
    method: "GET",
    path: "/access/issuers",
    tag: "access",
    summary: "Lists the trusted token (JWT) issuers",
    requires: "admin",
    query: {
      checkKeys: flag.describe(
        "Makes this node fetch the issuers' keys if they are stale, and adds `keyFailures`.",
      ),
    },
    response: {
      status: 200,
      description: "The issuers, without their HMAC secrets.",
      body: z
        .object({ issuers: z.array(issuerSchema), keyFailures: keyFailuresSchema.optional() })
        .meta({ id: "IssuerList" }),
    },
    errors: READ_ERRORS,
    async handle({ query }, { broker, gate }) {
      const keyFailures = query.checkKeys ? await gate.authenticator.keyFailures?.() : undefined;
      return { issuers: issuerRows(broker.state.access), ...(keyFailures && { keyFailures }) };
    },
  }),

  route({
    operationId: "setIssuer",
    method: "PUT",
    path: "/access/issuers",
    tag: "access",
    summary: "Adds or replaces a trusted token (JWT) issuer",
    requires: "admin",
    query: { name: issuerName, force: forceFlag },
    // Accept any object here, because `checkIssuer` validates the settings.
    body: z
      .looseObject({})
      .describe(
        "The issuer's settings. Required: `audience`, `algorithms`, and either `keys` (JWKs) or `jwksUrl`. Optional: `userClaim`, `groupsClaim`, `grantsClaim`, `userPrefix`, `adminGroup`, `forbidDelayed`, `allowDelayed`, `sharedUsers` and `revoker`. An existing issuer keeps the restrictions that are omitted: `forbidDelayed`, `userPrefix`, `userClaim`, and `groupsClaim` if a group has deny rules or limits.",
      )
      .meta({ id: "IssuerSettings" }),
    response: {
      status: 200,
      description: "The issuer is now trusted.",
      body: trustedIssuer,
    },
    errors: ["last_administrator", ...WRITE_ERRORS],
    handle: ({ query, body, request }, context) =>
      commitIssuer(
        context,
        request,
        issuerAsAdded(context.broker.state.access, query.name, body),
        query.force,
      ),
  }),

  route({
    operationId: "changeIssuer",
    method: "PATCH",
    path: "/access/issuers",
    tag: "access",
    summary: "Changes some settings of an issuer, and closes the connections that use its tokens",
    requires: "admin",
    query: { name: issuerName, force: forceFlag },
    body: issuerChange,
    response: { status: 200, description: "The issuer has these settings now.", body: trustedIssuer },
    errors: ["issuer_not_found", "last_administrator", ...WRITE_ERRORS],
    handle({ query, body, request }, context) {
      if (Object.keys(body).length === 0) throw invalid("give at least one setting to change");
      return commitIssuer(
        context,
        request,
        issuerAsChanged(context.broker.state.access, query.name, body),
        query.force,
      );
    },
  }),

  route({
    operationId: "removeIssuer",
    method: "DELETE",
    path: "/access/issuers",
    tag: "access",
    summary: "Removes an issuer, and revokes the access of clients that authenticated with its tokens",
    requires: "admin",
    query: { name: issuerName, force: forceFlag },
    response: NO_CONTENT,
    errors: ["issuer_not_found", "last_administrator", ...WRITE_ERRORS],
    async handle({ query: { name, force }, request }, context) {
      if (context.broker.state.access.issuer(name) === undefined) throw new JangadaError("issuer_not_found");
      await commitIssuer(context, request, { changes: [{ op: "remove-issuer", name }], warnings: [] }, force);
    },
  }),
];
