/** Refused messages, subscriptions and logins, for operators: a line a minute for a client and a cause. */

import { SparingLog } from "../../runtime/sparing-log.js";
import type { Client } from "./client.js";
import type { Connection } from "./connection.js";
import type { EdgeContext } from "./context.js";
import type { RefusalCode } from "./refusal.js";
import type { Refusal } from "./speaker.js";

const DENIALS: ReadonlySet<RefusalCode> = new Set([
  "login_required",
  "login_failed",
  "not_authorized",
  "quota_exceeded",
  "rate_limited",
]);

/** One for all connections of an edge: a client that comes back is known. */
const logs = new WeakMap<EdgeContext, SparingLog>();

/** `text` says what was refused; `facts` which one, and why. */
export function logRefused(
  { context, id: clientId, access }: Client,
  code: RefusalCode,
  facts: object,
  text: string,
): void {
  const { user } = access.login;
  logOf(context).warn(
    `${code} ${text} ${clientId}`,
    { clientId, ...(user !== "" && { user }), code, ...facts },
    text,
  );
}

/** A CONNECT that access control refused. An unknown name is left out: it may be a password in the wrong field. */
export function logDenied(
  { context, address, host }: Connection,
  clientId: string,
  name: string,
  { code, detail }: Refusal,
): void {
  if (!DENIALS.has(code)) return;
  const user = context.broker.access.user(name)?.name;
  logOf(context).warn(
    `${code} ${host} ${user}`,
    { clientId, user, address, code, detail },
    "a login was refused",
  );
}

function logOf(context: EdgeContext): SparingLog {
  let log = logs.get(context);
  if (log === undefined) {
    log = new SparingLog(context.logger, context.clock);
    logs.set(context, log);
  }
  return log;
}
