/**
 * The /login and /logout routes. A client can query its own permissions, and a browser can exchange a
 * password or a token for a cookie.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { isImpliedGroup } from "../../../base/access/check.ts";
import { ANONYMOUS_IDENTITY, type Identity, PERMISSIONS } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { readCookie } from "../../../services/security/cookies.ts";
import type { CommandResult } from "../../../state-machine/effects.ts";
import { cookieName, cookieValue, setCookie } from "../access/headers.ts";
import { isAccessError } from "../access/requirement.ts";
import type { HttpContext } from "../context.ts";
import { isCrossSite } from "../request/origins.ts";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.ts";

const credentialsSchema = z
  .strictObject({ user: z.string(), password: z.string() })
  .meta({ id: "Credentials" });

const IDENTITY_RESPONSE = {
  status: 200,
  description: "The caller's identity, and the topic filters that it may read and write.",
  body: z
    .object({
      open: z.boolean().describe("Whether authentication is off, so that every client may do everything."),
      user: z.string().nullable().describe("The user name. Null for an unauthenticated client."),
      groups: z.array(z.string()),
      admin: z.boolean(),
      read: z.array(z.string()).describe("The topic filters that the caller may read."),
      write: z.array(z.string()).describe("The topic filters that the caller may write."),
      publisher: z
        .array(z.string())
        .optional()
        .describe(
          "The topic filters on which the caller may see publishers. Absent if there are none, and for an administrator, who may see all.",
        ),
      denied: z
        .object({ read: z.array(z.string()), write: z.array(z.string()), publisher: z.array(z.string()) })
        .optional()
        .describe(
          "The topic filters that deny rules exclude from `read`, `write` and `publisher`. Absent if there are none.",
        ),
      warning: z
        .string()
        .optional()
        .describe("Warns a cross-site page that the browser will not send the login cookie."),
    })
    .meta({ id: "Identity" }),
};
const AUTHENTICATION_ERRORS = ["invalid_request", "login_failed", "rate_limited", "overloaded"] as const;

/**
 * The warning in the login response for a web page on another site. Browsers do not send the login cookie
 * with such a page's requests.
 *
 * The login still succeeds, because the page may only want to verify a password. The warning is sent even
 * while authentication is disabled, so that developers see it early.
 */
const CROSS_SITE = {
  warning:
    "this page is of another site, so the browser will not send the login cookie: send Authorization with each fetch, and give EventSource a ticket from POST /tickets",
};

function identityJson(
  { broker, gate }: HttpContext,
  request: IncomingMessage,
  identity: Identity,
): Json<typeof IDENTITY_RESPONSE.body> {
  const { isAdmin, read, write, publisher, denied } = gate.permissionsOf(identity);
  const groups = broker.state.access
    .subjectsOf(identity)
    .filter((subject) => subject !== identity.user && !isImpliedGroup(subject));
  const json = {
    open: gate.isOpen,
    user: identity.user || null,
    groups,
    admin: isAdmin,
    read,
    write,
    ...(publisher.length > 0 && { publisher }),
    ...(PERMISSIONS.some((permission) => denied[permission].length > 0) && { denied }),
  };
  return isCrossSite(request) ? { ...json, ...CROSS_SITE } : json;
}

/**
 * Rejects requests from origins that may not use cookies. Otherwise any web page could log its visitor out,
 * or log them in as another user.
 */
function assertTakesCookies({ headers }: IncomingMessage, { cors, gate }: HttpContext): void {
  if (gate.isOpen || cors.takesCookies(headers)) return;
  const detail =
    "cookies do not count for pages of this origin: name it in --cors-origins, or send Authorization with each request and give EventSource a ticket from POST /tickets";
  throw new JangadaError("forbidden", detail);
}

