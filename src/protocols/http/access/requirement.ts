/**
 * Defines the access requirements that a route can declare, and the errors for a client that does not meet
 * them.
 */

import type { Identity } from "../../../base/access/model.ts";
import { DENY_RULE_APPLIES, denialReason } from "../../../base/access/refusal-cause.ts";
import { AUTHENTICATION_ENDED, JangadaError } from "../../../base/errors.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { awaitsFirstUser, NO_USERS } from "../../../services/security/open-node.ts";
import { DELAYS_FORBIDDEN } from "../../delay-rules.ts";

/**
 * The access levels that an HTTP route can require, each with a description of what the client needs. The
 * descriptions appear in /openapi.json, after "When authentication is enabled, this requires". Some also
 * appear in error messages.
 */
export const REQUIREMENTS = {
  nothing: "no credentials",
  admission: "valid credentials, or a grant to @everyone; topics that the client may not read are omitted",
  read: "permission to read the topic",
  write: "permission to write the topic",
  delay:
    "valid credentials, or a grant to @everyone, but not a token whose issuer forbids delayed messages; topics that the client may not use are omitted",
  metrics: "permission to read $SYS/metrics, which $SYS/# includes",
  monitor: "permission to read $SYS/#",
  tracer:
    "permission to read the topic, and either $SYS/# or, with `client`, that client's topic $clients/ID",
  revoker: "a user in @admins, or the revoker of the token issuer",
  admin: "a user in @admins",
  "admin-or-node": "a user in @admins, or a joining node that has the cluster secret",
} as const;

export type Requirement = keyof typeof REQUIREMENTS;

const HOW_TO_LOG_IN = "send a name and password (curl -u NAME) or a bearer token, or log in on the dashboard";

const HOW_TO_ADMINISTER: Partial<Record<Identity["by"], string>> = {
  password: "; on a node's machine, jangada user join NAME @admins adds one",
  token: ", or a token with the --admin-group of its issuer; GET /login shows the groups that this token has",
};

export const HOW_TO_REVOKE =
  "that needs a user in @admins, or the issuer's revoker (jangada issuer add --revoker) with a password or a token of that issuer";

function howToGetPermission({ by, grants }: Identity): string {
  return by === "token" && grants !== undefined
    ? "get a token whose grants include it; GET /login shows what this token allows"
    : "an administrator can grant it";
}

/**
 * Returns the error for a denied action: 401 for an unauthenticated client, otherwise 403. `action` is the
 * verb phrase that follows "may not" in the message.
 */
export function accessError(
  identity: Identity,
  action: string,
  remedy = howToGetPermission(identity),
): JangadaError {
  const { user } = identity;
  const cause = remedy === DENY_RULE_APPLIES ? ` (${remedy})` : "";
  return user === ""
    ? new JangadaError(
        "login_required",
        `an unauthenticated client may not ${action}${cause}: ${HOW_TO_LOG_IN}`,
      )
    : new JangadaError("not_authorized", `${JSON.stringify(user)} may not ${action}: ${remedy}`);
}

/**
 * Throws a 401 or 403 error unless the identity meets the requirement. `topic` is used only for "read" and
 * "write".
 */
export function assertMet(gate: Gate, identity: Identity, requirement: Requirement, topic = ""): void {
  if (!isMet(gate, identity, requirement, topic))
    throw requirementErrorOf(gate, identity, requirement, topic);
}

function isMet(gate: Gate, identity: Identity, requirement: Requirement, topic: string): boolean {
  switch (requirement) {
    case "write": {
      const permissions = gate.permissionsOf(identity);
      return permissions.mayWrite(topic) || (permissions.mayReply(topic) && gate.admits(identity));
    }
    case "read":
      return gate.permissionsOf(identity).mayRead(topic);
    case "nothing":
      return true;
    case "admission":
    // The route checks the rest, which depends on its parameters.
    case "tracer":
      return gate.admits(identity);
    case "delay":
      return gate.admits(identity) && gate.permissionsOf(identity).mayDelay;
    case "revoker":
      return gate.permissionsOf(identity).isAdmin || gate.isRevoker(identity);
    case "metrics":
      return gate.permissionsOf(identity).mayRead("$SYS/metrics");
    case "monitor":
      return gate.permissionsOf(identity).mayRead("$SYS/#");
    case "admin":
    case "admin-or-node":
      return gate.permissionsOf(identity).isAdmin;
  }
}

function requirementErrorOf(
  gate: Gate,
  identity: Identity,
  requirement: Requirement,
  topic: string,
): JangadaError {
  if (identity.user !== "" && !gate.admits(identity))
    return new JangadaError("login_failed", gate.whyRefused(identity) ?? AUTHENTICATION_ENDED);
  if (!gate.admits(identity) && awaitsFirstUser(gate)) return new JangadaError("login_required", NO_USERS);
  const permissions = gate.permissionsOf(identity);
  if (requirement === "read" || requirement === "write")
    return accessError(
      identity,
      `${requirement} ${JSON.stringify(topic)}`,
      denialReason(permissions, requirement, topic),
    );
  if (requirement === "delay" && gate.admits(identity))
    return new JangadaError("not_authorized", DELAYS_FORBIDDEN);
  if (requirement === "admission" || requirement === "delay" || requirement === "tracer")
    return accessError(identity, "use this node");
  if (requirement === "revoker") return accessError(identity, "manage token revocations", HOW_TO_REVOKE);
  const isMonitoring = requirement === "monitor" || requirement === "metrics";
  const action = isMonitoring ? "monitor the cluster" : "manage the cluster";
  const hint = isMonitoring ? "" : (HOW_TO_ADMINISTER[identity.by] ?? "");
  const needed = requirement === "metrics" ? "$SYS/metrics" : "$SYS/#";
  const denial = isMonitoring ? denialReason(permissions, "read", needed) : undefined;
  return accessError(identity, action, denial ?? `that needs ${REQUIREMENTS[requirement]}${hint}`);
}

/**
 * Returns whether the error is an authentication or permission failure, which different access rules could
 * have avoided.
 */
export function isAccessError(error: unknown): error is JangadaError {
  return (
    error instanceof JangadaError && ["login_required", "login_failed", "not_authorized"].includes(error.code)
  );
}
