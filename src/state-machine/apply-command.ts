/**
 * Passes a committed command to the code that applies it. It first checks that the client has permission, and
 * that no retention rule rejects the write because its topics have reached their size limit. A refused write becomes a
 * dead letter if its publisher cannot be told.
 */

import type { Identity } from "../base/access/model.ts";
import { AUTHENTICATION_ENDED } from "../base/errors.ts";
import type { CommandActor } from "./access/commands.ts";
import type { Command, Envelope } from "./command.ts";
import { type CommandResult, DISPLACED, type EffectList } from "./effects.ts";
import { needsOf, PUBLISH_RULES, rulesOf } from "./features.ts";
import { isLasting, keepRefused } from "./refusals/rules/keep-refused.ts";
import { applyInvalid, refusedWriteOf } from "./schemas/rules/violations.ts";
import type { State } from "./state.ts";
import { checkRetentionBudgets } from "./topics/rules/capacity.ts";

/** Applies one command to the state. A rejected command returns a `failed` result and does not throw. */
export function applyCommand(
  state: State,
  command: Command,
  envelope: Envelope,
  effects: EffectList,
): CommandResult {
  const result = applyOrRefuse(state, command, envelope, effects);
  if (command.cannotBeTold === undefined || !isLasting(result)) return result;
  const write = refusedWriteOf(state, command);
  return write === undefined ? result : keepRefused(state, write, result, effects);
}

function applyOrRefuse(
  state: State,
  command: Command,
  envelope: Envelope,
  effects: EffectList,
): CommandResult {
  const refusal =
    command.actor === undefined ? null : reauthorizeActor(state, command, command.actor, envelope);
  if (refusal !== null) return refusal;
  const { violation } = command;
  if (violation !== undefined)
    return applyInvalid(state, command, violation, effects, (it) =>
      rulesOf(it).apply(state, it, effects, envelope),
    );
  // Apply a publish directly. It does not need the check below for topics that have reached their size limit,
  // because the publishing code has that check built in for all of its callers.
  if (command.kind === "publish") return PUBLISH_RULES.apply(state, command, effects, envelope);
  const needs = state.retention.mayRefuse ? needsOf(state, command) : null;
  return (
    (needs === null || needs.hasParts ? null : checkRetentionBudgets(state, needs)) ??
    rulesOf(command).apply(state, command, effects, envelope)
  );
}

/**
 * Checks a client's permission again when its command is applied, because the node that accepted the command
 * may have missed a revocation. Returns the failure, or `null` if the command is allowed.
 */
function reauthorizeActor(
  state: State,
  command: Command,
  actor: CommandActor,
  { origin, incarnation }: Envelope,
): CommandResult | null {
  const { access } = state;
  if (actor.revision === access.revision) return null;
  if (command.kind !== "publish" || command.sessionNumber === 0) {
    if (actor.identity === null) return { kind: "failed", code: "not_authorized" };
    return mayAct(state, command, actor.identity, "") ? null : authorizationFailure(state, actor.identity);
  }
  const session = state.sessions.byNumber(command.sessionNumber);
  // Reject the publish if its MQTT connection has closed. The publisher's identity is then no longer known,
  // so its permission cannot be checked. No delivery guarantee is broken, because the publish was never
  // acknowledged.
  if (session?.owner?.node !== origin || session.owner.incarnation !== incarnation) return DISPLACED;
  return mayAct(state, command, actor.identity ?? session.identity, session.clientId)
    ? null
    : { kind: "failed", code: "not_authorized" };
}

function mayAct(state: State, command: Command, identity: Identity, clientId: string): boolean {
  return state.access.admits(identity) && rulesOf(command).isAuthorized(state, identity, command, clientId);
}

function authorizationFailure({ access }: State, identity: Identity): CommandResult {
  if (identity.user === "") return { kind: "failed", code: "login_required" };
  if (access.isRevoked(identity))
    return { kind: "failed", code: "login_failed", detail: `the ${identity.by} was revoked; get a new one` };
  if (!access.admits(identity)) return { kind: "failed", code: "login_failed", detail: AUTHENTICATION_ENDED };
  const hasDenyRules = access.subjectsOf(identity).some((subject) => access.denialsTo(subject).length > 0);
  const detail = `the permission was revoked${hasDenyRules ? ", or a deny rule applies" : ": an administrator can grant it"}`;
  return { kind: "failed", code: "not_authorized", detail };
}
