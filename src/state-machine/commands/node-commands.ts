/** Commands that nodes propose on their own: starts and deaths of nodes, the next behaviour, the stream's tag. */
import type {
  AdmitEdgeCommand,
  AdoptBehaviourCommand,
  Envelope,
  GenesisCommand,
  NodeDownCommand,
  NodeUpCommand,
} from "../../commands/command.js";
import { DEADLINES_SINCE, NEWEST_BEHAVIOUR, unknownBehaviour } from "../behaviour.js";
import { type CommandResult, DONE, type EffectList, isEdge } from "../effects.js";
import { FORMER_TAGS_MAX } from "../records/records.js";
import type { NodeState } from "../sessions/nodes.js";
import type { SessionState } from "../sessions/session-state.js";
import type { State } from "../state.js";
import { pausePushes } from "./consumer-changes.js";
import { noteClient } from "./presence-commands.js";
import { displace, loseConnections } from "./session-lifecycle.js";

export function applyNodeUp(
  state: State,
  command: NodeUpCommand,
  envelope: Envelope,
  effects: EffectList,
): CommandResult {
  const { origin, incarnation } = envelope;
  const known = state.nodes.get(origin);
  if (known !== undefined && known.owner.incarnation !== incarnation) endProcess(state, known, effects);
  state.nodes.start(origin, incarnation, command.mqtt);
  return DONE;
}

/** The node's connections are lost. A node that is alive hears of it and closes them. */
export function applyNodeDown(state: State, command: NodeDownCommand, effects: EffectList): CommandResult {
  const node = state.nodes.get(command.node);
  if (node?.owner.incarnation !== command.incarnation) return DONE;
  const sessions = sessionsOf(node);
  for (const session of sessions) displace(state, session, "node_down", effects);
  loseConnections(state, sessions, effects);
  if (state.presences.releaseAll(command.node, state.timeMs) || hasPulls(state, command.node))
    effects.atEnd({ kind: "holds-released", of: node.owner });
  if (isEdge(command.node)) {
    state.nodes.forget(command.node);
    state.origins.forget(command.node);
  } else state.nodes.down(node);
  return DONE;
}

function hasPulls({ consumers }: State, node: string): boolean {
  return [...consumers.all()].some(({ pulls }) => pulls.some(({ owner }) => owner.node === node));
}

/** An edge has no disk on which to count its starts, so its incarnation is a number that the state has never given out. */
export function applyAdmitEdge(state: State, { name }: AdmitEdgeCommand): CommandResult {
  if (!isEdge(name)) return { kind: "failed", code: "invalid_request", detail: "that is no name of an edge" };
  if (state.nodes.get(name) !== undefined) return DONE;
  const incarnation = state.takeSource();
  state.nodes.start(name, incarnation, "");
  state.origins.start(name, incarnation);
  return DONE;
}

/** The node of a connecting client, registered here if its `node-up` command has not been applied. */
export function nodeOf(state: State, node: string, incarnation: number, effects: EffectList): NodeState {
  const known = state.nodes.get(node);
  if (known?.owner.incarnation === incarnation) return known;
  if (known !== undefined) endProcess(state, known, effects);
  return state.nodes.start(node, incarnation, "");
}

/** The node has started again, so the connections of its last process are gone. */
function endProcess(state: State, node: NodeState, effects: EffectList): void {
  const sessions = sessionsOf(node);
  for (const session of sessions) noteClient(state, session, "node_down");
  loseConnections(state, sessions, effects);
  state.presences.releaseAll(node.owner.node, state.timeMs);
}

/** Sorted by session number, because the order of connecting is not part of the state. */
function sessionsOf(node: NodeState): readonly SessionState[] {
  return [...node.sessions].sort((a, b) => a.number - b.number);
}

/** Throws `FatalError` `command_version` for an unknown behaviour, under which this node would diverge from its peers. */
export function applyAdopt(state: State, { behaviour }: AdoptBehaviourCommand): CommandResult {
  if (behaviour > NEWEST_BEHAVIOUR) throw unknownBehaviour("command_version", behaviour);
  if (behaviour > state.behaviour) state.behaviour = behaviour;
  return DONE;
}

const STREAM_TAG = /^[a-z0-9]{4}$/;

/**
 * Sets or renews the tag in the stream's event ids. A node that starts from an older copy of its directory gives positions out again,
 * so it needs a new tag. Former tags are kept, so that their ids still tell where a reader resumes.
 */
export function applyGenesis(state: State, { streamTag, renews = "" }: GenesisCommand): CommandResult {
  if (!STREAM_TAG.test(streamTag)) {
    return { kind: "failed", code: "invalid_request", detail: "a stream tag is four of a-z and 0-9" };
  }
  if (state.streamTag !== renews) return DONE;
  if (renews !== "") pausePushes(state, (consumer) => state.consumers.touch(consumer));
  // After a restore, the grace of a presence counts from the start of the new cluster.
  else if (state.behaviour >= DEADLINES_SINCE) state.presences.releaseAll(null, state.timeMs);
  retireTag(state);
  state.streamTag = streamTag;
  return DONE;
}

/** Ends the present tag at the newest message, and leaves the stream without one. */
export function retireTag(state: State): void {
  if (state.streamTag === "") return;
  const former = [...state.formerTags, { tag: state.streamTag, through: state.head }];
  state.formerTags = former.slice(-FORMER_TAGS_MAX);
  state.streamTag = "";
}
