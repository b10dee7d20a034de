/** The options and result of a delayed publish. */

import { JangadaError } from "../base/errors.ts";
import type { OptionChecks } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import type { Query } from "../requests/address.ts";
import type { Request } from "../requests/exchange.ts";
import type * as Wire from "../wire.ts";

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

/**
 * The response to a delayed publish. It has no event id or offset, because those are assigned only when the
 * delay ends and the message is published.
 */
export interface Delayed extends Wire.Delayed {}

/**
 * Returns whether the publish options ask for a recurring message. It also returns true if `zone` is given
 * without `cron`. That way the incomplete schedule is validated and rejected, instead of being published as
 * an ordinary message.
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
 * Formats a duration for a query string. A string is unchanged, and a number of seconds becomes whole
 * milliseconds, such as "1500ms". The rounding keeps a tiny number from being printed as `1e-7`.
 */
function durationOf(time: number | string | undefined): string | undefined {
  return typeof time === "number" ? `${Math.ceil(time * 1_000)}ms` : time;
}

export function cancelRequest(topic: string, key: string): Request {
  return { method: "DELETE", path: "delayed", query: { topic, key } };
}

/**
 * Validates the response to a delayed publish. Throws `delay_ignored` if the message was published
 * immediately, or `bad_answer` if the response is malformed.
 */
export function delayedIn(response: unknown): Delayed {
  if (typeof response === "object" && response !== null && ("id" in response || "firstId" in response)) {
    const advice = "the message was published at once, probably because a proxy dropped the query string";
    throw new JangadaError("delay_ignored", advice, { mayBeDone: true });
  }
  return shaped<Delayed>(response, { topic: "string", key: "string", due: "number" });
}
