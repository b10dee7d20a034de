/**
 * Defines the members of a shared subscription and the round robin between them. A session stays a member
 * after unsubscribing, until its deliveries are complete.
 */
import { firstIndex } from "../../../common/search.ts";
import type { Permissions } from "../../base/access/permissions.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import type { SessionState } from "../sessions/session-state.ts";
import type { SharedMembership } from "../sessions/session-view.ts";
import { encodeMember, type HeldItem, memberKey, NO_TRIAL, NO_WINDOW, type Trial } from "./shared-records.ts";

export class SharedMember implements SharedMembership {
  readonly session: SessionState;
  /** The id of the shared subscription. */
  readonly source: number;
  /** The QoS granted to this member's subscription. */
  qos: 0 | 1 | 2 = 0;
  /** Whether the member is still subscribed. An unsubscribed member gets no new messages. */
  isSubscribed = false;
  window = NO_WINDOW;
  /** The member's permissions if it may read only some of the filter's topics. Set while it is connected. */
  restriction: Permissions | null = null;
  /** Whether the member may read none of the topics, or is not among the named workers. */
  isBarred = false;
  /** Whether the member is kept free for messages that may crash it. See retries.ts. */
  trial: Trial = NO_TRIAL;
  /**
   * Since when the member has held messages without acknowledging any, in log time. It has no meaning while the
   * member holds none, and is 0 below cluster version 13.
   */
  silentSinceMs = 0;
  /**
   * Whether this subscriber is already on the list of those to write the next time the state is saved to
   * disk.
   */
  isChanged = false;
  /** The assigned messages that await PUBACK or PUBREC, keyed by position, in order of assignment. */
  readonly #sent = new Map<number, HeldItem>();
  /** The QoS 2 messages that await PUBCOMP, keyed by position, in the order of their PUBRECs. */
  readonly #received = new Map<number, HeldItem>();

  constructor(session: SessionState, source: number) {
    this.session = session;
    this.source = source;
  }

  get hasRecord(): boolean {
    return this.count > 0 || this.window !== NO_WINDOW || this.trial !== NO_TRIAL;
  }

  /** Whether the member is subscribed and connected, and may read at least some of the topics. */
  get isWorking(): boolean {
    return this.isSubscribed && this.session.owner !== null && !this.isBarred;
  }

  get isOnTrial(): boolean {
    return this.trial.state === "on";
  }

  /** The number of unacknowledged messages assigned to this member. */
  get count(): number {
    return this.#sent.size + this.#received.size;
  }

  /**
   * Yields the unacknowledged messages: first those with a PUBREC, in PUBREC order, and then the rest in
   * order of assignment.
   */
  *items(): Iterable<HeldItem> {
    yield* this.#received.values();
    yield* this.#sent.values();
  }

  holds(position: number): boolean {
    return this.#sent.has(position) || this.#received.has(position);
  }

  itemAt(position: number): HeldItem | undefined {
    return this.#sent.get(position) ?? this.#received.get(position);
  }

