/**
 * Tracks the unfinished deliveries of retained messages (passes) of all sessions. A pass must be notified
 * when a retained message is removed, because its client may have received that message and still be waiting
 * for PUBREL.
 */
import { firstIndex } from "../../../common/search.js";
import { limits } from "../../base/limits/limits.js";
import { filterMatches } from "../../base/topic-names/topic-name.js";
import { clientNumberOf, type StoredMessage } from "../effects.js";
import { passCost } from "./costs.js";
import type { PassProgress } from "./delivery-progress.js";
import { CHANGED_PROGRESS, type SessionState } from "./session-state.js";
import type { Sessions } from "./sessions.js";

interface OpenPass {
  readonly session: SessionState;
  readonly pass: PassProgress;
}

export class OpenPasses {
  readonly #sessions: Sessions;
  /**
   * All unfinished deliveries of retained messages, sorted by `source`. That also sorts them by `asOf`, since
   * both only increase.
   */
  #oldestFirst: OpenPass[] = [];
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

  /** Starts a delivery of retained messages to a session. `pass` must be newer than all existing passes. */
  begin(session: SessionState, pass: PassProgress): void {
    session.passes = [...session.passes, pass];
    this.#add(session, pass);
    this.#sessions.touch(session, CHANGED_PROGRESS);
  }

  finish(session: SessionState, pass: PassProgress): void {
    session.passes = session.passes.filter((it) => it !== pass);
    this.#forget(pass);
  }

  /**
   * Removes unsubscribed filters from the session's unfinished replays of history. A later subscription to
   * the same filter would otherwise receive the rest of the old replay too.
   */
  unsubscribe(session: SessionState, filters: ReadonlySet<string>): void {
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
   * Registers a loaded session's unfinished deliveries of retained messages. Call `loaded` afterwards to sort
   * them.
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
     * The sessions that have reached the limit on recorded removals (`gone`). Their newer passes are skipped.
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
 * Limits the removed retained messages (`gone`) that a session records to `unsettledMax`, and returns the
 * pass from which the excess entry was dropped, if any. This is safe because passes are delivered in order
 * and a connection has at most that many unfinished deliveries, so the client cannot have received a later
 * message.
 */
function forgetBeyond({ passes }: SessionState): PassProgress | null {
  let count = 0;
  for (const { gone } of passes) count += gone.length;
  if (count <= limits.unsettledMax) return null;
  const last = passes.findLast(({ gone }) => gone.length > 0);
  last?.forgetGone();
  return last ?? null;
}

function isSentAtTwo({ session, pass }: OpenPass, { position, topic, publisher }: StoredMessage): boolean {
  if (position <= pass.through) return false;
  return pass.subscriptions.some(
    ({ filter, qos, noLocal, within = [filter] }) =>
      qos === 2 &&
      within.some((part) => filterMatches(part, topic.name)) &&
      !(noLocal && publisher === clientNumberOf(session.clientId)),
  );
}
