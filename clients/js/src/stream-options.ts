/** What a stream may ask for beside its filters, and the check against a node that ignores it. Pure. */
import type { Query } from "./address.js";
import { hasCode, JangadaError } from "./errors.js";
import type { Gap } from "./stream-item.js";

export interface PastOptions {
  /** Begins with the last so many stored messages, oldest first. An event id to start after is stronger. */
  readonly last?: number | undefined;
  /** Begins with the messages since then: a date, milliseconds since 1970, or a time ago such as `"10m"`. */
  readonly since?: Date | number | string | undefined;
}

export interface PresenceOptions {
  /** A topic that has a retained message for as long as the subscription lasts. It needs the right to write. */
  readonly presence?: string | undefined;
  /** For the readers of the presence, up to 1 KiB. Anything but text goes as JSON. */
  readonly info?: string | object | undefined;
  /** How long the presence outlasts its last connection: seconds, or a time such as `"2m"` (10). */
  readonly grace?: number | string | undefined;
}

export interface StreamOptions extends PastOptions, PresenceOptions {
  /** Ends after a message that was published with `end`, and at once if it starts after that message. */
  readonly until?: "end" | undefined;
}

/** Names the parameters of `CHECKED` that a node has followed. */
export const APPLIED_HEADER = "jangada-applied";
const CHECKED = ["last", "since", "presence", "until"] as const;

export function isPast({ last, since }: PastOptions): boolean {
  return last !== undefined || since !== undefined;
}

export function pastQuery({ last, since }: PastOptions): Query {
  return { last, since: timeInQuery(since) };
}

export function timeInQuery(time: PastOptions["since"]): string | number | undefined {
  return typeof time === "string" || time === undefined ? time : Math.floor(+time);
}

export function presenceFields({
  presence,
  info,
  grace,
}: PresenceOptions): Omit<PresenceOptions, "info"> & { readonly info: string | undefined } {
  return { presence, info: typeof info === "object" ? JSON.stringify(info) : info, grace };
}

/** Throws `invalid_request` for options that a node would ignore. */
export function checkPresence({ presence, info, grace }: PresenceOptions): void {
  if (presence === undefined && (info ?? grace) !== undefined)
    throw new JangadaError("invalid_request", "info and grace need presence, the topic to hold");
}

/** The past is for the first connection alone: a later one goes on from its cursor. */
export function streamQuery(options: StreamOptions, isFirst: boolean): Query {
  return { ...(isFirst && pastQuery(options)), ...presenceFields(options), until: options.until };
}

/** An older node ignores what it does not know, and would start live, hold no presence or never end. Throws `unsupported`. */
export function checkApplied(query: Query, header: string | null | undefined): void {
  const applied = header?.split(/, */) ?? [];
  const ignored = CHECKED.find((name) => query[name] !== undefined && !applied.includes(name));
  if (ignored !== undefined) throw unsupported(`"${ignored}"`);
}

export const NO_LONGER_KEPT =
  "retention has removed the topic's messages, and its end may have been among them; waiting for new ones";

/** It must not throw, because a topic that is used again may get its next messages at any moment. */
export function warnOfEndlessWait({ nothingLeft }: Gap): void {
  // biome-ignore lint/suspicious/noConsole: a loop without `onGap` would otherwise wait in silence.
  if (nothingLeft) console.warn(`Jangada: ${NO_LONGER_KEPT}`);
}

export function unsupported(what: string): JangadaError {
  return new JangadaError("unsupported", `the node is too old for ${what}: upgrade all nodes`);
}

/** For `catch`: an older node does not have the route, or not with this method. */
export function orUnsupported(what: string): (failure: unknown) => never {
  return (failure) => {
    throw hasCode(failure, "not_found", "method_not_allowed") ? unsupported(what) : failure;
  };
}
