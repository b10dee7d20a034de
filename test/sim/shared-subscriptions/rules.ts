/**
 * Checks a group's deliveries, dead letters and counts against the manual's rules. It uses only what the devices, the
 * workers and the operator have seen, and shares no code with the product.
 *
 * A client learns of events later than the cluster, so each check accepts whatever the cluster may have known.
 */
import type { Connection, Context, DeadLetter, Delivery, GroupLog, Reading } from "./observations.ts";
import { nameOf } from "./plan.ts";

/** The number of disconnects at which a message must have been alone in flight before it becomes a dead letter. */
const DISCONNECTS = 3;

/** A disconnect at which a message may have been alone in flight. The cluster saw it between these two times. */
interface Disconnect {
  readonly fromMs: number;
  readonly untilMs: number;
  /** Whether the worker has received the message. Otherwise the cluster may have assigned it just before the end. */
  readonly isSeen: boolean;
}

export class GroupRules {
  readonly #context: Context;
  readonly #log: GroupLog;

  constructor(context: Context, log: GroupLog) {
    this.#context = context;
    this.#log = log;
  }

  /** Returns the readings that the group has certainly accepted, and that are neither acknowledged nor dead letters. */
  unfinished(): Reading[] {
    const log = this.#log;
    return [...this.#context.seen.readings.values()].filter((it) => !log.finished.has(it) && this.#owes(it));
  }

  /** Checks everything that has happened so far. The operator must have read all dead letters. */
  checkHistory(): void {
    const { deliveries, letters, plan, isRewound, start } = this.#log;
    const early = deliveries.find(({ position }) => position <= start.after);
    this.#check(
      early === undefined,
      "seek",
      () => `sends ${early?.reading.id}, but starts after ${start.after}`,
    );
    for (const [, same] of groupBy(letters, ({ reading }) => reading)) this.#checkLetters(same);
    if (isRewound) return;
    const first = deliveries.filter((it) => !this.#mayBeRedriven(it));
    for (const [reading, same] of groupBy(first, ({ reading }) => reading)) this.#checkRepeats(reading, same);
    if (plan.levels === null || this.#log.mayLose) return;
    const ordered = first.filter(({ qos }) => qos > 0);
    for (const [key, same] of groupBy(ordered, ({ reading }) => this.#keyOf(reading)))
      this.#checkOrder(key, same);
  }

  /** Checks the count of dropped messages, once nothing waits any more. */
  checkCounts(): void {
    const log = this.#log;
    const dropped = log.counts.dropped - log.start.dropped;
    const missing = this.unfinished();
    this.#check(
      missing.length <= dropped,
      6,
      () =>
        `has ended with at least ${missing.length} messages, such as ${missing[0]?.id}, and shows ${dropped} dropped`,
    );
    const stored = [...this.#context.seen.readings.values()].filter(
      (it) => log.covers(it) && this.#positionOf(it) > 0,
    );
    const droppable = stored.filter((it) => log.plan.keptBy === null || !this.#owes(it)).length;
    this.#check(
      dropped <= droppable || log.isRewound,
      6,
      () => `shows ${dropped} dropped, but could drop only ${droppable}`,
    );
  }

  #owes(reading: Reading): boolean {
    const log = this.#log;
    const { qos, expires, sentMs, acknowledgedMs } = reading;
    if (
      qos === 0 ||
      expires ||
      log.mayLose ||
      !log.covers(reading) ||
      this.#positionOf(reading) <= log.start.after
    )
      return false;
    // The devices begin to publish once these groups exist.
    if (log.plan.keptBy !== null) return true;
    return this.#context.seen.connections.some(
      ({ subscribedMs, liveUntilMs }) =>
        (subscribedMs.get(log.plan) ?? sentMs) < sentMs && acknowledgedMs < liveUntilMs,
    );
  }

  #mayBeRedriven({ reading, arrivedMs }: Delivery): boolean {
    const { letters, redrivesMs } = this.#log;
    return redrivesMs.some((ms) => ms < arrivedMs) && letters.some((it) => it.reading === reading);
  }