async function logIn(
  { audit, guard }: HttpContext,
  request: IncomingMessage,
  credentials?: z.output<typeof credentialsSchema>,
): Promise<Identity> {
  const address = request.socket.remoteAddress ?? "";
  await guard.catchUp();
  try {
    if (credentials === undefined) return await guard.admit(request, (identity) => identity);
    const { user, password } = credentials;
    return await guard.verify({ kind: "password", user, password: Buffer.from(password) }, address);
  } catch (error) {
    // Omit the user name from the audit log, because people sometimes type their password into that field.
    if (isAccessError(error)) audit.refused(request, ANONYMOUS_IDENTITY, error.code);
    throw error;
  }
}

/** Revokes the request's cookie across the cluster, because a copy of it may exist. */
async function logOut(context: HttpContext, { headers }: IncomingMessage): Promise<void> {
  const { access } = context.broker.state;
  const identity = readCookie(cookieValue(headers.cookie ?? "", cookieName(access.key)) ?? "", access.key);
  // There is nothing to revoke without a valid cookie.
  if (identity?.cookie === undefined) return;
  const { user, cookie, expiresAtMs } = identity;
  if (expiresAtMs <= context.gate.nowMs() || access.logouts.has(identity)) return;
  const result = await new Promise<CommandResult>((resolve) => {
    // Wait only briefly for the cookie's revocation to commit. A browser that times out would never get the
    // response that clears its cookie. The revocation may still commit afterwards.
    const cancel = context.clock.after(limits.logoutWaitMs, () =>
      resolve({ kind: "failed", code: "outcome_unknown" }),
    );
    context.broker.submit({ kind: "log-out", user, cookie, expiresAtMs }, (applied) => {
      cancel();
      resolve(applied);
    });
  });
  if (result.kind !== "failed") return;
  const detail =
    "the browser is logged out, but the cluster has not confirmed that copies of its cookie are revoked; a new password revokes them";
  throw new JangadaError(result.code, detail);
}

export const loginRoutes: readonly Route[] = [
  route({
    operationId: "showLogin",
    method: "GET",
    path: "/login",
    tag: "access",
    summary: "Shows the caller's identity and permissions",
    requires: "nothing",
    response: IDENTITY_RESPONSE,
    errors: AUTHENTICATION_ERRORS,
    async handle({ request, reply }, context) {
      reply.header("Cache-Control", "no-store");
      return identityJson(context, request, await logIn(context, request));
    },
  }),

  route({
    operationId: "logIn",
    method: "POST",
    path: "/login",
    tag: "access",
    summary: "Logs in and sets a cookie, using the password in the body or else the Authorization header",
    requires: "nothing",
    isLenient: true,
    body: credentialsSchema.optional(),
    response: { ...IDENTITY_RESPONSE, headers: { "Set-Cookie": z.string() } },
    errors: AUTHENTICATION_ERRORS,
    before: assertTakesCookies,
    async handle({ body, request, reply }, context) {
      const { broker, gate } = context;
      reply.header("Cache-Control", "no-store");
      const identity = await logIn(context, request, body);
      if (gate.isOpen) return identityJson(context, request, identity);
      // Require a password or a token. If a cookie could be exchanged for a new one, it would never expire.
      if (identity.user === "" || !(body || request.headers.authorization))
        throw new JangadaError("login_required", "send {user, password} as JSON, or an Authorization header");
      const { value, expiresAtMs } = gate.authenticator.cookieOf(identity);
      reply.header(
        "Set-Cookie",
        setCookie(request, cookieName(broker.state.access.key), value, expiresAtMs - gate.nowMs()),
      );
      return identityJson(context, request, identity);
    },
  }),

  route({
    operationId: "logOut",
    method: "POST",
    path: "/logout",
    tag: "access",
    summary: "Logs out: clears the browser's cookie and revokes it on every node",
    requires: "nothing",
    isLenient: true,
    response: NO_CONTENT,
    errors: ["invalid_request", ...WRITE_ERRORS],
    before: assertTakesCookies,
    async handle({ request, reply }, context) {
      // Clear the cookie even if revoking it fails. Set the header on Node's response object for that,
      // because error responses drop the headers set on Fastify's reply.
      reply.raw.setHeader(
        "Set-Cookie",
        setCookie(request, cookieName(context.broker.state.access.key), "", 0),
      );
      await logOut(context, request);
    },
  }),
];
