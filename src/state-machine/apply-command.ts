/** Checks the right of a command's actor and the budgets of its topics, and hands the command to the function that applies it. */

import type { Login } from "../base/access/model.js";
import { LOGIN_ENDED } from "../base/errors.js";
import type { Actor } from "./access/commands.js";
import type { Command, Envelope } from "./command.js";
import { type CommandResult, DISPLACED, type EffectList } from "./effects.js";
import { needsOf, PUBLISH, rulesOf } from "./features.js";
import type { State } from "./state.js";
import { refusalOfBudgets } from "./topics/rules/room.js";

/** A refused command gives a `failed` result and does not throw. */
export function applyCommand(
  state: State,
  command: Command,
  envelope: Envelope,
  effects: EffectList,
): CommandResult {
  const refusal =
    command.actor === undefined ? null : refusalOfActor(state, command, command.actor, envelope);
  if (refusal !== null) return refusal;
  // A publish looks at its budget itself, so that no command which publishes can get around one.
  if (command.kind === "publish") return PUBLISH.apply(state, command, effects, envelope);
  const needs = state.retention.mayRefuse ? needsOf(state, command) : null;
  return (
    (needs === null || needs.hasParts ? null : refusalOfBudgets(state, needs)) ??
    rulesOf(command).apply(state, command, effects, envelope)
  );
}

/**
 * The second check of a client's right, where its command is applied: the node that took the command may have missed a revocation.
 *
 * `null` when the command may take effect.
 */
function refusalOfActor(
  state: State,
  command: Command,
  actor: Actor,
  { origin, incarnation }: Envelope,
): CommandResult | null {
  const { access } = state;
  if (actor.revision === access.revision) return null;
  if (command.kind !== "publish" || command.publisher === 0) {
    if (actor.login === null) return { kind: "failed", code: "not_authorized" };
    return mayAct(state, command, actor.login, "") ? null : refusalOfRequest(state, actor.login);
  }
  const session = state.sessions.byNumber(command.publisher);
  // The login of a connection that has ended is not known any more. Its client has had no acknowledgement.
  if (session?.owner?.node !== origin || session.owner.incarnation !== incarnation) return DISPLACED;
  return mayAct(state, command, actor.login ?? session.login, session.clientId)
    ? null
    : { kind: "failed", code: "not_authorized" };
}

function mayAct(state: State, command: Command, login: Login, clientId: string): boolean {
  return state.access.admits(login) && rulesOf(command).right(state, login, command, clientId);
}

function refusalOfRequest({ access }: State, login: Login): CommandResult {
  if (login.user === "") return { kind: "failed", code: "login_required" };
  if (access.admits(login))
    return {
      kind: "failed",
      code: "not_authorized",
      detail: "the right was revoked: an administrator can grant it",
    };
  return { kind: "failed", code: "login_failed", detail: LOGIN_ENDED };
}
