/**
 * Places local times without a UTC offset in the hour that occurs twice when the clocks go back.
 *
 * The storage time decides for a message that was sent at once. For a backlog, the stored order decides: the
 * local times step back once. That order is read from the topic itself, so the result does not depend on how
 * a query divides the messages into pages.
 *
 * `import csv` has its own rule (cli/import/csv/repeated-hours.ts). It has the whole file, which may be sorted in
 * either direction, and it can refuse a row. Here the messages arrive page by page, and each must get a time.
 */
import { addTo, type RepeatedTime, type SeriesTimeRange } from "./readings.ts";
import { numbersOf, type PositionRange, readingsIn, type ScannedPage } from "./scan.ts";
import { byTime, isGap } from "./sums.ts";

/** The clock error that is tolerated when a timestamp is compared with another, or with its storage time. */
const TOLERANCE_MS = 60_000;
/**
 * How many consecutive messages with unambiguous times end the search for more readings from the hour that
 * repeats in autumn. Readings beyond them are treated as a separate upload.
 */
const GAP_MESSAGES = 100;
const CACHED_BACKLOGS_MAX = 16;

/** A page of a topic's messages, with the position of each. The following page is read after `next`. */
export interface ListedPage {
  readonly page: ScannedPage | null;
  readonly positions: readonly number[];
  readonly next: number;
}

/** Reads a topic's messages up to the position `through`. See `LineSource`. */
interface TopicPages {
  readonly through: number;
  read(after: number, through: number): Promise<ListedPage>;
  startOfLast(count: number, through: number): Promise<number>;
}

/** The order in which the readings of one repeated hour were stored. */
interface HourOrder {
  readonly first: RepeatedTime;
  last: RepeatedTime;
  count: number;
  /** How often the local time stepped back. It last did so at `stepPosition`. */
  stepsBack: number;
  stepPosition: number;
}

/** Messages with ambiguous times that were stored close together, and `GAP_MESSAGES` more on each side. */
interface Backlog extends PositionRange {
  through: number;
  /** The order of the readings in each hour that repeated when the clocks went back, keyed by month. */
  readonly hours: Map<number, HourOrder>;
  /** The earliest unambiguous time of a reading. `toMs` is the latest. */
  fromMs: number;
  toMs: number;
}

export class RepeatedHours {
  readonly #topic: TopicPages;
  readonly #backlogs: Backlog[] = [];

  constructor(topic: TopicPages) {
    this.#topic = topic;
  }

  /** Returns `page` with its ambiguous messages added to its readings, and to its tally for `range`. */
  async resolve(page: ScannedPage, range: SeriesTimeRange): Promise<ScannedPage> {
    if (page.ambiguous.length === 0) return page;
    const readings = readingsIn(page);
    const tally = { ...page.tally };
    let { fromMs, toMs } = page;
    for (const message of page.ambiguous) {
      const { position, value } = message;
      const { timeMs, isGuess } = await this.#timeOf(message);
      const isInRange = timeMs >= range.sinceMs && timeMs < range.beforeMs;
      fromMs = Math.min(fromMs, timeMs);
      toMs = Math.max(toMs, timeMs);
      if (message.isGap) readings.push({ timeMs, position, value: Number.NaN });
      if (typeof value === "number") {
        readings.push({ timeMs, position, value });
        if (isGuess && isInRange) addTo(tally, "guessedTimes", 1, position);
      } else if (isInRange) addTo(tally, value, 1, position);
    }
    return { ...page, fromMs, toMs, tally, numbers: numbersOf(readings.sort(byTime)) };
  }

