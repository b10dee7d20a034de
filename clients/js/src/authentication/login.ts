/** Logs a browser in and out with a session cookie, and fetches the client's identity from a node. */

import { JangadaError } from "../base/errors.ts";
import { type Shape, shaped } from "../base/shape.ts";
import { page } from "../browser/page.ts";
import { type Credentials, usesCookie } from "../credentials/credentials.ts";
import { ask } from "../requests/ask.ts";
import type { Request } from "../requests/exchange.ts";
import type { Cancellable } from "../requests/managing.ts";
import type { Nodes } from "../requests/nodes.ts";
import { announceLoginChange } from "../tabs/login-changes.ts";
import type * as Wire from "../wire.ts";
import { AFTER_EARLIER, type Writer } from "../writes/writer.ts";

/** The user that a client is authenticated as, with that user's groups and permissions. */
export interface Identity extends Wire.Identity {}

const IDENTITY: Shape<Identity> = {
  open: "any",
  user: "any",
  groups: "object",
  admin: "any",
  read: "object",
  write: "object",
};

/**
 * How long login, logout and identity requests are retried. It is short because a person is waiting for the
 * result.
 */
const TIMEOUT_MS = 5_000;

interface Caller extends Cancellable {
  readonly credentials: Credentials;
}

export async function identityAt(nodes: Nodes, caller: Caller, timeoutMs = TIMEOUT_MS): Promise<Identity> {
  return shaped(await ask(nodes, { ...caller, method: "GET", path: "login" }, timeoutMs), IDENTITY);
}

export async function logIn(
  nodes: Nodes,
  caller: Caller,
  writer: Writer,
  user: string,
  password: string,
): Promise<Identity> {
  checkCookie(caller);
  await finishWrites(writer, caller);
  // Other tabs may have unfinished writes too. They must fail if this login replaces their user.
  const before = await identityAt(nodes, caller, 0).catch(() => ({ user: null }));
  const headers = { "content-type": "application/json" };
  const request: Request = {
    ...caller,
    method: "POST",
    path: "login",
    headers,
    body: JSON.stringify({ user, password }),
  };
  await ask(nodes, request, TIMEOUT_MS);
  // Group the nodes by host name, in order to repeat the login on each host: the browser keeps separate
  // cookies for each. Failures are ignored, so that one node being down does not fail the login.
  const hosts = nodes.byHost();
  if (hosts.length > 1) await Promise.allSettled(hosts.map((host) => ask(host, request, 0)));
  announceLoginChange(before.user !== null && before.user !== user);
  const identity = await identityAt(nodes, caller);
  if (identity.open || identity.user !== null) return identity;
  throw new JangadaError(
    "cookie_refused",
    "the password is right, but the browser did not keep the cookie: allow cookies for this site. A page of another origin needs withCredentials, and a page of another site a token",
  );
}

export async function logOut(nodes: Nodes, caller: Caller, writer: Writer): Promise<void> {
  checkCookie(caller);
  await finishWrites(writer, caller);
  const request: Request = { ...caller, method: "POST", path: "logout" };
  const outcomes = await Promise.allSettled(nodes.byHost().map((host) => ask(host, request, TIMEOUT_MS)));
  announceLoginChange(true);
  for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
}

/** Waits for the client's earlier writes, which would otherwise be sent with the next user's cookie. */
async function finishWrites(writer: Writer, { signal }: Caller): Promise<void> {
  const options = { signal, timeoutMs: TIMEOUT_MS, ordered: true };
  await writer.run(writer.busyTopics, options, { ...AFTER_EARLIER, send: async () => undefined });
}

function checkCookie({ credentials }: Caller): void {
  if (page.location === undefined) {
    throw new JangadaError(
      "invalid_request",
      "only browsers keep a cookie: use new Jangada(nodes, { user, password })",
    );
  }
  if (!usesCookie(credentials)) {
    throw new JangadaError(
      "invalid_request",
      "this client has a token or a password: use one without for the cookie",
    );
  }
}
