/** The members of a share and their turns. A session stays a member after unsubscribing until its deliveries are complete. */
import { firstIndex } from "../../common/search.js";
import type { RecordBatch } from "./record-batch.js";
import type { SessionState } from "./session-state.js";
import type { SharedGroup } from "./shared-group.js";
import { encodeHeld, type HeldItem, memberKey } from "./shared-records.js";

const NO_ITEMS: readonly HeldItem[] = Object.freeze([]);

/** The messages that a session holds in all its shares. */
export function sharedItems(memberships: readonly SharedMember[]): readonly HeldItem[] {
  if (memberships.length === 0) return NO_ITEMS;
  return memberships.flatMap((member) => [...member.items()]);
}

export class SharedMember {
  readonly session: SessionState;
  readonly group: SharedGroup;
  /** Granted QoS of its subscription. */
  qos: 0 | 1 | 2 = 0;
  /** An unsubscribed member gets no new messages. */
  isSubscribed = false;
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

  /** The lowest position that it holds; Infinity for none. */
  lowest(): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const { position } of this.items()) lowest = Math.min(lowest, position);
    return lowest;
  }

  write(out: RecordBatch): void {
    encodeHeld(out.writer, this.count, this.items());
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

  set(member: SharedMember, isIn: boolean): void {
    const at = this.#firstAfter(member.session.number - 1);
    const wasIn = this.#members[at] === member;
    if (wasIn === isIn) return;
    this.#members.splice(at, wasIn ? 1 : 0, ...(wasIn ? [] : [member]));
    if (member.qos > 0) this.#acknowledging += wasIn ? -1 : 1;
  }

  /** The next member in turn; with `acknowledges`, the next with a QoS above 0. */
  next(acknowledges: boolean): SharedMember | undefined {
    const members = this.#members;
    if (acknowledges && this.#acknowledging === 0) return undefined;
    let at = this.#firstAfter(this.last);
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

  /** Index of the first member whose number is greater. */
  #firstAfter(number: number): number {
    return firstIndex(this.#members, (member) => member.session.number > number);
  }
}
