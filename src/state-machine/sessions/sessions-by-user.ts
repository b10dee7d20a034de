/** Finds a user's sessions, so that a change to one user's permissions does not visit everybody's. */
import type { SessionState } from "./session-state.ts";

export class SessionsByUser {
  /** A single session is stored without a set, which saves memory in a fleet with a user for each device. */
  readonly #byUser = new Map<string, SessionState | Set<SessionState>>();

  add(session: SessionState): void {
    const { user } = session.identity;
    const known = this.#byUser.get(user);
    if (known instanceof Set) known.add(session);
    else this.#byUser.set(user, known === undefined ? session : new Set([known, session]));
  }

  delete(session: SessionState): void {
    const { user } = session.identity;
    const known = this.#byUser.get(user);
    if (known instanceof Set) known.delete(session);
    if (known === session || (known instanceof Set && known.size === 0)) this.#byUser.delete(user);
  }

  /** Returns the sessions of distinct users in order of session number, which is the same on every node. */
  of(users: Iterable<string>): SessionState[] {
    const sessions = [...users].flatMap((user) => {
      const known = this.#byUser.get(user) ?? [];
      return known instanceof Set ? [...known] : known;
    });
    return sessions.sort((one, other) => one.number - other.number);
  }
}
