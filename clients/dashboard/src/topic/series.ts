/** The points of a chart: one field of a topic's stored messages, and then of its new ones. It has no I/O of its own. */
import { numberOf, numericFieldsOf } from "../../../../common/fields.js";
import { countWithin, newestPage, type Page, positionOf, type ReadPage } from "./pages.js";

/** By their names in the address. "" stands for the newest messages, however old they are. */
export const RANGES = {
  "": { title: "Recent", ms: Number.POSITIVE_INFINITY, messages: 1_000 },
  "1h": { title: "1 hour", ms: 3_600_000, messages: 20_000 },
  "24h": { title: "24 hours", ms: 86_400_000, messages: 20_000 },
  "7d": { title: "7 days", ms: 604_800_000, messages: 20_000 },
} as const;
export type Range = keyof typeof RANGES;
export const isRange = (name: string): name is Range => Object.hasOwn(RANGES, name);

/** What is read for a chart at first, and then at each look. */
const STORED_BYTES_MAX = 8 * 1024 * 1024;
const LOOK = { bytes: 512 * 1024, messages: 200 } as const;
const PAGE_MESSAGES = 1_000;

export interface Points {
  /** Milliseconds since 1970, ascending. */
  readonly times: readonly number[];
  /** `null` breaks the line where messages were passed over. */
  readonly values: readonly (number | null)[];
  /** The chart has only this many of the range's messages; `null` if it has all. */
  readonly cutAt: number | null;
}

/** Its looks must not run at the same time. */
export class Series {
  readonly #read: ReadPage;
  readonly #field: string;
  readonly #range: Range;
  #cursor: string | null = null;
  #nextOffset = 0;
  #points: Points = { times: [], values: [], cutAt: null };

  constructor(read: ReadPage, field: string, range: Range) {
    this.#read = read;
    this.#field = field;
    this.#range = range;
  }

  /** `messageBytes` is the topic's mean, by which the amount that is read stays bounded. */
  async look(newestId: string | null, messageBytes: number): Promise<Points> {
    if (this.#cursor === null) await this.#readStored(messageBytes);
    else if (positionOf(newestId ?? "0") > positionOf(this.#cursor)) {
      const limit = countWithin(LOOK.bytes, messageBytes, LOOK.messages);
      const page = await this.#read("messages", { after: this.#cursor, limit });
      this.#add(page);
      if (page.next !== null) this.#add(await newestPage(this.#read, limit), true);
    }
    return this.#points;
  }

  async #readStored(messageBytes: number): Promise<void> {
    const last = countWithin(STORED_BYTES_MAX, messageBytes, RANGES[this.#range].messages);
    const since = this.#range === "" ? {} : { since: this.#range };
    let page = await this.#read("messages", { last, ...since, limit: Math.min(last, PAGE_MESSAGES) });
    let count = page.messages.length;
    this.#add(page);
    while (page.next !== null && count < last) {
      page = await this.#read("messages", { after: page.next, limit: Math.min(last - count, PAGE_MESSAGES) });
      count += page.messages.length;
      this.#add(page);
    }
    if (count >= last && this.#range !== "") this.#points = { ...this.#points, cutAt: last };
  }

  #add(page: Page, mayFollowGap = false): void {
    const [times, values] = [[...this.#points.times], [...this.#points.values]];
    const known = positionOf(this.#cursor ?? "0");
    const fresh = page.messages.filter(({ id }) => positionOf(id) > known);
    const add = (at: number, value: number | null): void => {
      // uPlot needs ascending times, and the clock of a new leader may be behind.
      times.push(Math.max(at, times.at(-1) ?? at));
      values.push(value);
    };
    if (mayFollowGap && fresh[0] !== undefined && fresh[0].offset > this.#nextOffset)
      add(fresh[0].timestamp, null);
    for (const { payload, timestamp, offset } of fresh) {
      const written = numericFieldsOf(payload ?? "").get(this.#field);
      if (written !== undefined) add(timestamp, numberOf(written));
      this.#nextOffset = offset + 1;
    }
    const end = page.next ?? page.position;
    if (this.#cursor === null || positionOf(end) > known) this.#cursor = end;
    const { ms, messages } = RANGES[this.#range];
    const oldest = (times.at(-1) ?? 0) - ms;
    const inRange = times.findIndex((at) => at >= oldest);
    const start = Math.max(0, inRange, times.length - messages);
    const cutAt = start > Math.max(0, inRange) && this.#range !== "" ? messages : this.#points.cutAt;
    this.#points = { times: times.slice(start), values: values.slice(start), cutAt };
  }
}
