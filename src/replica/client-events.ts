/**
 * Notifies the protocol servers of changes to the access rules and to their connected sessions, whether the
 * changes came from a log entry or a snapshot.
 */
import type { AccessRules } from "../base/access/rules.ts";
import {
  type DisplacedReason,
  type Effect,
  itemsBeyond,
  type SessionOwner,
  sortByAssignment,
} from "../state-machine/effects.ts";
import type { Machine, Topic } from "../state-machine/machine.ts";
import type { Session } from "../state-machine/sessions/session-view.ts";
import type { AccessListener, SessionListener } from "./broker.ts";

export class AccessEvents {
  readonly #listeners: AccessListener[] = [];
  #revision = 0;

  listen(listener: AccessListener): void {
    this.#listeners.push(listener);
  }

  /**
   * Notifies the listeners if the access rules have changed. Call this after every state change, before any
   * of its messages is delivered.
   */
  notice(rules: AccessRules): void {
    const before = this.#revision;
    if (rules.revision === before) return;
    this.#revision = rules.revision;
    for (const listener of this.#listeners) listener((identity) => rules.touchedSince(before, identity));
  }
}

/** The state machine effects that concern a single client connection. */
export type SessionEffect = Extract<Effect, { kind: "session-displaced" | "shared-assigned" }>;

export class SessionEvents {
  readonly #nodeId: string;
  readonly #incarnation: () => number;
  #listener: SessionListener | null = null;

  constructor(nodeId: string, incarnation: () => number) {
    this.#nodeId = nodeId;
    this.#incarnation = incarnation;
  }

  /**
   * Identifies this process in the replicated sessions of its clients: its node id, and a number that changes
   * at every restart.
   */
  get owner(): SessionOwner {
    return { node: this.#nodeId, incarnation: this.#incarnation() };
  }

  listen(listener: SessionListener): void {
    this.#listener = listener;
  }

  /**
   * Called after a snapshot has replaced the state `before` with `now`. Compares the two, and tells the
   * listener which of this process's clients lost their session or were assigned shared-subscription
   * messages.
   */
  restored(before: PreSnapshotState, now: Machine): void {
    for (const effect of skippedEffects(before, now, this.owner)) this.#tell(effect);
  }

  happened(effect: SessionEffect): void {
    const { node, incarnation } = effect.owner;
    if (node === this.#nodeId && incarnation === this.#incarnation()) this.#tell(effect);
  }

  #tell(effect: SessionEffect): void {
    if (effect.kind === "session-displaced") this.#listener?.displaced(effect);
    else this.#listener?.assigned(effect);
  }
}

/**
 * Returns the session events that this process missed by installing a snapshot instead of applying log
 * entries. It compares the old and new state to find clients that lost their session, or were assigned
 * shared-subscription messages. Assigned QoS 0 messages are not recorded in the state, so those are lost.
 */
function skippedEffects(
  before: PreSnapshotState,
  now: Machine,
  owner: SessionOwner,
): readonly SessionEffect[] {
  return before.sessionsAt(owner).flatMap((session): SessionEffect[] => {
    const { number, epoch, clientId } = session;
    const present = now.sessions.byNumber(number);
    if (present?.epoch !== epoch || present.owner === null) {
      const reason = reasonOf(session, now);
      return [{ kind: "session-displaced", session: number, epoch, clientId, owner, reason }];
    }
    // Report only newly assigned messages, so that a connection never receives a shared subscription's
    // message twice.
    const items = sortByAssignment(itemsBeyond(present.shared, session.shared));
    return items.length === 0 ? [] : [{ kind: "shared-assigned", session: number, epoch, owner, items }];
  });
}

/**
 * Guesses why a client that is connected here no longer owns its session in a newly installed snapshot.
 * Snapshots do not record the reason. If the client id has connected again since, the session was taken over.
 * Otherwise, the cluster most likely declared this node down while it lagged.
 */
function reasonOf({ number, clientId, epoch }: Session, now: Machine): DisplacedReason {
  const present = now.sessions.byClientId(clientId);
  if (present === undefined) return "node_down";
  return present.number === number && present.epoch === epoch ? "node_down" : "taken_over";
}

export interface WatchedState {
  /**
   * The id of this process, as recorded in the sessions of its connected clients. It selects the sessions to
   * check for changes when a snapshot is installed.
   */
  readonly owner: SessionOwner;
  /**
   * The topics of the clients that subscribe to exactly one topic. They are compared before and after a
   * snapshot is installed, so that those clients can be told if their topic was deleted.
   */
  readonly topics: Iterable<string>;
}

/**
 * The part of the old state that a node keeps while it installs a snapshot, so that it can notify its clients
 * of what changed. It covers only the sessions and topics listed in `WatchedState`.
 */
export type PreSnapshotState = Pick<Machine, "sessionsAt"> & {
  readonly topics: Pick<Machine["topics"], "byName">;
};

export function capturePreSnapshotState(
  machine: Machine,
  watched: WatchedState | undefined,
): PreSnapshotState {
  const sessions = watched === undefined ? [] : machine.sessionsAt(watched.owner);
  const topics = new Map<string, Topic | undefined>();
  // Copy the subscribed topics into a separate map. Looking them up later in the old state machine would keep
  // all of it in memory while the snapshot is installed.
  for (const name of watched?.topics ?? []) topics.set(name, machine.topics.byName(name));
  return { topics: { byName: (name) => topics.get(name) }, sessionsAt: () => sessions };
}
