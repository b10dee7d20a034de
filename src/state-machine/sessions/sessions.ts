/**
 * Holds all MQTT sessions, indexed by session id and by client id, with their timers for expiry and will
 * delay. Session ids are never reused, so a late command for an ended session cannot affect a new one.
 */

import { firstIndex } from "../../../common/search.ts";
import { compareStrings, SortedSet } from "../../../common/sorted-set.ts";
import type { Identity } from "../../base/access/model.ts";
import { limits } from "../../base/limits/limits.ts";
import { type Drop, withDrop } from "../drops.ts";
import { DueTimes } from "../due-times.ts";
import { COSTS } from "../footprint.ts";
import type { Holdings } from "../holdings.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { corruptStateError, recordKey } from "../records/records.ts";
import type { Topics } from "../topics/topics.ts";
import type { Will } from "./commands.ts";
import { identityCost, passCost, sessionCost, subscriptionsCost, willCost } from "./costs.ts";
import { encodeProgress, encodeSession } from "./session-records.ts";
import { CHANGED_PROGRESS, CHANGED_SESSION, IS_OVER, IS_STORED, SessionState } from "./session-state.ts";
import { SessionsByUser } from "./sessions-by-user.ts";
import type { SubscriptionTable } from "./subscription-table.ts";

export class Sessions {
  readonly #byNumber = new Map<number, SessionState>();
  readonly #byClientId = new Map<string, SessionState>();
  readonly #byUser = new SessionsByUser();
  /**
   * All sessions, sorted by number. Ended sessions are removed lazily, once they make up a fifth of the
   * array.
   */
  #ordered: SessionState[] = [];
  /**
   * The sessions with numbers up to `#sortedThrough`, sorted by client id. Newer ones are added when the order is
   * next needed, so a node on which nobody lists sessions does not pay for it.
   */
  readonly #sorted = new SortedSet<SessionState>((one, other) =>
    compareStrings(one.clientId, other.clientId),
  );
  #sortedThrough = 0;
  #nextNumber = 1;
  readonly #changed: SessionState[] = [];
  readonly #ended: SessionState[] = [];
  readonly #due = new DueTimes<SessionState>();
  /** The number of offline sessions of each user. */
  readonly #away = new Map<string, number>();
  #connected = 0;
  #subscriptions = 0;
  #willBytes = 0;
  /** The number of entries in the lists of dropped messages of all sessions. */
  #drops = 0;
  #memoryBytes = 0;
  readonly #watchers: ((session: SessionState) => void)[] = [];
  readonly #holdings: Holdings;
  readonly #topics: Pick<Topics, "expect">;

  constructor(holdings: Holdings, topics: Pick<Topics, "expect">) {
    this.#holdings = holdings;
    this.#topics = topics;
  }

  get size(): number {
    return this.#byNumber.size;
  }

  get connected(): number {
    return this.#connected;
  }

  /** The number of a user's sessions that have no connection. */
  awayOf(user: string): number {
    return this.#away.get(user) ?? 0;
  }

  /** The number of active subscriptions in all sessions. */
  get subscriptions(): number {
    return this.#subscriptions;
  }

  /** The total size of the will messages of all sessions, as measured by `willBytesOf`. */
  get willBytes(): number {
    return this.#willBytes;
  }

  /** The estimated memory use of all sessions, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes + COSTS.drop * this.#drops;
  }

  /**
   * The id that the next new session gets. The setter is used only to restore it when the state is loaded.
   */
  get nextNumber(): number {
    return this.#nextNumber;
  }

  set nextNumber(number: number) {
    this.#nextNumber = number;
  }

  byNumber(number: number): SessionState | undefined {
    return this.#byNumber.get(number);
  }

  byClientId(clientId: string): SessionState | undefined {
    return this.#byClientId.get(clientId);
  }

  /** Returns the sessions of distinct users, in order of session number. */
  ofUsers(users: Iterable<string>): readonly SessionState[] {
    return this.#byUser.of(users);
  }

  /**
   * Calls `watcher` whenever a session connects, disconnects or ends, or changes while it is offline. A change
   * of the owner or of the list of subscriptions is announced before it is made. The watcher must change nothing.
   */
  watch(watcher: (session: SessionState) => void): void {
    this.#watchers.push(watcher);
  }

  /** Yields all sessions in order of session number. */
  *all(): Iterable<SessionState> {
    for (const session of this.#ordered) if (!session.isOver) yield session;
  }

  /** Returns up to `limit` sessions with a number above `after`, in ascending order. */
  page(after: number, limit: number): readonly SessionState[] {
    const page: SessionState[] = [];
    for (let at = firstIndex(this.#ordered, ({ number }) => number > after); page.length < limit; at += 1) {
      const session = this.#ordered[at];
      if (session === undefined) break;
      if (!session.isOver) page.push(session);
    }
    return page;
  }

  /**
   * Returns the present sessions in order of client id, for one iteration. Each call sorts in at most `newMax` new
   * sessions, and returns `null` if more may remain, so that the caller can yield to other work between calls.
   */
  inOrder(newMax: number): Iterable<SessionState> | null {
    const added = this.page(this.#sortedThrough, newMax);
    for (const session of added) this.#sorted.add(session);
    this.#sortedThrough = added.at(-1)?.number ?? this.#sortedThrough;
    return added.length < newMax ? this.#sorted.snapshot() : null;
  }

  /**
   * Creates an MQTT session. No other session may have this client id. Messages up to stream position
   * `through` count as already delivered to it.
   */
  create(clientId: string, isPersistent: boolean, createdAtMs: number, through: number): SessionState {
    const session = new SessionState(this.#nextNumber, clientId, isPersistent, createdAtMs, through);
    this.#nextNumber += 1;
    this.#add(session);
    this.touch(session, CHANGED_SESSION | CHANGED_PROGRESS);
    return session;
  }

  delete(session: SessionState): void {
    this.setWill(session, null);
    this.#memoryBytes -= costOf(session);
    this.#drops -= session.drops.length;
    this.#charge(session, -1);
    this.countSubscriptions(-session.activeCount);
    if (session.owner !== null) this.#connected -= 1;
    this.#countAway(session, -1);
    session.endsAtMs = 0;
    session.willAtMs = 0;
    session.marks |= IS_OVER;
    this.#byNumber.delete(session.number);
    this.#byClientId.delete(session.clientId);
    this.#byUser.delete(session);
    if (session.number <= this.#sortedThrough) this.#sorted.remove(session);
    for (const watcher of this.#watchers) watcher(session);
    if ((session.marks & IS_STORED) !== 0) this.#ended.push(session);
    if (this.#ordered.length > 1.25 * this.#byNumber.size + 64) this.#ordered = [...this.all()];
  }

  setOwner(session: SessionState, owner: SessionState["owner"]): void {
    this.#announce(session);
    this.#connected += Number(owner !== null) - Number(session.owner !== null);
    this.#countAway(session, -1);
    session.owner = owner;
    if (owner === null) session.dropSubscriptionTable();
    this.#countAway(session, 1);
  }

  setIdentity(session: SessionState, identity: Identity): void {
    this.#countAway(session, -1);
    this.#charge(session, -1);
    for (const pass of session.passes) this.chargePass(session, pass, -1);
    this.#memoryBytes += identityCost(identity) - identityCost(session.identity);
    this.#byUser.delete(session);
    session.identity = identity;
    this.#byUser.add(session);
    this.#charge(session, 1);
    for (const pass of session.passes) this.chargePass(session, pass, 1);
    this.#countAway(session, 1);
  }

  setWill(session: SessionState, will: Will | null): void {
    if (will === session.will) return;
    this.#willBytes += willBytesOf(will) - willBytesOf(session.will);
    this.#memoryBytes += willCost(will) - willCost(session.will);
    this.#charge(session, -1);
    session.will = will;
    this.#charge(session, 1);
  }

  /** Completes a change to a session's `subscriptionTable`, which had `sizeBefore` subscriptions. */
  setSubscriptions(session: SessionState, table: SubscriptionTable, sizeBefore: number): void {
    if (session.owner === null) this.#announce(session);
    this.#memoryBytes += table.bytes - session.subscriptionsBytes;
    this.#charge(session, -1, sizeBefore);
    session.takeSubscriptions(table);
    this.#charge(session, 1);
    this.touch(session, CHANGED_SESSION);
  }

  /** Adds an entry to a session's list of dropped messages. */
  noteDrop(session: SessionState, drop: Drop): void {
    const { length } = session.drops;
    const max = this.#drops < limits.dropsInStateMax ? limits.dropsMax : Math.max(length, limits.dropsMin);
    session.drops = withDrop(session.drops, drop, max);
    this.#drops += session.drops.length - length;
  }

  /**
   * Charges (`sign` is 1) or refunds (`sign` is -1) the session's user for the memory of a delivery of
   * retained messages.
   */
  chargePass({ identity }: SessionState, pass: SessionState["passes"][number], sign: 1 | -1): void {
    this.#holdings.count(identity.user, sign).sessionMemory += sign * passCost(pass);
  }

  /** Adds `more`, which may be negative, to the count of active subscriptions. */
  countSubscriptions(more: number): void {
    this.#subscriptions += more;
  }

  /** Updates the session's timer. Call it after changing `endsAtMs` or `willAtMs`. */
  schedule(session: SessionState): void {
    this.#due.changed(session);
    this.#due.tidy(this.all(), this.size);
  }

  nextDueMs(): number {
    return this.#due.nextMs();
  }

  takeDue(nowMs: number): SessionState | undefined {
    return this.#due.take(nowMs);
  }

  /**
   * Marks a session as changed, so that it is written the next time the state is saved to disk. `what` says
   * which part changed: the session itself (`CHANGED_SESSION`), its acknowledgements (`CHANGED_PROGRESS`) or
   * both.
   */
  touch(session: SessionState, what: number): void {
    if (session.owner === null) this.#announce(session);
    if ((session.marks & (CHANGED_SESSION | CHANGED_PROGRESS)) === 0) this.#changed.push(session);
    session.marks |= what;
  }

  /** The approximate number of records that `writeChanges` has to write. */
  get changedCount(): number {
    return this.#ended.length + this.#changed.length;
  }

  writeChanges(out: RecordBatch): void {
    out.drain(this.#ended, ({ number, isPersistent }) => {
      out.remove(recordKey("s", number));
      if (isPersistent) out.remove(recordKey("p", number));
    });
    out.drain(this.#changed, (session) => {
      if (!session.isOver && !out.isDropped) {
        if ((session.marks & CHANGED_SESSION) !== 0) writeSession(out, session);
        if ((session.marks & CHANGED_PROGRESS) !== 0) writeProgress(out, session);
      }
      session.marks = (session.marks & IS_OVER) | IS_STORED;
    });
  }

  writeAll(out: RecordBatch): void {
    for (const session of this.all()) {
      writeSession(out, session);
      writeProgress(out, session);
    }
  }

  /**
   * Registers a session that was loaded from storage. Sessions must be loaded in order of their numbers.
   * Throws `FatalError` `store_corrupt` for a duplicate client id.
   */
  load(session: SessionState): void {
    if (this.#byClientId.has(session.clientId))
      throw corruptStateError(`two sessions of one client id, ${session.number}`);
    session.marks = IS_STORED;
    session.subscriptionsBytes = subscriptionsCost(session.subscriptions);
    this.#add(session);
    if (session.owner !== null) this.#connected += 1;
    this.#subscriptions += session.activeCount;
    this.#willBytes += willBytesOf(session.will);
    this.#due.changed(session);
  }

  #announce(session: SessionState): void {
    if (!session.isOver) for (const watcher of this.#watchers) watcher(session);
  }

  #add(session: SessionState): void {
    this.#byNumber.set(session.number, session);
    this.#byClientId.set(session.clientId, session);
    this.#byUser.add(session);
    this.#ordered.push(session);
    this.#memoryBytes += costOf(session);
    this.#drops += session.drops.length;
    this.#charge(session, 1);
    this.#countAway(session, 1);
  }

  /** Adds the session to its user's resource usage (`sign` is 1), or subtracts it (`sign` is -1). */
  #charge(session: SessionState, sign: 1 | -1, subscriptions = session.subscriptionCount): void {
    const { identity, will } = session;
    if (will !== null) this.#topics.expect(will.topic, identity.user, sign);
    const holding = this.#holdings.count(identity.user, sign);
    holding.sessions += sign;
    holding.subscriptions += sign * subscriptions;
    holding.willBytes += sign * willBytesOf(will);
    holding.outsideBytes += sign * willBytesOf(will);
    holding.sessionMemory += sign * costOf(session);
  }

  #countAway({ owner, identity: { user } }: SessionState, more: number): void {
    if (owner !== null) return;
    const count = this.awayOf(user) + more;
    if (count === 0) this.#away.delete(user);
    else this.#away.set(user, count);
  }
}

/** Returns the size that a will message counts towards the limit on all will messages. */
export function willBytesOf(will: Will | null): number {
  return will === null ? 0 : will.payload.byteLength + will.properties.byteLength;
}

function costOf({ clientId, identity, subscriptionsBytes, will }: SessionState): number {
  return sessionCost(clientId) + identityCost(identity) + subscriptionsBytes + willCost(will);
}

function writeSession(out: RecordBatch, session: SessionState): void {
  encodeSession(out.writer, session);
  out.put(recordKey("s", session.number));
}

/** Writes a session's delivery progress record. Only persistent sessions have one. */
function writeProgress(out: RecordBatch, session: SessionState): void {
  if (!session.isPersistent) return;
  encodeProgress(out.writer, session);
  out.put(recordKey("p", session.number));
}
