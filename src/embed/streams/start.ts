/** Decides where each filter of an app's stream starts, from the app's options and the client's last id. */
import { type Jangada, JangadaError, type PositionOptions } from "jangada";
import { overlap } from "../../base/access/filters.ts";
import { isWildcard } from "../../base/topic-names/topic-name.ts";
import { EARLIEST, type IdOrder, withoutSuffixes } from "./id-order.ts";
import { type ChosenFilter, dateMsOf, latestDateMsOf } from "./options.ts";
import type { BoundedFilter, VerifiedId } from "./signed-ids.ts";
import type { StreamOptions } from "./types.ts";

/** The suffix of a cursor whose client still needs the retained messages. */
export const RETAINED_TO_COME = "~retained";
/** The suffix of a cursor whose client still needs the publisher's end-of-stream message. */
const END_TO_COME = "~open";

export interface StartParts {
  readonly client: Jangada;
  readonly filters: readonly ChosenFilter[];
  readonly options: StreamOptions;
  readonly order: IdOrder;
  readonly signal: AbortSignal;
}

export interface FilterStart extends BoundedFilter {
  readonly needsRetained: boolean;
}

export interface StreamStart {
  readonly filters: readonly FilterStart[];
  /** The earliest start of any filter, with suffixes for what the client has yet to receive. */
  readonly cursor: string;
  readonly isResumed: boolean;
  /** Whether the client lacks the app's `first` events for these filters. */
  readonly needsFirst: boolean;
  /** The reason of the `gap` event with which the stream begins, if it has one. */
  readonly gap: "unknown_id" | "since" | "topics" | undefined;
}

/** Starts every filter as the app's options say. */
export async function freshStart(parts: StartParts, gap?: StreamStart["gap"]): Promise<StreamStart> {
  const filters = await newFilters(parts, parts.filters, parts.order.newest);
  return { filters, cursor: cursorOf(parts, filters), isResumed: false, needsFirst: true, gap };
}

/** Resumes the filters that the client already had, and starts the others as the app's options say. */
export async function resumedStart(parts: StartParts, id: VerifiedId | undefined): Promise<StreamStart> {
  const { options, order } = parts;
  if (id === undefined || !isUsable(parts, id)) return freshStart(parts, "unknown_id");
  if (!order.hasReached(id.cursor, fromOf(options) ?? EARLIEST)) return freshStart(parts);
  const { since, retained = false } = options;
  const floor = dateMsOf(since) === undefined ? EARLIEST : await historyStart(parts, { since });
  // If a date has moved past the cursor, the skipped messages may have replaced or cleared retained ones.
  const isStale =
    retained &&
    id.bounds.size > 0 &&
    !order.hasReached(id.cursor, order.atLeast(await movedStart(parts, id), floor));
  const needsRetained = isStale || id.suffixes.includes(RETAINED_TO_COME);
  const stayed = parts.filters.flatMap((filter) => {
    const bound = id.bounds.get(filter.topic);
    if (bound === undefined) return [];
    return { ...filter, after: order.atLeast(order.atLeast(id.cursor, bound), floor), needsRetained };
  });
  const unknown = parts.filters.filter(({ topic }) => !id.bounds.has(topic));
  const added = await newFilters(parts, unknown, order.atLeast(id.cursor, order.newest));
  const filters = [...stayed, ...added];
  const overlapGap = mayOmit(parts, id, added) || (await mayRepeat(parts, id, added)) ? "topics" : undefined;
  return {
    filters,
    cursor: cursorOf(parts, filters, id),
    isResumed: true,
    needsFirst: added.length > 0 || id.removed !== "none",
    gap: isStale ? "since" : overlapGap,
  };
}

/**
 * Returns whether an added filter may skip messages that the client has missed under a removed one. An id
 * does not name the removed filters, so any wildcard counts as an overlap. A date skips messages on purpose.
 */
function mayOmit({ order }: StartParts, id: VerifiedId, added: readonly FilterStart[]): boolean {
  if (id.removed === "none") return false;
  return added
    .filter(({ after, sinceMs }) => sinceMs === undefined && !order.hasReached(id.cursor, after))
    .some(({ topic }) => id.removed === "wildcards" || isWildcard(topic));
}

