/**
 * Tracks, for all sessions, each SUBSCRIBE whose retained messages are still being delivered. When a retained
 * QoS 2 message is deleted, these deliveries are told about it. The message may already have been sent, and
 * its QoS 2 handshake must then still be completed.
 */

import { append, dropAt } from "../../../common/lists.ts";
import { firstIndex } from "../../../common/search.ts";
import { deliversTopic } from "../../base/access/filters.ts";
import { narrowedBytes } from "../../base/access/permissions.ts";
import { limits } from "../../base/limits/limits.ts";
import { clientNumberOf } from "../effects.ts";
import type { StoredMessage } from "../message.ts";
import { passCost } from "./costs.ts";
import type { PassProgress } from "./delivery-progress.ts";
import { CHANGED_PROGRESS, type SessionState } from "./session-state.ts";
import type { Sessions } from "./sessions.ts";

interface OpenPass {
  readonly session: SessionState;
  readonly pass: PassProgress;
}

/** The totals of one session's unfinished deliveries. */
interface PassTotals {
  /** The number of their subscriptions. A delivery counts as 1 even if it has none left. */
  subscriptions: number;
  /** The size of their `within` and `except` lists. */
  narrowedBytes: number;
  /** The number of deliveries that replay stored messages. */
  replays: number;
}

const NO_TOTALS: Readonly<PassTotals> = { subscriptions: 0, narrowedBytes: 0, replays: 0 };

export class OpenPasses {
  readonly #sessions: Sessions;
  /**
   * The unfinished deliveries of retained messages to all sessions, in the order in which they began. They
   * are thus sorted both by id (`source`) and by the stream position at which the client subscribed (`asOf`).
   */
  #oldestFirst: OpenPass[] = [];
  readonly #totals = new Map<SessionState, PassTotals>();
  #memoryBytes = 0;

  constructor(sessions: Sessions) {
    this.#sessions = sessions;
  }

  /**
   * The estimated memory use of all unfinished deliveries of retained messages, in bytes. See footprint.ts.
   */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  totalsOf(session: SessionState): Readonly<PassTotals> {
    return this.#totals.get(session) ?? NO_TOTALS;
  }

  /**
   * Registers `pass`, the delivery of retained messages that follows a session's SUBSCRIBE. Deliveries must
   * be registered in the order in which they were created.
   */
  begin(session: SessionState, pass: PassProgress): void {
    session.passes = append(session.passes, pass);
    this.#add(session, pass);
    this.#sessions.touch(session, CHANGED_PROGRESS);
  }

  finish(session: SessionState, pass: PassProgress): void {
    session.passes = dropAt(session.passes, session.passes.indexOf(pass));
    this.#forget(pass);
  }

  /**
   * Stops replaying stored messages to a session for the topic filters that it has unsubscribed from.
   * Otherwise the old replay would continue if the client subscribed to the same filter again.
   */
  unsubscribe(session: SessionState, filters: ReadonlySet<string>): void {
    if (this.totalsOf(session).replays === 0) return;
    for (const pass of session.passes) {
      if (pass.historyAfter === undefined || !pass.subscriptions.some(({ filter }) => filters.has(filter)))
        continue;
      this.#charge(session, pass, -1);
      pass.subscriptions = pass.subscriptions.filter(({ filter }) => !filters.has(filter));
      this.#charge(session, pass, 1);
      this.#sessions.touch(session, CHANGED_PROGRESS);
    }
  }

  /** Drops the unfinished deliveries of retained messages for a session that has ended. */
  end(session: SessionState): void {
    for (const pass of session.passes) this.#forget(pass);
  }

  /**
   * Resumes tracking the retained messages that are still to be sent to a session that was read from disk.
   * Call `loaded()` once after the last session, to put these deliveries back in order.
   */
  load(session: SessionState): void {
    for (const pass of session.passes) this.#add(session, pass);
  }

  loaded(): void {
    this.#oldestFirst.sort((a, b) => a.pass.source - b.pass.source);
  }

  /**
   * Notifies the unfinished deliveries that a retained message was replaced or deleted. This matters only at
   * QoS 2, where a started exchange must still be completed (MQTT 5.0, 4.3.3).
   */
  gone(message: StoredMessage): void {
    if (message.qos < 2) return;
    const passes = this.#oldestFirst;
    /**
     * The loop below adds the deleted retained message to a list in each session that may be in the middle of
     * delivering it. These are the sessions whose list turned out to be full, so that they are not tried
     * again.
     */
    const full = new Set<SessionState>();
    for (let i = firstIndex(passes, ({ pass }) => pass.asOf >= message.position); i < passes.length; i += 1) {
      const open = passes[i];
      if (open === undefined || full.has(open.session) || !isSentAtTwo(open, message)) continue;
      if (!open.pass.lose(message.position)) continue;
      this.#sessions.touch(open.session, CHANGED_PROGRESS);
      if (forgetBeyond(open.session) === open.pass) full.add(open.session);
    }
  }

  #add(session: SessionState, pass: PassProgress): void {
    this.#oldestFirst.push({ session, pass });
    this.#charge(session, pass, 1);
  }

  #charge(session: SessionState, pass: PassProgress, sign: 1 | -1): void {
    this.#memoryBytes += sign * passCost(pass);
    this.#sessions.chargePass(session, pass, sign);
    const totals = this.#totals.get(session) ?? { ...NO_TOTALS };
    totals.subscriptions += sign * Math.max(1, pass.subscriptions.length);
    totals.narrowedBytes += sign * narrowedBytes(pass.subscriptions);
    if (pass.historyAfter !== undefined) totals.replays += sign;
    if (totals.subscriptions === 0) this.#totals.delete(session);
    else this.#totals.set(session, totals);
  }

  #forget(pass: PassProgress): void {
    const index = firstIndex(this.#oldestFirst, (open) => open.pass.source >= pass.source);
    const open = this.#oldestFirst[index];
    if (open?.pass !== pass) return;
    this.#charge(open.session, pass, -1);
    this.#oldestFirst.splice(index, 1);
  }
}

/**
 * Limits how many deleted retained messages a session remembers in case their QoS 2 handshakes have begun. At
 * most `limits.unsettledMax` messages can be in flight. If the session remembers more, the last cannot have
 * been sent, and is forgotten.
 *
 * `passes` has a list of such messages for each SUBSCRIBE. Returns the element that changed, or `null`.
 */
function forgetBeyond({ passes }: SessionState): PassProgress | null {
  let count = 0;
  for (const { gone } of passes) count += gone.length;
  if (count <= limits.unsettledMax) return null;
  const last = passes.findLast(({ gone }) => gone.length > 0);
  last?.forgetGone();
  return last ?? null;
}

function isSentAtTwo(
  { session, pass }: OpenPass,
  { position, topic, sessionNumber }: StoredMessage,
): boolean {
  if (position <= pass.through) return false;
  return pass.subscriptions.some(
    (it) =>
      it.qos === 2 &&
      deliversTopic(it, topic.name) &&
      !(it.noLocal && sessionNumber === clientNumberOf(session.clientId)),
  );
}
