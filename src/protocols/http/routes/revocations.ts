/** The /access/revocations routes, which revoke tokens before they expire, and list and undo revocations. */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { TopN } from "../../../../common/top-n.ts";
import type { Warn } from "../../../../common/units.ts";
import type { Identity } from "../../../base/access/model.ts";
import { keyOfTarget, type Revocation } from "../../../base/access/revocations.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { IssuerSettings } from "../../../services/security/issuers.ts";
import {
  type IssuerLead,
  type NamedTokens,
  restoreCommandOf,
  revokeCommandOf,
} from "../../../services/security/revoke-tokens.ts";
import { SINCE_RULE, sinceOf } from "../../replay-rules.ts";
import { quoteIfNeeded } from "../access/changes.ts";
import { accessError, assertMet, HOW_TO_REVOKE } from "../access/requirement.ts";
import { type HttpContext, identityOf, submitted } from "../context.ts";
import { keyOfCursor, nextCursor, pageOf, pageQuery } from "../request/query.ts";
import { revokedCertificateRoutes } from "./revoked-certificates.ts";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

const DESCRIPTION_LENGTH_MAX = 2_000;
const ISSUER = "The issuer's name, as in the `iss` claim of its tokens.";
const USER = "The user whose tokens are revoked, including the issuer's `userPrefix`.";
const ID = "The `jti` claim of the revoked token, or `uti` for Entra.";
/** Matches a whole JWT, whose header is a JSON object in base64url. */
const WHOLE_TOKEN = /^(?:Bearer )?eyJ[\w-]+\.eyJ[\w-]+\.[\w-]+$/;

/** The schema of a user name or token id in a request body. Like the claim, it may be an integer. */
const claimValue = z.union([z.string().min(1), z.int()], "must be a text that is not empty, or an integer");

const revocationSchema = z
  .object({
    issuer: z.string().describe(ISSUER),
    user: z.string().optional().describe(USER),
    id: z.string().optional().describe(ID),
    issuedBefore: z
      .int()
      .optional()
      .describe(
        "With `user`: tokens are refused if their `iat` is missing or before this time, in milliseconds since 1970.",
      ),
    until: z
      .int()
      .optional()
      .describe("When the revocation is forgotten, in milliseconds since 1970. Absent if it is permanent."),
  })
  .meta({ id: "Revocation" });

function revocationJson(revocation: Revocation): Json<typeof revocationSchema> {
  const { issuer, by, name, revokedAtMs, untilMs } = revocation;
  return {
    issuer,
    ...(by === "user" ? { user: name, issuedBefore: revokedAtMs } : { id: name }),
    ...(untilMs !== 0 && { until: untilMs }),
  };
}

function namedTokensOf(issuer: string, user: string | undefined, id: string | undefined): NamedTokens {
  if (user !== undefined && id === undefined) return { issuer, user };
  if (id === undefined || user !== undefined)
    throw invalid("give either user, for all of a user's tokens, or id, for the token with that jti claim");
  if (WHOLE_TOKEN.test(id)) throw invalid("id is a whole token; give only the value of its jti claim");
  return { issuer, id };
}

/** Describes tokens for the audit log. An invalid name can be as long as the request body, so the text is cut. */
function describe(named: NamedTokens): string {
  const tokens =
    "user" in named ? `tokens of user ${quoteIfNeeded(named.user)}` : `token ${quoteIfNeeded(named.id)}`;
  return `${tokens} from issuer ${quoteIfNeeded(named.issuer)}`.slice(0, DESCRIPTION_LENGTH_MAX);
}

/** Parses `until` into milliseconds since 1970, or 0 for a permanent revocation. */
function untilMsOf(until: string | number | null | undefined, nowMs: number, warn: Warn): number {
  if (until === undefined || until === null) return 0;
  const time = sinceOf(String(until), "until", warn);
  const untilMs = "atMs" in time ? time.atMs : nowMs + time.agoMs;
  if (untilMs <= nowMs)
    throw invalid("until has passed, so nothing would be revoked; give a time after the tokens expire");
  if (Number.isNaN(new Date(untilMs).getTime()))
    throw invalid("until is too far ahead; leave it out for a permanent revocation");
  return untilMs;
}

