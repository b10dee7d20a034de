/** Work that waits its turn. Users alternate, so a flood from one of them delays another by a single turn. */

interface Place<Item> {
  /** `null` once it has left. */
  item: Item | null;
  next: Place<Item> | null;
}

/** A queue for each user. The users take turns. */
export class RoundRobin<Item> {
  size = 0;
  /** In the order of their next turns. Linked, because taking the first of a long array or set takes time for all the others. */
  readonly #queues = new Map<string, { first: Place<Item> | null; last: Place<Item> }>();

  /** The result takes the item out of its queue. */
  add(user: string, item: Item): () => void {
    const place: Place<Item> = { item, next: null };
    const queue = this.#queues.get(user);
    if (queue === undefined) this.#queues.set(user, { first: place, last: place });
    else queue.last = queue.last.next = place;
    this.size += 1;
    return () => void this.#remove(place);
  }

  has(user: string): boolean {
    return this.#queues.has(user);
  }

  /** The oldest item of the first user that `mayGo`. That user then comes last. */
  take(mayGo?: (user: string) => boolean): Item | null {
    for (const [user, queue] of this.#queues) {
      if (mayGo?.(user) === false) continue;
      let item: Item | null = null;
      for (; item === null && queue.first !== null; queue.first = queue.first.next)
        item = this.#remove(queue.first);
      this.#queues.delete(user);
      if (queue.first !== null) this.#queues.set(user, queue);
      if (item !== null) return item;
    }
    return null;
  }

  #remove(place: Place<Item>): Item | null {
    const { item } = place;
    if (item !== null) this.size -= 1;
    place.item = null;
    return item;
  }
}

/** Limits the tasks that are under way at one time. */
export class FairQueue {
  readonly #waiting = new RoundRobin<() => void>();
  readonly #userCostMax: number;
  /** The cost of each user's running tasks. */
  readonly #running = new Map<string, number>();
  #freeCost: number;

  /** Tasks start while the costs of the running ones add up to less than `costMax`, and those of their user to less than `userCostMax`. */
  constructor(costMax: number, userCostMax = Number.POSITIVE_INFINITY) {
    this.#freeCost = costMax;
    this.#userCostMax = userCostMax;
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  run<Result>(user: string, task: () => Promise<Result>, cost = 1): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.add(user, () => (async () => task())().then(resolve, reject), cost);
    });
  }

  /** `task` must not reject. The result withdraws it, unless it has started. */
  add(user: string, task: () => Promise<unknown>, cost = 1): () => void {
    const withdraw = this.#waiting.add(user, () => {
      this.#charge(user, cost);
      void task().then(() => {
        this.#charge(user, -cost);
        this.#start();
      });
    });
    if (this.#mayGo(user)) this.#start();
    return withdraw;
  }

  readonly #mayGo = (user: string): boolean => (this.#running.get(user) ?? 0) < this.#userCostMax;

  #start(): void {
    while (this.#freeCost > 0) {
      const start = this.#waiting.take(this.#mayGo);
      if (start === null) return;
      start();
    }
  }

  #charge(user: string, cost: number): void {
    this.#freeCost -= cost;
    const running = (this.#running.get(user) ?? 0) + cost;
    if (running === 0) this.#running.delete(user);
    else this.#running.set(user, running);
  }
}