/** Returns whether the history of an added filter may repeat messages of a filter that stayed. */
async function mayRepeat(parts: StartParts, id: VerifiedId, added: readonly FilterStart[]): Promise<boolean> {
  const stayed = [...id.bounds.keys()];
  const overlapping = added
    .filter(({ after }) => !parts.order.hasReached(after, id.cursor))
    .filter(({ topic }) => stayed.some((other) => overlap(topic, other) !== null));
  if (overlapping.length === 0) return false;
  const since = Math.min(...overlapping.map(({ sinceMs = 0 }) => sinceMs));
  return since === 0 || !parts.order.hasReached(await historyStart(parts, { since }), id.cursor);
}

/** Returns the start of the latest date among the filters that stayed, if the app has moved it forwards. */
async function movedStart(parts: StartParts, id: VerifiedId): Promise<string> {
  const since = latestDateMsOf(parts.filters.filter(({ topic }) => id.bounds.has(topic)));
  return since > id.latestDateMs ? await historyStart(parts, { since }) : EARLIEST;
}

function isUsable({ options, order }: StartParts, id: VerifiedId): boolean {
  if (id.suffixes.includes(RETAINED_TO_COME) && !options.retained) return false;
  return id.allBounds.some((bound) => order.hasReached(id.cursor, bound));
}

function cursorOf({ options, order }: StartParts, filters: readonly FilterStart[], id?: VerifiedId): string {
  const first = order.first(filters.map(({ after }) => after));
  // Without a suffix, the node checks whether the message that the client last received was the final one.
  const mayHaveEnded = first === id?.cursor && id.suffixes === "";
  const retained = filters.some(({ needsRetained }) => needsRetained) ? RETAINED_TO_COME : "";
  return first + retained + (options.until && !mayHaveEnded ? END_TO_COME : "");
}

async function newFilters(
  parts: StartParts,
  filters: readonly ChosenFilter[],
  now: string,
): Promise<FilterStart[]> {
  if (filters.length === 0) return [];
  const common = await commonStart(parts);
  const byDuration = new Map<ChosenFilter["since"], string>();
  for (const { since, sinceMs } of filters)
    if (since !== undefined && sinceMs === undefined && !byDuration.has(since))
      byDuration.set(since, await historyStart(parts, { since }));
  return filters.map((filter) => {
    // The node converts dates to positions, because each of 1,000 filters may have a different one.
    const own = parts.order.atLeast(byDuration.get(filter.since) ?? EARLIEST, common ?? EARLIEST);
    const after = filter.since === undefined ? (common ?? now) : own;
    return { ...filter, after, needsRetained: Boolean(parts.options.retained) };
  });
}

/**
 * Returns the start that the options give to all filters, if any. As in the broker's own API, an event id in
 * `from` takes precedence over `last` and `since`, and those over `from: "earliest"`.
 */
async function commonStart(parts: StartParts): Promise<string | undefined> {
  const { last, since } = parts.options;
  const from = fromOf(parts.options);
  if ((last ?? since) === undefined || (from ?? EARLIEST) !== EARLIEST) return from;
  return await historyStart(parts, { last, since });
}

/** Returns the option `from`. It is validated because an app may pass a query parameter as its value. */
function fromOf({ from }: StreamOptions): string | undefined {
  if (from === undefined) return undefined;
  if (/^(?:earliest|\d+-\d+-\w+)(?:~\w+)*$/.test(from)) return withoutSuffixes(from);
  throw new JangadaError("invalid_cursor", "from is neither earliest nor an event id", { status: 400 });
}

async function historyStart(parts: StartParts, window: PositionOptions): Promise<string> {
  const { client, filters, order, signal } = parts;
  if (filters.length === 0) return order.newest;
  // The position of a time is the same for all filters, so one is enough.
  const topics = (window.last === undefined ? filters.slice(0, 1) : filters).map(({ topic }) => topic);
  return order.first([await client.position(topics, { ...window, signal }), order.newest]);
}
