/**
 * The /login and /logout routes. A client can query its own permissions, and a browser can exchange a
 * password or a token for a cookie.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { isImpliedGroup } from "../../../base/access/check.js";
import { type Login, NO_LOGIN } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { readCookie } from "../../../services/security/cookies.js";
import { REVOCATIONS_SINCE } from "../../../state-machine/behaviour.js";
import type { CommandResult } from "../../../state-machine/effects.js";
import { cookieName, cookieValue, setCookie } from "../access/headers.js";
import { isRefusal } from "../access/requirement.js";
import type { HttpContext } from "../context.js";
import { isCrossSite } from "../request/origins.js";
import { type Json, NO_CONTENT, type Route, route, WRITE_ERRORS } from "./route.js";

const credentialsSchema = z
  .strictObject({ user: z.string(), password: z.string() })
  .meta({ id: "Credentials" });

const LOGIN = {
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
      warning: z
        .string()
        .optional()
        .describe("Warns a cross-site page that the browser will not send the login cookie."),
    })
    .meta({ id: "Identity" }),
};
const LOGIN_ERRORS = ["invalid_request", "login_failed", "rate_limited", "overloaded"] as const;

/**
 * The warning for a login from a cross-site page. The request is not rejected, because the page may only want
 * to verify a password. A node without authentication warns too, so the problem shows up during development.
 */
const CROSS_SITE = {
  warning:
    "this page is of another site, so the browser will not send the login cookie: send Authorization with each fetch, and give EventSource a ticket from POST /tickets",
};

function loginJson(
  { broker, gate }: HttpContext,
  request: IncomingMessage,
  login: Login,
): Json<typeof LOGIN.body> {
  const { isAdmin, read, write } = gate.rightsOf(login);
  const groups = broker.state.access
    .subjectsOf(login)
    .filter((subject) => subject !== login.user && !isImpliedGroup(subject));
  const json = { open: gate.isOpen, user: login.user || null, groups, admin: isAdmin, read, write };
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
): Promise<Login> {
  const address = request.socket.remoteAddress ?? "";
  await guard.catchUp();
  try {
    if (credentials === undefined) return await guard.admit(request, (login) => login);
    const { user, password } = credentials;
    return await guard.verify({ kind: "password", user, password: Buffer.from(password) }, address);
  } catch (error) {
    // Omit the user name from the audit log, because people sometimes type their password into that field.
    if (isRefusal(error)) audit.refused(request, NO_LOGIN, error.code);
    throw error;
  }
}

/** Revokes the request's cookie across the cluster, because a copy of it may exist. */
async function logOut(context: HttpContext, { headers }: IncomingMessage): Promise<void> {
  const { access, behaviour } = context.broker.state;
  const login = readCookie(cookieValue(headers.cookie ?? "", cookieName(access.key)) ?? "", access.key);
  // Skip the revocation if there is no valid cookie, or if older members could not decode the command.
  if (login?.cookie === undefined || behaviour < REVOCATIONS_SINCE) return;
  const { user, cookie, expiresAtMs } = login;
  if (expiresAtMs <= context.gate.nowMs() || access.logouts.has(login)) return;
  const result = await new Promise<CommandResult>((resolve) => {
    // Limit the wait, because a client that times out never gets the response that clears its cookie. The
    // command itself is not cancelled.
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
    answer: LOGIN,
    errors: LOGIN_ERRORS,
    async handle({ request, reply }, context) {
      reply.header("Cache-Control", "no-store");
      return loginJson(context, request, await logIn(context, request));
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
    answer: { ...LOGIN, headers: { "Set-Cookie": z.string() } },
    errors: LOGIN_ERRORS,
    before: assertTakesCookies,
    async handle({ body, request, reply }, context) {
      const { broker, gate } = context;
      reply.header("Cache-Control", "no-store");
      const login = await logIn(context, request, body);
      if (gate.isOpen) return loginJson(context, request, login);
      // Require a password or a token. If a cookie could be exchanged for a new one, it would never expire.
      if (login.user === "" || !(body || request.headers.authorization))
        throw new JangadaError("login_required", "send {user, password} as JSON, or an Authorization header");
      const { value, expiresAtMs } = gate.authenticator.cookieOf(login);
      reply.header(
        "Set-Cookie",
        setCookie(request, cookieName(broker.state.access.key), value, expiresAtMs - gate.nowMs()),
      );
      return loginJson(context, request, login);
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
    answer: NO_CONTENT,
    errors: ["invalid_request", ...WRITE_ERRORS],
    before: assertTakesCookies,
    async handle({ request, reply }, context) {
      // Set the header on the raw response, so that an error response also clears the cookie.
      reply.raw.setHeader(
        "Set-Cookie",
        setCookie(request, cookieName(context.broker.state.access.key), "", 0),
      );
      await logOut(context, request);
    },
  }),
];