  hold(item: HeldItem): void {
    (item.received ? this.#received : this.#sent).set(item.position, item);
  }

  /**
   * Records the subscriber's PUBREC for the QoS 2 message at stream position `position`. From then on only
   * PUBREL is sent for it, and only to this session (MQTT-4.8.2-4). Returns whether anything changed.
   */
  receive(position: number): boolean {
    const item = this.#sent.get(position);
    if (item?.qos !== 2) return false;
    this.#sent.delete(position);
    this.hold({ ...item, received: true });
    return true;
  }

  /**
   * Forgets the message at stream position `position`, which this subscriber has fully acknowledged. Returns
   * it, or `undefined` if it was not assigned to this subscriber.
   */
  drop(position: number): HeldItem | undefined {
    const item = this.itemAt(position);
    if (item !== undefined) (item.received ? this.#received : this.#sent).delete(position);
    return item;
  }

  /**
   * Marks all unacknowledged messages to be sent with the DUP flag on a new connection. Returns whether any
   * changed.
   */
  markAgain(): boolean {
    let isNews = false;
    for (const items of [this.#sent, this.#received]) {
      for (const [position, item] of items) {
        if (item.again) continue;
        items.set(position, { ...item, again: true });
        isNews = true;
      }
    }
    return isNews;
  }

  /**
   * Removes and returns the messages that may be reassigned to another member, which excludes QoS 2 messages
   * (MQTT-4.8.2-4). `willSend` tells whether this member may yet send those that remain.
   */
  takeReturnable(willSend: boolean): HeldItem[] {
    return this.#take(({ qos }) => qos === 1, willSend);
  }

  /** Removes and returns all messages without a PUBREC. */
  takeUnreceived(): HeldItem[] {
    return this.#take(() => true, false);
  }

  /**
   * Removes and returns the messages that were assigned to this subscriber but never sent. `begun` lists the
   * stream positions that were sent on the current connection. Messages that were given to an earlier
   * connection also count as sent, unless they have QoS 1 and `takesResends` is set.
   */
  takeUnsent(begun: readonly number[], takesResends: boolean): HeldItem[] {
    const isBegun = new Set(begun);
    return this.#take(
      ({ position, again, qos }) => (!again || (takesResends && qos < 2)) && !isBegun.has(position),
      true,
    );
  }

  /**
   * Removes and returns the messages without a PUBREC that pass `isTaken`. With `keepsOrder`, a message of an
   * ordered subscription stays if a later one of its key does, because that one would otherwise be sent first.
   */
  #take(isTaken: (item: HeldItem) => boolean, keepsOrder: boolean): HeldItem[] {
    const stayingKeys = new Set<number | undefined>();
    const taken: HeldItem[] = [];
    for (const item of [...this.#sent.values()].reverse()) {
      if (isTaken(item) && !stayingKeys.has(item.keyHash)) taken.push(item);
      else if (keepsOrder && item.keyHash !== undefined) stayingKeys.add(item.keyHash);
    }
    for (const { position } of taken) this.#sent.delete(position);
    return taken.reverse();
  }

  write(out: RecordBatch): void {
    const { window, trial, silentSinceMs } = this;
    encodeMember(out.writer, { window, trial, silentSinceMs, items: [...this.items()] });
    out.put(memberKey(this.source, this.session.number));
  }
}

/** A further condition that a subscriber must meet to get a message. */
export type Acceptance = (member: SharedMember) => boolean;

/**
 * Chooses which subscriber of a shared subscription gets the next message, in round-robin order of session
 * id. The choice depends only on who is available and who was chosen last, so a restarted node chooses the
 * same subscriber as its peers.
 */
export class SharedRing {
  /**
   * The id of the session that the shared subscription's round robin chose last, or 0 if it has chosen none
   * yet.
   */
  last = 0;
  readonly #members: SharedMember[] = [];
  /**
   * The number of the shared subscription's subscribers that can take a message now and subscribed with QoS 1
   * or 2.
   */
  #acknowledging = 0;
  /**
   * The shared subscription's subscribers that have reached their own limit on unacknowledged messages
   * (`window`). They can still receive QoS 0 messages, to which that limit does not apply (MQTT 5.0, 4.9).
   */
  readonly #busy: SharedMember[] = [];

  set(member: SharedMember, place: "in" | "busy" | "out"): void {
    const change = setIn(this.#members, member, place === "in");
    if (member.qos > 0) this.#acknowledging += change;
    setIn(this.#busy, member, place === "busy");
  }

  nextBusy(accepts?: Acceptance): SharedMember | undefined {
    return this.#nextOf(this.#busy, false, accepts);
  }

  /**
   * Chooses the shared subscription's next subscriber in round-robin order. If `acknowledges` is true, only
   * subscribers with QoS 1 or 2 are considered.
   */
  next(acknowledges: boolean, accepts?: Acceptance): SharedMember | undefined {
    if (acknowledges && this.#acknowledging === 0) return undefined;
    return this.#nextOf(this.#members, acknowledges, accepts);
  }

  #nextOf(
    members: readonly SharedMember[],
    acknowledges: boolean,
    accepts: Acceptance | undefined,
  ): SharedMember | undefined {
    let at = firstAfter(members, this.last);
    for (let tries = members.length; tries > 0; tries -= 1) {
      const member = members[at] ?? members[0];
      if (member === undefined) return undefined;
      if ((!acknowledges || member.qos > 0) && (accepts === undefined || accepts(member))) {
        this.last = member.session.number;
        return member;
      }
      at = at < members.length ? at + 1 : 1;
    }
    return undefined;
  }
}

/** Adds a member to a sorted list or removes it, and returns the change in the list's length. */
function setIn(members: SharedMember[], member: SharedMember, isIn: boolean): number {
  const at = firstAfter(members, member.session.number - 1);
  if ((members[at] === member) === isIn) return 0;
  if (isIn) members.splice(at, 0, member);
  else members.splice(at, 1);
  return isIn ? 1 : -1;
}

/** Returns the index of the first member whose session number is greater than `number`. */
function firstAfter(members: readonly SharedMember[], number: number): number {
  return firstIndex(members, (member) => member.session.number > number);
}
