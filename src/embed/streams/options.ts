/** Validates and normalizes the topics and options that an app has chosen for a stream. */
import { JangadaError } from "jangada";
import { readDuration } from "../../../common/units.ts";
import type { StreamOptions, StreamTopic } from "./types.ts";

const NO_TOPICS =
  "the function of a stream must return a topic, a list of them or { topics }, unless it throws or sends its own response";

const KNOWN: Readonly<Record<keyof StreamOptions, true>> = {
  topics: true,
  user: true,
  from: true,
  last: true,
  since: true,
  until: true,
  latest: true,
  retained: true,
  watch: true,
  where: true,
  publisher: true,
  presence: true,
  info: true,
  grace: true,
  first: true,
  schema: true,
  toEvent: true,
  dataOnly: true,
  signal: true,
};

export interface ChosenFilter extends StreamTopic {
  /** The filter's date in Unix milliseconds. It is `undefined` if `since` is absent or a duration. */
  readonly sinceMs: number | undefined;
}

/** Converts the app's choice to options. Throws `TypeError` for bad topics or a bad signal. */
export function optionsOf(choice: unknown): StreamOptions {
  const isBare = typeof choice === "string" || Array.isArray(choice);
  const options = (isBare ? { topics: choice } : choice) as StreamOptions | undefined;
  if (options?.signal && typeof options.signal.addEventListener !== "function")
    throw new TypeError("the option signal must be an AbortSignal, such as controller.signal");
  if (options && entriesOf(options).every((entry) => typeof entry?.topic === "string")) return options;
  throw new TypeError(NO_TOPICS);
}

/** Returns the stream's filters. If one is repeated, its last occurrence counts. */
export function filtersOf(options: StreamOptions): ChosenFilter[] {
  const filters = new Map<string, ChosenFilter>();
  for (const { topic, since } of entriesOf(options))
    filters.set(topic, { topic, since, sinceMs: dateMsOf(since) });
  return [...filters.values()];
}

/** Returns the names of the options that streams do not have. */
export function unknownOptions(options: StreamOptions): string[] {
  return Object.keys(options).filter((name) => !Object.hasOwn(KNOWN, name));
}

/** Converts `since` to Unix milliseconds. Returns `undefined` for a duration such as `10m`. */
export function dateMsOf(since: StreamOptions["since"]): number | undefined {
  const ms = typeof since === "string" && /^\d{4}-/.test(since) ? Date.parse(since) : Number(since);
  return Number.isNaN(ms) ? undefined : Math.floor(ms);
}

/** Returns the latest date of any of `filters` in Unix milliseconds, or 0 if none has a date. */
export function latestDateMsOf(filters: readonly ChosenFilter[]): number {
  return filters.reduce((ms, { sinceMs = 0 }) => Math.max(ms, sinceMs), 0);
}

/** Throws `invalid_request` for a misspelt, null or invalid `since`, which could reveal hidden messages. */
export function checkStarts(options: StreamOptions): void {
  checkSince(options.since);
  for (const entry of entriesOf(options)) {
    const unknown = Object.keys(entry).find((name) => name !== "topic" && name !== "since");
    if (unknown !== undefined)
      throw invalid(`an entry of topics has the key ${unknown}: give only topic and since`);
    if (entry.since === null)
      throw invalid("the since of an entry of topics is null: give a date, or leave it out");
    checkSince(entry.since);
  }
}

/** Throws `invalid_request` for an option that a watch would have to ignore, which could reveal hidden values. */
export function checkWatch(options: StreamOptions): void {
  const names = ["from", "last", "since", "until", "first", "toEvent", "dataOnly"] as const;
  const other = names.find((name) => options[name] !== undefined && options[name] !== false);
  if (other !== undefined) throw invalid(`watch sends the current values, so it cannot have ${other}`);
  if (entriesOf(options).some((entry) => Object.keys(entry).length > 1))
    throw invalid("watch sends the current values, so an entry of topics cannot have since");
}

/** Throws `invalid_request` if the app asks for publishers that its events could not carry. */
export function checkPublisher({ publisher, dataOnly, toEvent }: StreamOptions): void {
  if (publisher && dataOnly && toEvent === undefined)
    throw invalid("dataOnly sends only payloads, so publisher needs a toEvent that puts it into the data");
}

/**
 * Throws `invalid_request` if `since` is neither a date nor a duration. A resumed stream sends only dates to
 * the node, so an invalid one would otherwise go unnoticed and hide nothing.
 */
function checkSince(since: StreamOptions["since"]): void {
  if (since === undefined || dateMsOf(since) !== undefined) return;
  if (readDuration(String(since), {}, () => undefined) !== undefined) return;
  const rule = "a valid Date, milliseconds since 1970, an RFC 3339 timestamp or a duration such as 10m";
  throw invalid(`since must be ${rule}`);
}

function invalid(message: string): JangadaError {
  return new JangadaError("invalid_request", message, { status: 400 });
}

function entriesOf({ topics }: StreamOptions): StreamTopic[] {
  return [topics].flat().map((entry) => (typeof entry === "string" ? { topic: entry } : entry));
}
