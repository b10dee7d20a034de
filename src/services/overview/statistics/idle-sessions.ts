/**
 * Remembers which offline sessions have no lag, so that they are not counted again and again. Such an idle session
 * stays idle until it changes, or until a topic that matches one of its filters gets a message.
 */

import { systemScheduler } from "../../../../common/scheduler.ts";
import { RANKED_PER_CHECK } from "../../../../common/top-n.ts";
import { TopicTrie } from "../../../base/topic-names/topic-trie.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import type { Meters } from "./meters.ts";

/** Limits the index of filters, each of which takes up to about 120 bytes. Further sessions are counted each time. */
const FILTERS_MAX = 250_000;
const SESSIONS_PER_PAGE = 256;

export class IdleSessions {
  readonly machine: Machine;
  readonly #meters: Pick<Meters, "topics" | "published">;
  readonly #idle = new TopicTrie<Session>();
  #filters = 0;
  /** The sessions that may have lag, each with whether it has changed since its last count began. */
  readonly #others = new Map<Session, boolean>();
  /** Sessions with a higher number are yet to be added. It is `Infinity` once all are known. */
  #knownThrough = 0;
  /** The stream's newest position and the meters' number of messages when `followMessages` last ran. */
  #followed: { readonly head: number; readonly published: number };
  /** Counts and searches run one at a time, so that no message is missed while a session is being counted. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(machine: Machine, meters: Pick<Meters, "topics" | "published">) {
    this.machine = machine;
    this.#meters = meters;
    this.#followed = { head: machine.head, published: meters.published };
    machine.sessions.watch((session) => this.#wake(session));
    void this.#inTurn(() => this.#addAll());
  }

  /** Calls `count` with the offline sessions that may have lag. Those that its result omits are idle from then on. */
  count<Lags extends ReadonlyMap<string, unknown>>(
    count: (sessions: readonly Session[]) => Promise<Lags>,
  ): Promise<Lags> {
    this.followMessages();
    return this.#inTurn(async () => {
      const sessions: Session[] = [];
      const take = (session: Session): void => {
        if (session.owner !== null) this.#others.delete(session);
        else {
          this.#others.set(session, false);
          sessions.push(session);
        }
      };
      await systemScheduler.each(this.#others.keys(), take, RANKED_PER_CHECK);
      const lags = await count(sessions);
      await systemScheduler.each(sessions, (session) => lags.has(session.clientId) || this.#settle(session));
      return lags;
    });
  }

  /**
   * Wakes the idle sessions that match a topic with a new message. It takes those topics from the meters, which
   * adds nothing to a publish. They forget a topic after two steps, so this must be called at every step.
   */
  followMessages(): void {
    const { head, topics } = this.machine;
    const { published } = this.#meters;
    const before = this.#followed;
    this.#followed = { head, published };
    if (head === before.head) return;
    const areAllMetered = head - before.head === published - before.published;
    const ids = areAllMetered ? [...this.#meters.topics.keys()] : Array.from(topics.all(), ({ id }) => id);
    const follow = (id: number): void => {
      const topic = topics.byId(id);
      if (topic === undefined || topic.newestPosition <= before.head) return;
      for (const session of this.#idle.match(topic.name)) this.#wake(session);
    };
    void this.#inTurn(() => systemScheduler.each(this.#idle.isEmpty ? [] : ids, follow, RANKED_PER_CHECK));
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#queue.then(work);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #addAll(): Promise<void> {
    for (;;) {
      const page = this.machine.sessions.page(this.#knownThrough, SESSIONS_PER_PAGE);
      for (const session of page) if (session.owner === null) this.#others.set(session, true);
      this.#knownThrough = page.at(-1)?.number ?? Number.POSITIVE_INFINITY;
      if (page.length === 0) return;
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
  }

  #wake(session: Session): void {
    if (session.number > this.#knownThrough) return;
    if (session.owner === null && !this.#others.has(session)) {
      for (const { filter } of session.subscriptions) this.#idle.remove(filter, session);
      this.#filters -= session.subscriptionCount;
    }
    if (this.machine.sessions.byNumber(session.number) === session) this.#others.set(session, true);
    else this.#others.delete(session);
  }

  #settle(session: Session): void {
    if (this.#others.get(session) !== false || this.#filters + session.subscriptionCount > FILTERS_MAX)
      return;
    // The backlog of a shared subscription also grows without a new message, when another subscriber leaves.
    if (session.membershipCount > 0 || session.subscriptions.some(({ share }) => share !== "")) return;
    this.#others.delete(session);
    for (const { filter } of session.subscriptions) this.#idle.add(filter, session);
    this.#filters += session.subscriptionCount;
  }
}
