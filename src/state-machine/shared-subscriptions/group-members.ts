/** Keeps the members of one shared subscription, and knows which of them can take a message. */
import { WORKER_TIMEOUTS_SINCE } from "../cluster-version.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import type { SessionState } from "../sessions/session-state.ts";
import { SharedMember, SharedRing } from "./shared-member.ts";
import { memberKey, NO_TRIAL, NO_WINDOW, type Trial } from "./shared-records.ts";
import type { SharedTally } from "./shared-tally.ts";

/** Returns all memberships of a member's session, including the member itself. A crash affects them all. */
export function siblingsOf(
  member: SharedMember,
): readonly Pick<SharedMember, "source" | "count" | "isOnTrial">[] {
  return member.session.siblingsOf(member);
}

export class GroupMembers {
  readonly ring = new SharedRing();
  /** The members that are working, in no particular order. See `SharedMember.isWorking`. */
  readonly working = new Set<SharedMember>();
  subscribers = 0;
  /** The number of subscribers with QoS 1 or 2. */
  acknowledging = 0;
  readonly #source: number;
  readonly #tally: SharedTally;
  readonly #onWorking: (member: SharedMember) => void;
  readonly #bySession = new Map<number, SharedMember>();
  /** The session ids of the members whose state has changed since it was last saved to disk. */
  readonly #changed = new Set<number>();

  /** `onWorking` is called when a member begins or ceases to work, or its permissions change. */
  constructor(source: number, tally: SharedTally, onWorking: (member: SharedMember) => void) {
    this.#source = source;
    this.#tally = tally;
    this.#onWorking = onWorking;
  }

  get size(): number {
    return this.#bySession.size;
  }

  /** Returns the members, in no particular order. */
  all(): Iterable<SharedMember> {
    return this.#bySession.values();
  }

  of(session: SessionState): SharedMember | undefined {
    return this.#bySession.get(session.number);
  }

  /** Returns the member to which the message at `position` is assigned, if it is still unacknowledged. */
  holderOf(position: number): SharedMember | undefined {
    for (const member of this.#bySession.values()) if (member.holds(position)) return member;
    return undefined;
  }

  /** Returns a session's membership, creating it if necessary. That does not subscribe the session. */
  ensure(session: SessionState): SharedMember {
    const present = this.of(session);
    if (present !== undefined) return present;
    const member = new SharedMember(session, this.#source);
    this.#bySession.set(session.number, member);
    session.setMembership(member, true);
    return member;
  }

  setTerms(member: SharedMember, isSubscribed: boolean, qos: 0 | 1 | 2): void {
    this.ring.set(member, "out");
    this.subscribers += Number(isSubscribed) - Number(member.isSubscribed);
    this.acknowledging += Number(isSubscribed && qos > 0) - Number(member.isSubscribed && member.qos > 0);
    member.isSubscribed = isSubscribed;
    member.qos = qos;
    this.updateTurn(member);
  }

  /** Sets a member's limit on unacknowledged messages. A member that already has more keeps them. */
  setWindow(member: SharedMember, window: number): void {
    const { outstandingMax, assignedMax } = this.#tally;
    const size = Math.min(window, this.#tally.isStored() ? assignedMax : outstandingMax);
    member.window = size === outstandingMax ? NO_WINDOW : size;
    this.touch(member);
    this.updateTurn(member);
  }

  /** Works out which of the filter's topics a connected member may get. Returns whether that has changed. */
  refreshPermissions(member: SharedMember, filter: string, workers: readonly string[]): boolean {
    if (member.session.owner === null || !this.#tally.isStored()) return false;
    const permissions = this.#tally.permissionsOf(member.session, workers);
    const parts = permissions.within(filter);
    const isBarred = parts?.length === 0;
    const restriction = parts === undefined || isBarred ? null : permissions;
    if (isBarred === member.isBarred && restriction?.readKey === member.restriction?.readKey) return false;
    member.isBarred = isBarred;
    member.restriction = restriction;
    this.updateTurn(member);
    this.#onWorking(member);
    return true;
  }

  setTrial(member: SharedMember, trial: Trial): void {
    if (trial === member.trial) return;
    const change = Number(trial.state === "on") - Number(member.isOnTrial);
    member.trial = trial;
    this.touch(member);
    this.#tally.trials += change;
    if (change !== 0) this.wakeSiblings(member);
  }

  /** Starts a member's timeout again, because it has acknowledged a message, reconnected, or was idle until now. */
  restartTimeout(member: SharedMember): void {
    if (this.#tally.clusterVersion() < WORKER_TIMEOUTS_SINCE) return;
    member.silentSinceMs = this.#tally.nowMs();
    this.touch(member);
  }

  /** Has the other shared subscriptions of a member's session check whether they may now give it messages. */
  wakeSiblings(member: SharedMember): void {
    for (const { source } of siblingsOf(member)) if (source !== this.#source) this.#tally.wake(source);
  }

  /** Updates a member's place in the round robin. Call it after any change that `placeOf` depends on. */
  updateTurn(member: SharedMember): void {
    const { isWorking } = member;
    if (isWorking !== this.working.has(member)) {
      if (isWorking) this.working.add(member);
      else {
        this.working.delete(member);
        this.setTrial(member, NO_TRIAL);
      }
      this.#onWorking(member);
    }
    this.ring.set(member, this.placeOf(member));
  }

  /** Returns "in" if a member can take any message, and "busy" if it can take only one with QoS 0. */
  placeOf(member: SharedMember): "in" | "busy" | "out" {
    const count = member.qos === 0 ? 0 : member.count;
    if (!member.isWorking || member.window === 0) return "out";
    if (count < this.limitOf(member)) return "in";
    return count < this.#tally.outstandingMax ? "busy" : "out";
  }

  /** Returns how many unacknowledged messages a member may have. */
  limitOf({ window }: SharedMember): number {
    return window === NO_WINDOW ? this.#tally.outstandingMax : window;
  }

  /** Removes a member that has unsubscribed and has no messages left. */
  removeIfDone(member: SharedMember): void {
    if (!member.isSubscribed && member.count === 0) this.remove(member);
  }

  remove(member: SharedMember): void {
    const { session } = member;
    this.touch(member);
    this.#bySession.delete(session.number);
    session.setMembership(member, false);
  }

  /** Marks a member to be written by the next checkpoint. */
  touch(member: SharedMember): void {
    if (member.isChanged) return;
    member.isChanged = true;
    this.#changed.add(member.session.number);
  }

  writeChanges(out: RecordBatch): void {
    for (const session of this.#changed) {
      const member = this.#bySession.get(session);
      if (member?.hasRecord === true) member.write(out);
      else out.remove(memberKey(this.#source, session));
      if (member !== undefined) member.isChanged = false;
    }
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    for (const member of this.#bySession.values()) if (member.hasRecord) member.write(out);
  }
}