  /** Checks that a message is sent again only after its connection has ended, and as far as its QoS allows. */
  #checkRepeats({ id }: Reading, deliveries: readonly Delivery[]): void {
    for (const [at, later] of deliveries.entries())
      for (const earlier of deliveries.slice(0, at)) {
        const [first, second] = [earlier.connection, later.connection];
        const gets = `sends ${id} to ${second.worker.name}`;
        const areLive = Math.min(first.liveUntilMs, second.liveUntilMs) > later.arrivedMs;
        const wasRejected = earlier.outcome === "rejected";
        this.#check(
          first !== second && !areLive,
          wasRejected ? 5 : "once",
          () =>
            `${gets}, although ${first.worker.name} ${wasRejected ? "has rejected" : "got"} it and is still connected`,
        );
        const isAfter = second.begunMs > earlier.arrivedMs || earlier.qos === later.qos;
        const isSameSession = first.worker === second.worker && first.worker.isPersistent;
        this.#check(
          !isAfter || earlier.qos === 1 || (earlier.qos === 2 && isSameSession),
          "once",
          () => `${gets}, although ${first.worker.name} got it at QoS ${earlier.qos}`,
        );
      }
  }

  #checkLetters(letters: readonly DeadLetter[]): void {
    const letter = letters[0]!;
    const { reading } = letter;
    const { redrivesMs, isRewound } = this.#log;
    this.#check(
      letters.length <= 1 + redrivesMs.length || isRewound,
      4,
      () => `has ${letters.length} dead letters of ${reading.id}`,
    );
    const own = this.#log.deliveries.filter((it) => it.reading === reading);
    if (own.some(({ outcome }) => outcome === "rejected") || this.#mayBeStranded(reading)) return;
    const disconnects = this.#disconnectsOf(letter);
    const acknowledgedMs = this.#log.deliveries
      .filter((it) => it.reading !== reading && it.outcome === "acknowledged")
      .map(({ respondedMs }) => respondedMs)
      .sort((one, other) => one - other);
    const isGuilty = hasChain(disconnects, acknowledgedMs, [], 0);
    this.#check(isGuilty, 4, () => {
      const alone = disconnects.filter(({ isSeen }) => isSeen).length;
      const why = alone < DISCONNECTS ? "" : ", but without acknowledgements in between";
      return `sets ${reading.id} aside, which is innocent: it was alone in flight at ${alone} disconnects${why}`;
    });
  }

  /**
   * Returns whether the message may have been tied to a QoS 2 worker that lost its session or its permission. In an ordered
   * group, a QoS 1 message is tied to a persistent session too if a later one of its key is.
   */
  #mayBeStranded(reading: Reading): boolean {
    const { qos, topic, accessVersion } = reading;
    const isLater = (it: Reading): boolean =>
      this.#positionOf(it) > this.#positionOf(reading) && it.qos === 2;
    const hasKey = ({ topic: other }: Reading): boolean => other.split("/")[1] === topic.split("/")[1];
    const isTied =
      qos === 2 ||
      (this.#log.plan.levels !== null &&
        [...this.#context.seen.readings.values()].some((it) => isLater(it) && hasKey(it)));
    const { access } = this.#context.setting.history.book;
    const versions = Array.from(
      { length: access.version - accessVersion + 1 },
      (_, at) => accessVersion + at,
    );
    const loses = (user: string): boolean =>
      versions.some((it) => !access.permitsAt(it, user, "read", topic));
    return this.#log.workers.some(
      (it) => it.qos === 2 && (it.isPersistent ? isTied && loses(it.user) : qos === 2),
    );
  }

  #disconnectsOf({ reading, seenMs }: DeadLetter): Disconnect[] {
    const mayHaveHad = ({ worker, begunMs, replacedMs, endedMs }: Connection): boolean =>
      this.#log.workers.includes(worker) &&
      begunMs < seenMs &&
      replacedMs > reading.sentMs &&
      Number.isFinite(endedMs);
    return this.#context.seen.connections
      .filter(mayHaveHad)
      .flatMap(({ deliveries, begunMs, replacedMs }) => {
        if (deliveries.some((it) => it.reading !== reading && !Number.isFinite(it.respondedMs))) return [];
        const own = deliveries.find((it) => it.reading === reading);
        const fromMs = own?.arrivedMs ?? Math.max(begunMs, reading.sentMs, deliveries.at(-1)?.arrivedMs ?? 0);
        return [{ fromMs, untilMs: Math.min(replacedMs, seenMs), isSeen: own !== undefined }];
      });
  }

  /** Checks that a worker gets a message only when each earlier one of its key is done, or is ahead of it on the connection. */
  #checkOrder(key: string, deliveries: readonly Delivery[]): void {
    const log = this.#log;
    const byReading = groupBy(deliveries, ({ reading }) => reading);
    const owed = [...this.#context.seen.readings.values()].filter(
      (it) => log.plan.keptBy !== null && this.#keyOf(it) === key && this.#owes(it),
    );
    for (const [at, { reading, position, connection, arrivedMs }] of deliveries.entries()) {
      const gets = `sends ${reading.id} of ${key} to ${connection.worker.name}`;
      for (const other of deliveries.slice(0, at)) {
        const isSame = other.connection === connection;
        this.#check(
          !isSame || other.position < position,
          "key order",
          () => `${gets} after ${other.reading.id}`,
        );
        const areLive = Math.min(other.connection.liveUntilMs, connection.liveUntilMs) > arrivedMs;
        this.#check(
          isSame || !areLive || other.respondedMs <= arrivedMs,
          "key order",
          () => `${gets}, while ${other.connection.worker.name} has not acknowledged ${other.reading.id}`,
        );
      }
      for (const earlier of owed.filter((it) => this.#positionOf(it) < position)) {
        const own = byReading.get(earlier) ?? [];
        const isAhead = log.deliveries.some(
          (it) =>
            it.reading === earlier &&
            (it.respondedMs <= arrivedMs || (it.connection === connection && it.arrivedMs <= arrivedMs)),
        );
        const isSetAside =
          log.letters.some((it) => it.reading === earlier) &&
          own.every((it) => it.connection.begunMs < arrivedMs);
        this.#check(isAhead || isSetAside, "key order", () => `${gets} before ${earlier.id}`);
      }
    }
  }

  #keyOf({ topic }: Reading): string {
    const { levels } = this.#log.plan;
    return this.#context.plan.splitsKeys || !levels ? topic : topic.split("/", levels).join("/");
  }

  /** Returns 0 if the reading was never stored. */
  #positionOf({ id }: Reading): number {
    return this.#context.setting.ledger.find(id)?.position ?? 0;
  }

  #check(holds: boolean, rule: number | string, what: () => string): void {
    const label = typeof rule === "number" ? `rule ${rule}` : rule;
    this.#context.setting.world.check(holds, () => `groups, ${label}: ${nameOf(this.#log.plan)} ${what()}`);
  }
}

/**
 * Returns whether `chain` can be extended to three disconnects with an acknowledgement between each two. `afterMs` is
 * the time of the last acknowledgement that the chain has used.
 */
function hasChain(
  disconnects: readonly Disconnect[],
  acknowledgedMs: readonly number[],
  chain: readonly Disconnect[],
  afterMs: number,
): boolean {
  if (chain.length === DISCONNECTS) return chain.some(({ isSeen }) => isSeen);
  const last = chain.at(-1);
  const betweenMs = last === undefined ? 0 : acknowledgedMs.find((ms) => ms > Math.max(afterMs, last.fromMs));
  if (betweenMs === undefined) return false;
  return disconnects.some(
    (next) =>
      !chain.includes(next) &&
      next.untilMs > betweenMs &&
      hasChain(disconnects, acknowledgedMs, [...chain, next], betweenMs),
  );
}

function groupBy<Item, Key>(items: readonly Item[], keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>();
  for (const item of items) {
    groups.getOrInsert(keyOf(item), []).push(item);
  }
  return groups;
}
