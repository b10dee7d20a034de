/**
 * The options and result of a delayed publish, and the checks that detect nodes too old to support delays.
 */
import type { Query } from "./address.js";
import { JangadaError } from "./errors.js";
import type { OptionChecks } from "./options.js";
import { shaped } from "./shape.js";
import { unsupported } from "./stream-options.js";
import type * as Wire from "./wire.js";

type Start =
  | {
      /** How long to delay the message: a number of seconds, or a duration such as `"10m"`. */
      readonly delay: number | string;
      readonly at?: undefined;
    }
  | {
      /**
       * When to publish the message: a `Date`, Unix milliseconds, or an RFC 3339 timestamp with a time zone.
       * A time in the past means now.
       */
      readonly at: Date | number | string;
      readonly delay?: undefined;
    };

type Schedule =
  | {
      /** Repeats the message at this interval: a number of seconds, or a duration such as `"1h"`. */
      readonly every: number | string;
      readonly cron?: undefined;
      readonly zone?: undefined;
    }
  | {
      /** Repeats the message at the times of a cron expression, such as `"0 3 * * *"`. */
      readonly cron: string;
      /** The time zone of `cron`, such as `"Europe/Berlin"`. Defaults to UTC. */
      readonly zone?: string;
      readonly every?: undefined;
    };

type Without<Options> = { readonly [Name in keyof Options & string]?: undefined };

/**
 * The options for a delayed or recurring publish. Combined with `every` or `cron`, `delay` or `at` sets the
 * earliest time of the first occurrence.
 */
export type DelayOptions = (
  | (Start & Without<Schedule>)
  | (Schedule & (Start | Without<Start>) & { readonly key: string })
) & {
  /**
   * Identifies the delayed message within its topic. A pending message with the same key is replaced. A
   * schedule requires a key; for a one-time delay, the node generates one by default.
   */
  readonly key?: string;
};

export const DELAY_OPTIONS: OptionChecks<DelayOptions> = {
  delay: "a number or text",
  at: "a date",
  every: "a number or text",
  cron: "text",
  zone: "text",
  key: "text",
};

export type NoDelay = Without<Start> & Without<Schedule>;

/** The result of a delayed publish. The message gets its id and offset only when it becomes due. */
export interface Delayed extends Wire.Delayed {}

/**
 * Returns whether the options describe a recurring schedule. A `zone` without `cron` counts too, so that the
 * call is rejected instead of publishing the message immediately.
 */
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

/**
 * Formats a duration for a request. A number of seconds is converted to whole milliseconds, because a tiny
 * number would be printed in exponent notation.
 */
function durationOf(time: number | string | undefined): string | undefined {
  return typeof time === "number" ? `${Math.ceil(time * 1_000)}ms` : time;
}

/**
 * The number of random bytes in the key that `checkDelaySupport` probes with, which must not match any
 * pending message.
 */
const UNUSED_KEY_BYTES = 16;

/**
 * Checks that the cluster supports delayed messages, because an older node ignores `?delay=` and publishes
 * immediately. The check cancels a key that does not exist. Only a cluster whose nodes all support delays
 * responds with `delayed_not_found`, so the result holds for whichever node a proxy picks next. Throws
 * `delay_unsupported`, or the error of `cancel`.
 */
export async function checkDelaySupport(cancel: (key: string) => Promise<unknown>): Promise<void> {
  const key = crypto.getRandomValues(new Uint8Array(UNUSED_KEY_BYTES)).join("-");
  try {
    await cancel(key);
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    const { code, message, status, retryAfterMs, cause } = failure;
    if (code === "delayed_not_found") return;
    // Rethrow without `mayBeDone`, because this request was only a probe and nothing was published.
    if (code !== "not_found") throw new JangadaError(code, message, { status, retryAfterMs, cause });
    const advice = "the node does not know delays, so nothing was published: upgrade all nodes";
    throw new JangadaError("delay_unsupported", advice, { status });
  }
}

/**
 * Checks that the cluster supports the `event` and `end` publish options. Every node that supports delays
 * supports them too, so this reuses `checkDelaySupport`. Throws `unsupported`.
 */
export function checkEventSupport(cancel: (key: string) => Promise<unknown>): Promise<void> {
  return checkDelaySupport(cancel).catch((failure: unknown) => {
    const isOld =
      failure instanceof JangadaError && /^(delay_unsupported|upgrade_pending)$/.test(failure.code);
    throw isOld ? unsupported('"event" and "end", so nothing was published') : failure;
  });
}

/**
 * Validates the response to a delayed publish. Throws `delay_ignored` if the message was published
 * immediately, or `bad_answer` if the response is malformed.
 */
export function delayedIn(response: unknown): Delayed {
  if (typeof response === "object" && response !== null && ("id" in response || "firstId" in response)) {
    const advice = "the message was published at once: an older node took it, or a proxy dropped the query";
    throw new JangadaError("delay_ignored", advice, { mayBeDone: true });
  }
  return shaped<Delayed>(response, { topic: "string", key: "string", due: "number" });
}
