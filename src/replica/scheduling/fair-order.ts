/**
 * Weighted fair queueing on two levels: users get equal shares of the work, and a user's flows get equal parts of its
 * share. The next flow is the one whose request would end first if all were served at once at their shares, so a small
 * request overtakes large ones without starving them.
 */
import { Heap } from "../../../common/heap.ts";

/** One claim to a share. Its times are virtual, and count the work that each waiting flow of its level has had. */
export class Flow {
  /** The virtual time at which its last request ended. It grows with the work served, so a busy flow sorts later. */
  servedUntil = 0;
  /** The virtual time at which its waiting request would end. */
  endsAt = 0;
  /** The work of its waiting request. */
  work = 0;
  /** Its index in the heap of waiting flows, or -1 if it is not waiting. */
  place = -1;
  /** The level in which its times count. */
  level: object | null = null;

  get isWaiting(): boolean {
    return this.place >= 0;
  }
}

/** The flows that share one capacity. */
class Level<Member extends Flow> {
  readonly waiting = new Heap<Member>((one, other) => one.endsAt < other.endsAt);
  #now = 0;

  add(flow: Member, work: number): void {
    // A flow gets no credit for the time in which it wanted nothing.
    flow.servedUntil = flow.level === this ? Math.max(flow.servedUntil, this.#now) : this.#now;
    flow.level = this;
    this.readd(flow, work);
  }

  /** Adds a flow that has been waiting all along, with another request. */
  readd(flow: Member, work: number): void {
    flow.work = work;
    flow.endsAt = flow.servedUntil + work;
    this.waiting.add(flow);
  }

  remove(flow: Member): void {
    if (flow.isWaiting) this.waiting.delete(flow);
    flow.place = -1;
  }

  /** Charges work to a flow that is not in the heap. */
  charge(flow: Member, work: number): void {
    flow.servedUntil += work;
    this.#now += work / (this.waiting.size + 1);
  }

  isAhead({ servedUntil }: Member): boolean {
    return servedUntil > this.#now;
  }
}

class User<Member extends Flow> extends Flow {
  readonly flows = new Level<Member>();
}

/** The number of users beyond twice the waiting ones that may be remembered, before the idle ones are forgotten. */
const IDLE_USERS_MAX = 256;

export class FairOrder<Member extends Flow & { readonly user: string }> {
  /** The number of waiting flows. */
  size = 0;
  readonly #users = new Level<User<Member>>();
  readonly #byName = new Map<string, User<Member>>();
  #forgetAtSize = IDLE_USERS_MAX;

  get waitingUsers(): number {
    return this.#users.waiting.size;
  }

  waitingOf(user: string): number {
    return this.#byName.get(user)?.flows.waiting.size ?? 0;
  }

  /** The flow whose turn is next. */
  get first(): Member | undefined {
    return this.#users.waiting.first?.flows.waiting.first;
  }

  /** Returns the flow whose turn is next among those of the users that `accepts` accepts. */
  firstOf(accepts: (user: string) => boolean): Member | undefined {
    let best: User<Member> | undefined;
    for (const user of this.#users.waiting.items)
      if (
        user.endsAt < (best?.endsAt ?? Number.POSITIVE_INFINITY) &&
        accepts(user.flows.waiting.first?.user ?? "")
      )
        best = user;
    return best?.flows.waiting.first;
  }

  /** Queues a flow, such as a connection. `work` is the cost of the request with which it waits. */
  add(flow: Member, work: number): void {
    const user = this.#userOf(flow.user);
    user.flows.add(flow, work);
    this.size += 1;
    if (user.isWaiting) this.#update(user);
    else this.#users.add(user, work);
  }

  /** Ends a flow's wait, and charges it and its user for the work that it was given. */
  remove(flow: Member, servedWork = 0): void {
    const user = this.#byName.get(flow.user);
    if (user === undefined || !flow.isWaiting) return;
    this.size -= 1;
    user.flows.remove(flow);
    user.flows.charge(flow, servedWork);
    this.#users.remove(user);
    this.#users.charge(user, servedWork);
    this.#update(user);
  }

  /** Puts a user in line with the request of its first flow. */
  #update(user: User<Member>): void {
    const { first } = user.flows.waiting;
    this.#users.remove(user);
    if (first !== undefined) this.#users.readd(user, first.work);
  }

  #userOf(name: string): User<Member> {
    const known = this.#byName.get(name);
    if (known !== undefined) return known;
    if (this.#byName.size >= this.#forgetAtSize) this.#forgetIdleUsers();
    const user = new User<Member>();
    this.#byName.set(name, user);
    return user;
  }

  /** Forgets the users that do not wait. Those that have had more than their share stay while others wait. */
  #forgetIdleUsers(): void {
    for (const [name, user] of this.#byName)
      if (!user.isWaiting && (this.size === 0 || !this.#users.isAhead(user))) this.#byName.delete(name);
    this.#forgetAtSize = IDLE_USERS_MAX + 2 * this.#byName.size;
  }
}
