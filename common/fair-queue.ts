/**
 * Queues that serve users in round-robin order, so that a flood from one user delays another user by only one
 * item.
 */

interface QueueNode<Item> {
  /** The queued item, or `null` after it was taken or removed. */
  item: Item | null;
  next: QueueNode<Item> | null;
}

/** A set of FIFO queues, one for each user, that are served in round-robin order. */
export class RoundRobin<Item> {
  size = 0;
  /**
   * The queue of each user, in the order in which the users will be served. The queues are linked lists,
   * because removing the first element of a long array or set takes linear time.
   */
  readonly #queues = new Map<string, { first: QueueNode<Item> | null; last: QueueNode<Item> }>();

  /** Appends an item to the user's queue. Returns a function that removes the item again. */
  add(user: string, item: Item): () => void {
    const node: QueueNode<Item> = { item, next: null };
    const queue = this.#queues.get(user);
    if (queue === undefined) this.#queues.set(user, { first: node, last: node });
    else queue.last = queue.last.next = node;
    this.size += 1;
    return () => void this.#remove(node);
  }

  has(user: string): boolean {
    return this.#queues.has(user);
  }

  /**
   * Removes and returns the oldest item of the user whose turn it is. That user's next turn comes after all
   * other users. Users for whom `mayGo` returns false are skipped. Returns `null` if no item is available.
   */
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

  #remove(node: QueueNode<Item>): Item | null {
    const { item } = node;
    if (item !== null) this.size -= 1;
    node.item = null;
    return item;
  }
}

/** Limits the number or total cost of concurrent tasks, and starts waiting tasks round-robin by user. */
export class FairQueue {
  readonly #waiting = new RoundRobin<() => void>();
  readonly #userCostMax: number;
  /**
   * Maps each user to the summed `cost` of their running tasks. A task's cost is the weight that its caller
   * gave it, 1 by default.
   */
  readonly #running = new Map<string, number>();
  #freeCost: number;

  /**
   * A task starts only while the total cost of all running tasks is below `costMax`, and the cost of its
   * user's running tasks is below `userCostMax`.
   */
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

  /**
   * Queues `task`, which must not reject. Returns a function that cancels the task if it has not started yet.
   */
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
