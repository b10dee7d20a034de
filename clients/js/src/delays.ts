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
 * The options for publishing later. `delay` or `at` publishes once, and `every` or `cron` publishes
 * repeatedly. If both kinds are given, the repetitions start no earlier than `delay` or `at`.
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
 * Returns whether the publish options ask for a recurring message. A time `zone` alone also counts. That
 * mistake is then rejected by the schedule's validation, instead of causing an immediate publish.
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
 * The client tests a cluster's support for delayed messages by cancelling one with a random key. The key has
 * this many bytes, so that it matches no real message.
 */
const UNUSED_KEY_BYTES = 16;

/**
 * Throws `delay_unsupported` if a node is too old for delayed messages. Such a node would ignore `?delay=`
 * and publish immediately.
 *
 * The test is to `cancel` a delayed message that does not exist. The response is `delayed_not_found` only if
 * all nodes support delays, so it does not matter which node a proxy picks next. Other errors of `cancel` are
 * rethrown.
 */
export async function checkDelaySupport(cancel: (key: string) => Promise<unknown>): Promise<void> {
  const key = crypto.getRandomValues(new Uint8Array(UNUSED_KEY_BYTES)).join("-");
  try {
    await cancel(key);
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    const { code, message, status, retryAfterMs, cause } = failure;
    if (code === "delayed_not_found") return;
    // Copy the error without its "outcome unknown" flag (`mayBeDone`). Only the test for delay support
    // failed, so the caller's message was certainly not published.
    if (code !== "not_found") throw new JangadaError(code, message, { status, retryAfterMs, cause });
    const advice = "the node does not know delays, so nothing was published: upgrade all nodes";
    throw new JangadaError("delay_unsupported", advice, { status });
  }
}

/**
 * Throws `unsupported` if the cluster is too old for the publish options `event` and `end`. Every node that
 * supports delayed messages supports them too, so this tests for delays. `cancel` sends the test request,
 * which cancels a nonexistent delayed message.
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
