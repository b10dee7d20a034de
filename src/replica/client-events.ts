/**
 * Notifies the protocol servers of changes to the access rules and to their connected sessions, whether an entry or a snapshot
 * made them.
 */
import type { AccessRules } from "../base/access/rules.js";
import {
  asGiven,
  type DisplacedReason,
  type Effect,
  itemsBeyond,
  type SessionOwner,
} from "../state-machine/effects.js";
import type { Machine, Topic } from "../state-machine/machine.js";
import type { Session } from "../state-machine/sessions/session-view.js";
import type { AccessListener, SessionListener } from "./broker.js";

export class AccessEvents {
  readonly #listeners: AccessListener[] = [];
  #revision = 0;

  listen(listener: AccessListener): void {
    this.#listeners.push(listener);
  }

  /** Must be called after every change of state, before any of its messages is delivered. */
  notice(rules: AccessRules): void {
    const before = this.#revision;
    if (rules.revision === before) return;
    this.#revision = rules.revision;
    for (const listener of this.#listeners) listener((login) => rules.touchedSince(before, login));
  }
}

/** The effects that are about one connection. */
export type SessionEffect = Extract<Effect, { kind: "session-displaced" | "shared-assigned" }>;

export class SessionEvents {
  readonly #nodeId: string;
  readonly #incarnation: () => number;
  #listener: SessionListener | null = null;

  constructor(nodeId: string, incarnation: () => number) {
    this.#nodeId = nodeId;
    this.#incarnation = incarnation;
  }

  /** This process. */
  get owner(): SessionOwner {
    return { node: this.#nodeId, incarnation: this.#incarnation() };
  }

  listen(listener: SessionListener): void {
    this.#listener = listener;
  }

  /** A snapshot replaced the state `before`: reports the effects that the skipped entries had on this process's connections. */
  restored(before: Remnant, now: Machine): void {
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

/** Derives the effects on one process's connections from two states. Shared messages of QoS 0 leave no state and are lost. */
function skippedEffects(before: Remnant, now: Machine, owner: SessionOwner): readonly SessionEffect[] {
  return before.sessionsAt(owner).flatMap((session): SessionEffect[] => {
    const { number, epoch, clientId } = session;
    const present = now.sessions.byNumber(number);
    if (present?.epoch !== epoch || present.owner === null) {
      const reason = reasonOf(session, now);
      return [{ kind: "session-displaced", session: number, epoch, clientId, owner, reason }];
    }
    // A connection must not get the same shared message twice.
    const items = asGiven(itemsBeyond(present.shared, session.shared));
    return items.length === 0 ? [] : [{ kind: "shared-assigned", session: number, epoch, owner, items }];
  });
}

/** The state does not record why a connection ended. Without a takeover, a node this far behind was most likely declared down. */
function reasonOf({ number, clientId, epoch }: Session, now: Machine): DisplacedReason {
  const present = now.sessions.byClientId(clientId);
  if (present === undefined) return "node_down";
  return present.number === number && present.epoch === epoch ? "node_down" : "taken_over";
}

export interface Watched {
  /** This process. */
  readonly owner: SessionOwner;
  /** The names that are the only filter of a subscriber. */
  readonly topics: Iterable<string>;
}

/**
 * The part of the state that a node keeps while a snapshot replaces it, to tell its own clients what has changed. It
 * answers only for what was watched.
 */
export type Remnant = Pick<Machine, "sessionsAt"> & { readonly topics: Pick<Machine["topics"], "byName"> };

export function remnantOf(machine: Machine, watched: Watched | undefined): Remnant {
  const sessions = watched === undefined ? [] : machine.sessionsAt(watched.owner);
  const topics = new Map<string, Topic | undefined>();
  // No closure may mention the machine, or it would stay in memory.
  for (const name of watched?.topics ?? []) topics.set(name, machine.topics.byName(name));
  return { topics: { byName: (name) => topics.get(name) }, sessionsAt: () => sessions };
}