function mayRevoke({ broker, gate }: HttpContext, identity: Identity, issuer: string): boolean {
  return gate.permissionsOf(identity).isAdmin || broker.state.access.mayRevokeTokens(identity, issuer);
}

function assertMayRevoke(context: HttpContext, identity: Identity, issuer: string): void {
  assertMet(context.gate, identity, "revoker");
  if (!mayRevoke(context, identity, issuer))
    throw accessError(identity, `manage the revocations of ${JSON.stringify(issuer)}`, HOW_TO_REVOKE);
}

/** Throws if no token can match, because such a revocation would only seem to work. */
function assertCanMatch({ broker }: HttpContext, named: NamedTokens): void {
  const known = broker.state.access.issuer(named.issuer);
  if (known === undefined) throw new JangadaError("issuer_not_found");
  const { userPrefix = "" }: IssuerSettings = JSON.parse(known.settings);
  if ("user" in named && !named.user.startsWith(userPrefix))
    throw invalid(
      `this issuer's user names begin with its prefix ${JSON.stringify(userPrefix)}; give the user as ${JSON.stringify(userPrefix + named.user)}`,
    );
}

/** Throws if the issuer's tokens have no id, and warns if that is so for some of them, or is not known. */
function assertHasIds({ broker }: HttpContext, issuer: string, warn: Warn): void {
  const hasSeen = (kind: "id" | "no-id"): boolean =>
    broker.state.access.revocations.observations.largest(issuer, kind, broker.nowMs()) !== null;
  if (hasSeen("no-id") && !hasSeen("id"))
    throw invalid(
      'the tokens of this issuer have no id ("jti" or "uti"), so nothing would be revoked; revoke the user instead (--user), or have the issuer add "jti"',
    );
  if (hasSeen("no-id"))
    warn('some tokens of this issuer have no id ("jti" or "uti"), and only revoking their user ends those');
  else if (!hasSeen("id"))
    warn(
      'the cluster has seen no token of this issuer lately, so check that this is the value of "jti" or "uti"',
    );
}

/** Returns the lead of an issuer's clock, and warns if it is more than a revocation allows for. */
function leadOf(
  { broker, gate }: HttpContext,
  issuer: string,
  issuerTime: number | undefined,
  warn: Warn,
): IssuerLead {
  const { observations } = broker.state.access.revocations;
  const given = issuerTime === undefined ? 0 : issuerTime - gate.nowMs();
  const excessiveMs = Math.max(given, observations.largest(issuer, "excessive-lead", broker.nowMs()) ?? 0);
  if (excessiveMs > authenticationLimits.issuerAheadMs)
    warn(
      `this issuer has dated a token ${Math.round(excessiveMs / 1_000)} seconds ahead. A token that is dated more than a minute ahead works again shortly before its "iat"; correct the issuer's clock, and revoke that token by its id or block the user`,
    );
  return { given, observed: observations.largest(issuer, "lead", broker.nowMs()) ?? 0 };
}

