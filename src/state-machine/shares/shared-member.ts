/** The members of a share and their turns. A session stays a member after unsubscribing until its deliveries are complete. */
import { firstIndex } from "../../../common/search.js";
import type { RecordBatch } from "../records/record-batch.js";
import type { HoldingMembership, SessionState } from "../sessions/session-state.js";
import type { SharedGroup } from "./shared-group.js";
import { encodeMember, type HeldItem, memberKey, NO_WINDOW } from "./shared-records.js";

export class SharedMember implements HoldingMembership {
  readonly session: SessionState;
  readonly group: SharedGroup;
  /** Granted QoS of its subscription. */
  qos: 0 | 1 | 2 = 0;
  /** An unsubscribed member gets no new messages. */
  isSubscribed = false;
  window = NO_WINDOW;
  /** The group has listed the member for the next checkpoint. */
  isChanged = false;
  /** By position, in order of assignment. */
  readonly #sent = new Map<number, HeldItem>();
  /** By position, in the order of the PUBRECs. */
  readonly #received = new Map<number, HeldItem>();

  constructor(session: SessionState, group: SharedGroup) {
    this.session = session;
    this.group = group;
  }

  get source(): number {
    return this.group.number;
  }

  get hasRecord(): boolean {
    return this.count > 0 || this.window !== NO_WINDOW;
  }

  /** The number of held messages. */
  get count(): number {
    return this.#sent.size + this.#received.size;
  }

  /** Received ones first, in the order of their PUBRECs; then in the order in which they were given. */
  *items(): Iterable<HeldItem> {
    yield* this.#received.values();
    yield* this.#sent.values();
  }

  hold(item: HeldItem): void {
    (item.received ? this.#received : this.#sent).set(item.position, item);
  }

  /** After PUBREC only PUBREL is sent, and only to this session (MQTT-4.8.2-4). Returns whether the item changed. */
  receive(position: number): boolean {
    const item = this.#sent.get(position);
    if (item?.qos !== 2) return false;
    this.#sent.delete(position);
    this.hold({ ...item, received: true });
    return true;
  }

  /** Returns whether the position was held. */
  drop(position: number): boolean {
    return this.#sent.delete(position) || this.#received.delete(position);
  }

  /** Marks the held messages for DUP on a new connection. Returns whether any item changed. */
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

  /** Removes the messages that another member may get, which excludes QoS 2 (MQTT-4.8.2-4). */
  takeReturnable(): HeldItem[] {
    const items = [...this.#sent.values()].filter(({ qos }) => qos === 1);
    for (const { position } of items) this.#sent.delete(position);
    return items;
  }

  /** Removes the messages that no connection has sent: `begun` has those of the present one, and `again` marks those of earlier ones. */
  takeUnsent(begun: readonly number[]): HeldItem[] {
    const isBegun = new Set(begun);
    const items = [...this.#sent.values()].filter(({ position, again }) => !again && !isBegun.has(position));
    for (const { position } of items) this.#sent.delete(position);
    return items;
  }

  /** The lowest position that it holds; Infinity for none. */
  lowest(): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const { position } of this.items()) lowest = Math.min(lowest, position);
    return lowest;
  }

  write(out: RecordBatch): void {
    encodeMember(out.writer, { window: this.window, items: [...this.items()] });
    out.put(memberKey(this.group.number, this.session.number));
  }
}

/**
 * Round robin over the members that can take a message, by session number. The next turn depends only on the members and `last`,
 * so a restarted node picks the same member as its peers.
 */
export class SharedRing {
  /** Session that had its turn last; 0 for none. */
  last = 0;
  readonly #members: SharedMember[] = [];
  /** Members in the ring with a granted QoS above 0. */
  #acknowledging = 0;
  /** Members whose window is full. They still take messages of QoS 0, which no window counts (MQTT 5.0, 4.9). */
  readonly #busy: SharedMember[] = [];

  set(member: SharedMember, place: "in" | "busy" | "out"): void {
    const change = setIn(this.#members, member, place === "in");
    if (member.qos > 0) this.#acknowledging += change;
    setIn(this.#busy, member, place === "busy");
  }

  nextBusy(): SharedMember | undefined {
    const member = this.#busy[firstAfter(this.#busy, this.last)] ?? this.#busy[0];
    this.last = member?.session.number ?? this.last;
    return member;
  }

  /** The next member in turn; with `acknowledges`, the next with a QoS above 0. */
  next(acknowledges: boolean): SharedMember | undefined {
    const members = this.#members;
    if (acknowledges && this.#acknowledging === 0) return undefined;
    let at = firstAfter(members, this.last);
    for (let tries = members.length; tries > 0; tries -= 1) {
      const member = members[at] ?? members[0];
      if (member === undefined) return undefined;
      if (!acknowledges || member.qos > 0) {
        this.last = member.session.number;
        return member;
      }
      at = at < members.length ? at + 1 : 1;
    }
    return undefined;
  }
}

/** Adds or removes the member; returns the change of the list's length. */
function setIn(members: SharedMember[], member: SharedMember, isIn: boolean): number {
  const at = firstAfter(members, member.session.number - 1);
  if ((members[at] === member) === isIn) return 0;
  if (isIn) members.splice(at, 0, member);
  else members.splice(at, 1);
  return isIn ? 1 : -1;
}

/** Index of the first member whose number is greater. */
function firstAfter(members: readonly SharedMember[], number: number): number {
  return firstIndex(members, (member) => member.session.number > number);
}