  async #timeOf(message: RepeatedTime): Promise<{ readonly timeMs: number; readonly isGuess: boolean }> {
    const { firstMs, secondMs, storedMs, position } = message;
    const halfMs = (secondMs - firstMs) / 2;
    const distanceMs = Math.abs(storedMs - secondMs);
    if (Math.abs(storedMs - firstMs) <= halfMs) return { timeMs: firstMs, isGuess: false };
    if (distanceMs <= TOLERANCE_MS) return { timeMs: secondMs, isGuess: false };
    const cached = this.#backlogs.find(({ after, through }) => after < position && position <= through);
    const change = changePositionOf(cached ?? (await this.#readBacklog(position)), message);
    if (change !== null) return { timeMs: position < change ? firstMs : secondMs, isGuess: false };
    return { timeMs: storedMs < firstMs ? firstMs : secondMs, isGuess: distanceMs > halfMs };
  }

  /** Reads and caches the backlog that contains the ambiguous message at the position `member`. */
  async #readBacklog(member: number): Promise<Backlog> {
    const topic = this.#topic;
    const after = await this.#startOfBacklog(member);
    const backlog: Backlog = {
      after,
      through: topic.through,
      hours: new Map(),
      fromMs: Number.POSITIVE_INFINITY,
      toMs: 0,
    };
    let gap = 0;
    for (let from = after; from < backlog.through;) {
      const { page, positions, next } = await topic.read(from, topic.through);
      const ambiguous = new Set(page?.ambiguous.map(({ position }) => position));
      for (const position of positions) {
        gap = position <= member || ambiguous.has(position) ? 0 : gap + 1;
        if (gap === GAP_MESSAGES) backlog.through = Math.min(backlog.through, position);
      }
      if (page !== null) addToBacklog(backlog, page);
      from = next;
    }
    if (this.#backlogs.push(backlog) > CACHED_BACKLOGS_MAX) this.#backlogs.shift();
    return backlog;
  }

  /** Returns the position after which the backlog begins that has an ambiguous message at `member`. */
  async #startOfBacklog(member: number): Promise<number> {
    for (let through = member - 1; ;) {
      const after = await this.#topic.startOfLast(GAP_MESSAGES, through);
      let earlier: RepeatedTime | undefined;
      for (let from = after; from < through && earlier === undefined;) {
        const { page, next } = await this.#topic.read(from, through);
        earlier = page?.ambiguous[0];
        from = next;
      }
      if (earlier === undefined) return Math.min(after, through);
      through = earlier.position - 1;
    }
  }
}

function monthOf({ firstMs }: RepeatedTime): number {
  const date = new Date(firstMs);
  return 12 * date.getUTCFullYear() + date.getUTCMonth();
}

/** Adds the readings of a page. Other messages are ignored, because they may come from another device. */
function addToBacklog(backlog: Backlog, page: ScannedPage): void {
  for (const { timeMs, position } of readingsIn(page).filter((reading) => !isGap(reading))) {
    if (position > backlog.through) continue;
    backlog.fromMs = Math.min(backlog.fromMs, timeMs);
    backlog.toMs = Math.max(backlog.toMs, timeMs);
  }
  for (const message of page.ambiguous) {
    if (message.position > backlog.through || typeof message.value !== "number") continue;
    const month = monthOf(message);
    const hour = backlog.hours.get(month) ?? {
      first: message,
      last: message,
      count: 0,
      stepsBack: 0,
      stepPosition: 0,
    };
    if (message.firstMs < hour.last.firstMs - TOLERANCE_MS) {
      hour.stepsBack += 1;
      hour.stepPosition = message.position;
    }
    hour.count += 1;
    hour.last = message;
    backlog.hours.set(month, hour);
  }
}

/**
 * Returns the position from which the readings in the same hour as `message` were taken after the clocks went
 * back, or `null` if their order does not tell.
 */
function changePositionOf({ hours, fromMs, toMs }: Backlog, message: RepeatedTime): number | null {
  const hour = hours.get(monthOf(message));
  if (hour === undefined || hour.stepsBack > 1) return null;
  if (hour.stepsBack === 1) return hour.stepPosition;
  // Hourly readings do not step back, but have the same time twice.
  if (hour.count === 2 && hour.first.firstMs === hour.last.firstMs) return hour.last.position;
  const hasEarlier = fromMs < hour.first.firstMs;
  const hasLater = toMs > hour.last.secondMs;
  if (hasEarlier === hasLater) return null;
  // The readings end or begin within the hour, so the clocks went back after or before all of them.
  return hasEarlier ? Number.POSITIVE_INFINITY : 0;
}