export const revocationRoutes: readonly Route[] = [
  ...revokedCertificateRoutes,

  route({
    operationId: "listRevocations",
    method: "GET",
    path: "/access/revocations",
    tag: "access",
    summary: "Lists the token revocations of the issuers whose tokens the client may revoke",
    requires: "revoker",
    query: {
      issuer: z.string().min(1).optional().describe("Lists only the revocations of this issuer."),
      ...pageQuery,
    },
    response: {
      status: 200,
      description: "A page of revocations, sorted by issuer.",
      body: z
        .object({ revocations: z.array(revocationSchema), next: nextCursor })
        .meta({ id: "RevocationPage" }),
    },
    errors: ["no_leader"],
    async handle({ query: { issuer, cursor, limit }, request }, context) {
      const after = keyOfCursor(cursor, (key) => key.includes("\n")) ?? "";
      const identity = await identityOf(context, request);
      if (issuer !== undefined) assertMayRevoke(context, identity, issuer);
      const first = new TopN<{ key: string; revocation: Revocation }>(limit + 1, (one, other) =>
        one.key < other.key ? -1 : 1,
      );
      const permitted = new Map<string, boolean>();
      const isListed = (name: string): boolean => {
        if (issuer !== undefined) return name === issuer;
        return permitted.getOrInsertComputed(name, () => mayRevoke(context, identity, name));
      };
      await systemScheduler.each(context.broker.state.access.revocations.all(), (revocation) => {
        if (revocation.by === "serial" || !isListed(revocation.issuer)) return;
        const key = keyOfTarget(revocation);
        if (key > after) first.offer({ key, revocation });
      });
      // The client may have lost its permission while this request was queued, or during the search.
      assertMet(context.gate, identity, "revoker");
      const { rows, next } = pageOf(first.sorted(), limit, ({ key }) => key);
      return { revocations: rows.map(({ revocation }) => revocationJson(revocation)), next };
    },
  }),

  route({
    operationId: "revokeTokens",
    method: "POST",
    path: "/access/revocations",
    tag: "access",
    summary: "Revokes one token, or all tokens that were issued to a user until now",
    requires: "revoker",
    body: z
      .strictObject({
        issuer: z.string().min(1).describe(ISSUER),
        user: claimValue.optional().describe(`${USER} Give either this or \`id\`.`),
        id: claimValue.optional().describe(ID),
        until: z
          .union([z.string(), z.int()], `must be ${SINCE_RULE}`)
          .nullish()
          .describe(
            `When to forget the revocation: ${SINCE_RULE}. The tokens must have expired by then. By default it is permanent, and repeating a revocation never shortens it.`,
          ),
        issuerTime: z
          .int()
          .min(1e12, "must be in milliseconds since 1970, as from Date.now()")
          .optional()
          .describe(
            "With `user`: the current time on the machine that signs the tokens, in milliseconds since 1970. The cluster allows for a lead of up to a minute that it has seen in tokens, and this also covers one that it has not seen yet.",
          ),
      })
      .meta({ id: "NewRevocation" }),
    response: {
      status: 201,
      description:
        "The revocation is in effect. A token with `iat` that is signed from now on works. For that, revoking a user takes up to two seconds.",
      body: revocationSchema,
    },
    errors: ["issuer_not_found", "revocations_full", ...WRITE_ERRORS],
    async handle({ body: { issuer, user, id, until, issuerTime }, request, reply }, context) {
      const { audit, broker, clock, gate, guard, warnings } = context;
      const warn = warnings.to(reply.raw);
      const named = namedTokensOf(issuer, user?.toString(), id?.toString());
      const untilMs = untilMsOf(until, broker.dateMs(), warn);
      const ending = untilMs === 0 ? "" : ` until ${new Date(untilMs).toISOString()}`;
      audit.note(request, [`revoke ${describe(named)}${ending}`]);
      assertMayRevoke(context, await identityOf(context, request), issuer);
      assertCanMatch(context, named);
      // Another node may just have observed a token.
      await guard.catchUp();
      if ("id" in named) assertHasIds(context, issuer, warn);
      const lead = "user" in named ? leadOf(context, issuer, issuerTime, warn) : { given: 0, observed: 0 };
      const calendar: Pick<Clock, "nowMs" | "after"> = {
        nowMs: () => gate.nowMs(),
        after: (delayMs, task) => clock.after(delayMs, task),
      };
      const command = await revokeCommandOf(named, untilMs, calendar, lead);
      await guard.admit(request, (identity) => {
        assertMayRevoke(context, identity, issuer);
        return submitted(context, command, identity);
      });
      // The stored revocation may last longer than the requested one.
      return revocationJson(broker.state.access.revocations.get(command.revocation) ?? command.revocation);
    },
  }),

  route({
    operationId: "restoreTokens",
    method: "DELETE",
    path: "/access/revocations",
    tag: "access",
    summary: "Undoes a revocation, so that its tokens and their schedules work again",
    requires: "revoker",
    query: {
      issuer: z.string().min(1).describe(ISSUER),
      user: z.string().min(1).optional().describe(`${USER} Give either this or \`id\`.`),
      id: z.string().min(1).optional().describe(ID),
    },
    response: NO_CONTENT,
    errors: ["revocation_not_found", ...WRITE_ERRORS],
    async handle({ query: { issuer, user, id }, request }, context) {
      const named = namedTokensOf(issuer, user, id);
      context.audit.note(request, [`restore ${describe(named)}`]);
      await context.guard.admit(request, (identity) => {
        assertMayRevoke(context, identity, issuer);
        return submitted(context, restoreCommandOf(named), identity);
      });
    },
  }),
];
