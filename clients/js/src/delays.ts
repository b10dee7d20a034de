/** Delayed publishes: their options and answer, and the checks against a node that does not know delays. */
import type { Query } from "./address.js";
import { JangadaError } from "./errors.js";
import type { Declared } from "./options.js";
import { shaped } from "./shape.js";
import { unsupported } from "./stream-options.js";
import type * as Wire from "./wire.js";

type Start =
  | {
      /** Seconds, or a time with a unit such as `"10m"`. */
      readonly delay: number | string;
      readonly at?: undefined;
    }
  | {
      /** A date, milliseconds since 1970, or RFC 3339 with a zone. A time that has passed means now. */
      readonly at: Date | number | string;
      readonly delay?: undefined;
    };

type Schedule =
  | {
      /** Repeats the message at this interval: seconds, or a time with a unit such as `"1h"`. */
      readonly every: number | string;
      readonly cron?: undefined;
      readonly zone?: undefined;
    }
  | {
      /** Repeats the message at the times of a cron expression, such as `"0 3 * * *"`. */
      readonly cron: string;
      /** The time zone of `cron`, such as `"Europe/Berlin"` (UTC). */
      readonly zone?: string;
      readonly every?: undefined;
    };

type Without<Options> = { readonly [Name in keyof Options & string]?: undefined };

/** Beside a schedule, `delay` or `at` is its earliest time. */
export type DelayOptions = (
  | (Start & Without<Schedule>)
  | (Schedule & (Start | Without<Start>) & { readonly key: string })
) & {
  /** Replaces the waiting message of this topic and key. A schedule needs one; for a delay the node can make it. */
  readonly key?: string;
};

export const DELAY_OPTIONS: Declared<DelayOptions> = {
  delay: "a number or text",
  at: "a date",
  every: "a number or text",
  cron: "text",
  zone: "text",
  key: "text",
};

export type NoDelay = Without<Start> & Without<Schedule>;

/** A message that waits. It gets its id and offset when it is due. */
export interface Delayed extends Wire.Delayed {}

/** A `zone` alone counts too, so that it is refused and the message is not published at once. */
export function isScheduled({
  every,
  cron,
  zone,
}: { readonly [Name in keyof Schedule & string]?: unknown }): boolean {
  return every !== undefined || cron !== undefined || zone !== undefined;
}

export function isDelayed<Options extends DelayOptions | NoDelay>(
  options: Options,
): options is Options & DelayOptions {
  return options.delay !== undefined || options.at !== undefined || isScheduled(options);
}

export function delayQuery({ delay, at, key, every, cron, zone }: DelayOptions): Query {
  if (zone !== undefined && cron === undefined) throw new JangadaError("invalid_request", "zone needs cron");
  return {
    delay: durationOf(delay),
    at: at instanceof Date ? at.getTime() : typeof at === "number" ? Math.ceil(at) : at,
    key,
    every: durationOf(every),
    cron,
    zone,
  };
}

/** In milliseconds, since a tiny number of seconds would be written with an exponent. */
function durationOf(time: number | string | undefined): string | undefined {
  return typeof time === "number" ? `${Math.ceil(time * 1_000)}ms` : time;
}

/** Of a key that no waiting message has. */
const UNUSED_KEY_BYTES = 16;

/**
 * An older node ignores `?delay=` and publishes at once. So `cancel` is first asked for a key that does not exist: the
 * answer `delayed_not_found` comes only from a cluster whose nodes all know delays, whichever of them a proxy picks next.
 * Throws `delay_unsupported`, or the failure of `cancel`.
 */
export async function checkDelays(cancel: (key: string) => Promise<unknown>): Promise<void> {
  const key = crypto.getRandomValues(new Uint8Array(UNUSED_KEY_BYTES)).join("-");
  try {
    await cancel(key);
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    const { code, message, status, retryAfterMs, cause } = failure;
    if (code === "delayed_not_found") return;
    // Without `mayBeDone`: whatever became of this request, nothing was published.
    if (code !== "not_found") throw new JangadaError(code, message, { status, retryAfterMs, cause });
    const advice = "the node does not know delays, so nothing was published: upgrade all nodes";
    throw new JangadaError("delay_unsupported", advice, { status });
  }
}

/** The same check for `event` and `end`, which every node that knows delays knows too. Throws `unsupported`. */
export function checkMarks(cancel: (key: string) => Promise<unknown>): Promise<void> {
  return checkDelays(cancel).catch((failure: unknown) => {
    const isOld =
      failure instanceof JangadaError && /^(delay_unsupported|upgrade_pending)$/.test(failure.code);
    throw isOld ? unsupported('"event" and "end", so nothing was published') : failure;
  });
}

/** Throws `delay_ignored` for the answer to an ordinary publish, and `bad_answer`. */
export function delayedIn(answer: unknown): Delayed {
  if (typeof answer === "object" && answer !== null && ("id" in answer || "firstId" in answer)) {
    const advice = "the message was published at once: an older node took it, or a proxy dropped the query";
    throw new JangadaError("delay_ignored", advice, { mayBeDone: true });
  }
  return shaped<Delayed>(answer, { topic: "string", key: "string", due: "number" });
}
