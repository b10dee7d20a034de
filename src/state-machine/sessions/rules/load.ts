import type { Loader, Loading } from "../../feature.ts";
import { corruptStateError, type Meta, recordNumberOf, type StateRecord } from "../../records/records.ts";
import type { State } from "../../state.ts";
import { sessionCost, subscriptionsCost, willCost } from "../costs.ts";
import { DISCARDED_SESSION_PREFIX } from "../discarded-sessions.ts";
import { ENDED_CONNECTIONS_PREFIX } from "../ended-connections.ts";
import { NODE_PREFIX, ORIGIN_PREFIX } from "../nodes.ts";
import {
  decodeNode,
  decodeOrigin,
  decodeProgress,
  decodeSession,
  type LoadedSession,
  type ProgressRecord,
  restoreProgress,
} from "../session-records.ts";
import { willBytesOf } from "../sessions.ts";

/**
 * Loads sessions from state records. They are buffered until their progress and node records have been read
 * too.
 */
export class SessionLoader implements Loader {
  readonly #state: State;
  readonly #loading: Loading;
  readonly #sessions: LoadedSession[] = [];
  readonly #progress = new Map<number, ProgressRecord>();

  constructor(state: State, loading: Loading) {
    this.#state = state;
    this.#loading = loading;
  }

  take(record: StateRecord): boolean {
    const { key, value } = record;
    const { discardedSessions, endedConnections, nodes, origins } = this.#state;
    if (key.startsWith("s/")) this.#takeSession(decodeSession(recordNumberOf("s", key), value));
    else if (key.startsWith("p/")) this.#progress.set(recordNumberOf("p", key), decodeProgress(value));
    else if (key.startsWith(ENDED_CONNECTIONS_PREFIX)) endedConnections.load(record);
    else if (key.startsWith(DISCARDED_SESSION_PREFIX)) discardedSessions.load(record);
    else if (key.startsWith(NODE_PREFIX)) nodes.load(key.slice(NODE_PREFIX.length), decodeNode(value));
    else if (key.startsWith(ORIGIN_PREFIX))
      origins.load(key.slice(ORIGIN_PREFIX.length), decodeOrigin(value));
    else return false;
    return true;
  }

  finish(meta: Meta): void {
    const { sessions } = this.#state;
    this.#sessions.sort((a, b) => a.session.number - b.session.number);
    for (const loaded of this.#sessions) this.#add(loaded);
    this.#state.passes.loaded();
    if (this.#progress.size > 0) throw corruptStateError("a session is missing whose progress is there");
    if ((this.#sessions.at(-1)?.session.number ?? 0) >= meta.nextSessionNumber) {
      throw corruptStateError("a session is newer than the state");
    }
    sessions.nextNumber = meta.nextSessionNumber;
  }

  #takeSession(loaded: LoadedSession): void {
    const { clientId, subscriptions, will } = loaded.session;
    this.#sessions.push(loaded);
    // Count the session's memory now, so that loading fails cleanly if the state is too large. This call is
    // for V8 heap memory, so subtract the will's payload, which is outside the heap. The payload is counted
    // when loading finishes.
    this.#loading.waits(
      sessionCost(clientId) + subscriptionsCost(subscriptions) + willCost(will) - willBytesOf(will),
    );
  }

  #add({ session, node }: LoadedSession): void {
    const { nodes, sessions } = this.#state;
    const { number } = session;
    const progress = this.#progress.get(number);
    this.#progress.delete(number);
    if ((progress !== undefined) !== session.isPersistent)
      throw corruptStateError(`session ${number} and its progress differ`);
    if (progress !== undefined) restoreProgress(session, progress);
    else session.live.through = session.openedAt;
    if (node !== null) {
      const owner = nodes.get(node);
      if (owner === undefined)
        throw corruptStateError(`session ${number} is connected to node ${node}, which is not known`);
      session.owner = owner.owner;
      owner.sessions.add(session);
    }
    sessions.load(session);
    this.#state.passes.load(session);
  }
}
