/** Checks the right of a command's actor, and hands the command to the function that applies it. */

import type { Login } from "../../access/model.js";
import type { Actor, Command, Envelope } from "../../commands/command.js";
import { LOGIN_ENDED } from "../../errors.js";
import { FAIR_SHARES_SINCE } from "../behaviour.js";
import { mayPull, mayPullByAnyGrant } from "../consumers/consumer-view.js";
import { type CommandResult, DISPLACED, DONE, type EffectList, type SessionOwner } from "../effects.js";
import type { State } from "../state.js";
import { applyChangeAccess, applyLogOut } from "./access-commands.js";
import { applyConsumerCommand } from "./consumer-commands.js";
import { applyCancelDelay, applyDelay } from "./delay-commands.js";
import {
  applyAdmitEdge,
  applyAdopt,
  applyGenesis,
  applyNodeDown,
  applyNodeUp,
  nodeOf,
} from "./node-commands.js";
import { applyAnnounceClients, applyHold } from "./presence-commands.js";
import { applyPublish } from "./publish.js";
import { applyClose, applyDisplace, applyOpen, applyProgress, applyRelease } from "./session-commands.js";
import { applySubscribe, applyUnsubscribe } from "./subscription-commands.js";
import { applyCreate, applyDelete, applyEndTopics, applyUpdate } from "./topic-commands.js";

/** A refused command gives a `failed` result and does not throw. */
export function applyCommand(
  state: State,
  command: Command,
  envelope: Envelope,
  effects: EffectList,
): CommandResult {
  const refusal =
    command.actor === undefined ? null : refusalOfActor(state, command, command.actor, envelope);
  return refusal ?? apply(state, command, envelope, effects);
}

/** These record that something has ended or was done, which stays true and undoes nothing newer. Some are not submitted again. */
export function outlivesDeadline(command: Command): boolean {
  return TIMELESS.has(command.kind) || (command.kind === "pull" && command.max === 0);
}

const TIMELESS: ReadonlySet<Command["kind"]> = new Set([
  "close-session",
  "progress",
  "release-presence",
  "log-out",
  "node-up",
  "tick",
]);

function apply(state: State, command: Command, envelope: Envelope, effects: EffectList): CommandResult {
  switch (command.kind) {
    case "publish":
      return applyPublish(state, command, effects);
    case "delay":
      return applyDelay(state, command, effects);
    case "cancel-delay":
      return applyCancelDelay(state, command);
    case "create-topic":
      return applyCreate(state, command, effects);
    case "update-topic":
      return applyUpdate(state, command);
    case "delete-topic":
      return applyDelete(state, command, effects);
    case "genesis":
      return applyGenesis(state, command);
    case "open-session":
      return applyOpen(state, command, envelope, effects);
    case "close-session":
      return applyClose(state, command, effects);
    case "displace-session":
      return applyDisplace(state, command, effects);
    case "subscribe":
      return applySubscribe(state, command);
    case "unsubscribe":
      return applyUnsubscribe(state, command, effects);
    case "release":
      return applyRelease(state, command);
    case "progress":
      return applyProgress(state, command);
    case "node-up":
      return applyNodeUp(state, command, envelope, effects);
    case "node-down":
      return applyNodeDown(state, command, effects);
    case "admit-edge":
      return applyAdmitEdge(state, command);
    case "change-access":
      return applyChangeAccess(state, command, effects);
    case "log-out":
      return applyLogOut(state, command);
    case "put-consumer":
    case "delete-consumer":
    case "pull":
    case "ack":
    case "fill":
    case "fill-lanes":
    case "steer-job":
    case "bury":
    case "receive":
    case "claim-push":
    case "report-push":
      return applyConsumerCommand(state, command, ownerOf(envelope), effects);
    case "hold-presence":
      // So that the end of this process is noticed, even if its `node-up` has not been applied.
      nodeOf(state, envelope.origin, envelope.incarnation, effects);
      return applyHold(state, command, ownerOf(envelope), effects);
    case "release-presence":
      state.presences.release(ownerOf(envelope), command.hold, state.timeMs);
      return DONE;
    case "announce-clients":
      return applyAnnounceClients(state, command.isOn);
    case "tick":
      return DONE;
    case "adopt-behaviour":
      return applyAdopt(state, command);
    case "end-topics":
      return applyEndTopics(state, command, effects);
  }
}

function ownerOf({ origin, incarnation }: Envelope): SessionOwner {
  return { node: origin, incarnation };
}

/**
 * The second check of a client's right, where its command is applied: the node that took the command may have missed a revocation.
 *
 * `null` when the command may take effect. A publish, a delayed one, its cancellation and a presence need the right to write the topic,
 * a worker the right to pull, and any other command an administrator.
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

function mayAct(
  { access, consumers, behaviour }: State,
  command: Command,
  login: Login,
  clientId: string,
): boolean {
  if (!access.admits(login)) return false;
  if (command.kind === "delay" || command.kind === "hold-presence")
    return access.rightsOf(login, command.clientId).mayWrite(command.topic, command.clientId);
  if (command.kind === "cancel-delay") return access.rightsOf(login, "").mayWrite(command.topic);
  if (command.kind === "pull" || command.kind === "ack") {
    const consumer = consumers.byNumber(command.consumer);
    const rule = behaviour < FAIR_SHARES_SINCE ? mayPullByAnyGrant : mayPull;
    return consumer === undefined || rule(access, login, consumer.settings);
  }
  const rights = access.rightsOf(login, clientId);
  return command.kind === "publish" ? rights.mayWrite(command.topic, clientId) : rights.isAdmin;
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
