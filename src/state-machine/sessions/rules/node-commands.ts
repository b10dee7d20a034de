/**
 * Applies the commands that nodes submit on their own behalf: node startup, node failure and edge
 * registration.
 */
import type { Envelope } from "../../command.ts";
import { type CommandResult, DONE, type EffectList, isEdge } from "../../effects.ts";
import type { State } from "../../state.ts";
import type { AdmitEdgeCommand, NodeDownCommand, NodeUpCommand } from "../commands.ts";
import type { NodeState } from "../nodes.ts";
import type { SessionState } from "../session-state.ts";
import { displace, loseConnections } from "./session-lifecycle.ts";

export function applyNodeUp(
  state: State,
  command: NodeUpCommand,
  effects: EffectList,
  envelope: Envelope,
): CommandResult {
  const { origin, incarnation } = envelope;
  const known = state.nodes.get(origin);
  if (known !== undefined && known.owner.incarnation !== incarnation) endProcess(state, known, effects);
  state.nodes.start(origin, incarnation, command.mqtt);
  return DONE;
}

/**
 * Declares a node dead and treats its connections as lost. If the node is in fact alive, it closes them when
 * it applies this command.
 */
export function applyNodeDown(state: State, command: NodeDownCommand, effects: EffectList): CommandResult {
  const node = state.nodes.get(command.node);
  if (node?.owner.incarnation !== command.incarnation) return DONE;
  const sessions = sessionsOf(node);
  for (const session of sessions) displace(state, session, "node_down", effects);
  loseConnections(state, sessions, effects);
  for (const connectionsLost of state.hooks.connectionsLost) connectionsLost(state);
  if (
    state.presences.releaseAll(command.node, state.timeMs) ||
    state.hooks.holdsRequestsOf.some((holds) => holds(state, command.node))
  )
    effects.atEnd({ kind: "holds-released", of: node.owner });
  if (isEdge(command.node)) {
    state.nodes.forget(command.node);
    state.origins.forget(command.node);
  } else state.nodes.down(node);
  return DONE;
}

/**
 * Registers an edge node, which serves clients but is not a Raft member. Members tell their successive runs
 * apart by a restart counter on disk. An edge node has no disk, so it is given a unique number for this run
 * here.
 */
export function applyAdmitEdge(state: State, { name }: AdmitEdgeCommand): CommandResult {
  if (!isEdge(name)) return { kind: "failed", code: "invalid_request", detail: "the edge name is not valid" };
  if (state.nodes.get(name) !== undefined) return DONE;
  const incarnation = state.takeSource();
  state.nodes.start(name, incarnation, "");
  state.origins.start(name, incarnation);
  return DONE;
}

/**
 * Returns the replicated state of a node, and registers the node if it is new or has restarted (`incarnation`
 * has changed). A client's command can be applied before its node has announced its own startup.
 */
export function ensureNode(state: State, node: string, incarnation: number, effects: EffectList): NodeState {
  const known = state.nodes.get(node);
  if (known?.owner.incarnation === incarnation) return known;
  if (known !== undefined) endProcess(state, known, effects);
  return state.nodes.start(node, incarnation, "");
}

/**
 * Cleans up after a node has restarted. The clients that were connected to it before the restart are marked
 * as disconnected, both in their MQTT sessions and in presence topics.
 */
function endProcess(state: State, node: NodeState, effects: EffectList): void {
  const sessions = sessionsOf(node);
  for (const session of sessions) state.presences.noteClient(session, "node_down");
  loseConnections(state, sessions, effects);
  state.presences.releaseAll(node.owner.node, state.timeMs);
  for (const connectionsLost of state.hooks.connectionsLost) connectionsLost(state);
}

/**
 * Returns a node's connected sessions. They are sorted by number for determinism, because the order in which
 * they connected is not stored.
 */
function sessionsOf(node: NodeState): readonly SessionState[] {
  return [...node.sessions].sort((a, b) => a.number - b.number);
}
