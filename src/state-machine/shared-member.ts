/** A session in a share, with what it was given and has not dealt with. It stays until that is over, also after it has unsubscribed. */
import { firstIndex } from "../../common/search.js";
import type { RecordBatch } from "./record-batch.js";
import type { SessionState } from "./session-state.js";
import type { SharedGroup } from "./shared-group.js";
import { encodeHeld, type HeldItem, memberKey } from "./shared-records.js";

const NO_ITEMS: readonly HeldItem[] = Object.freeze([]);

/** What a session holds of all its shares. */
export function sharedItems(memberships: readonly SharedMember[]): readonly HeldItem[] {
  if (memberships.length === 0) return NO_ITEMS;
  return memberships.flatMap((member) => [...member.items()]);
}

export class SharedMember {
  readonly session: SessionState;
  readonly group: SharedGroup;
  /** Granted QoS of its subscription. */
  qos: 0 | 1 | 2 = 0;
  /** False after it unsubscribed: it is given nothing more. */
  isSubscribed = false;
  /** Its record is out of date; the group has it in its list. */
  isChanged = false;
  /** By position, in the order in which they were given. */
  readonly #sent = new Map<number, HeldItem>();
  /** PUBREC came, in the order in which they came. */
  readonly #received = new Map<number, HeldItem>();

  constructor(session: SessionState, group: SharedGroup) {
    this.session = session;
    this.group = group;
  }

  /** Messages that it holds. */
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

  /** PUBREC: only PUBREL is sent from now on, to this session and to no other (MQTT-4.8.2-4). Returns whether that is news. */
  receive(position: number): boolean {
    const item = this.#sent.get(position);
    if (item?.qos !== 2) return false;
    this.#sent.delete(position);
    this.hold({ ...item, received: true });
    return true;
  }

  /** Returns whether it was there. */
  drop(position: number): boolean {
    return this.#sent.delete(position) || this.#received.delete(position);
  }

  /** A new connection of the session: what it holds was given before. */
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

  /** Takes out what others may get: of QoS 2 nothing ever (MQTT-4.8.2-4). */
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
  /** How many of them have a granted QoS above 0. */
  #acknowledging = 0;

  /** Puts the member in, or takes it out. */
  set(member: SharedMember, isIn: boolean): void {
    const at = this.#firstAfter(member.session.number - 1);
    const wasIn = this.#members[at] === member;
    if (wasIn === isIn) return;
    this.#members.splice(at, wasIn ? 1 : 0, ...(wasIn ? [] : [member]));
    if (member.qos > 0) this.#acknowledging += wasIn ? -1 : 1;
  }

  /** The next one; with `acknowledges` the next one that does. */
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
