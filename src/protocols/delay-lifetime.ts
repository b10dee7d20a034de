/**
 * Refuses a delayed message or schedule that would outlive its sender's credentials. The protocol servers check
 * this before they submit the command, because the expiry of an identity is not replicated.
 */
import { quoted } from "../../common/format.ts";
import type { Identity } from "../base/access/model.ts";
import { JangadaError } from "../base/errors.ts";
import type { Gate } from "../services/security/gate.ts";
import type { DelayTiming } from "./delay-rules.ts";

/**
 * Throws `not_authorized` if a token, or a login service's response, expires before the message is due. A
 * schedule never ends, so it outlives any expiry. Stored passwords and client certificates are not limited.
 */
export function assertWithinLifetime(gate: Gate, identity: Identity, timing: DelayTiming): void {
  const { by, issuer, expiresAtMs } = identity;
  if ((by !== "token" && by !== "service") || expiresAtMs === 0) return;
  const isSchedule = timing.schedule !== undefined;
  if (!isSchedule && Math.max(gate.nowMs() + timing.delayMs, timing.atMs) <= expiresAtMs) return;
  if (gate.permissionsOf(identity).isAdmin || gate.mayOutlive(identity)) return;

  const isToken = by === "token";
  const command = isToken
    ? `jangada issuer set ${quoted(issuer)} --allow-delayed`
    : "jangada serve --login-allow-delayed";
  const subject = isSchedule ? "a schedule" : "this delayed message";
  const end = `the ${isToken ? "token" : "authentication"}, which expires at ${new Date(expiresAtMs).toJSON()}`;
  throw new JangadaError(
    "not_authorized",
    `${subject} would outlive ${end}; an administrator can allow that with \`${command}\``,
  );
}
