/**
 * The settings that decide when a message becomes a dead letter: their schemas, and how a request changes
 * them.
 */
import * as z from "zod";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { ConsumerSettings } from "../../../state-machine/command.ts";
import { DEFAULT_RETRIES } from "../../../state-machine/consumers/consumer-view.ts";

const SECONDS_MAX = limits.consumerWaitMsMax / 1_000;
const ATTEMPTS_MAX = 1_000_000;
const GIVE_UP_SECONDS = limits.giveUpMs / 1_000;
const GIVE_UP_SECONDS_MAX = 365 * 86_400;

export type RetrySettings = Pick<
  ConsumerSettings,
  "maxAttempts" | "backoffMs" | "giveUpMs" | "hasOwnRetries"
>;

export function secondsSchema(min = 0, max = SECONDS_MAX): z.ZodNumber {
  return z.number(`must be a number of seconds from ${min} to ${max}`).min(min).max(max);
}

export function millisecondsOf(count: number): number {
  return Math.round(count * 1_000);
}

export function upTo(max: number): z.ZodInt {
  return z.int(`must be a whole number from 1 to ${max}`).min(1).max(max);
}

export const retryFields = {
  maxAttempts: upTo(ATTEMPTS_MAX)
    .nullish()
    .describe(
      "The number of failed attempts after which a message goes to the dead-letter topic `$dead/NAME`. Defaults to 5.",
    ),
  backoffSeconds: z
    .array(
      secondsSchema(),
      `must be a list of up to ${limits.consumerBackoffsMax} numbers of seconds, such as [1, 5, 30]`,
    )
    .max(limits.consumerBackoffsMax)
    .nullish()
    .describe(
      "The delay before each retry. The last value applies to all further retries. Defaults to [1, 5, 30, 120].",
    ),
  ownRetries: z
    .boolean()
    .optional()
    .describe(
      "Whether `maxAttempts` or `backoffSeconds` was set explicitly. If so, a webhook counts a 500 response as a failed attempt even during an outage. When writing settings back, send this field unchanged so that defaults are not mistaken for explicit values.",
    ),
  giveUpSeconds: secondsSchema(0.001, GIVE_UP_SECONDS_MAX)
    .nullish()
    .describe(
      `How long a webhook or bridge may deliver nothing before one repeatedly failing message becomes a dead letter. Defaults to ${GIVE_UP_SECONDS} seconds.`,
    ),
};

export type GivenRetries = z.output<z.ZodObject<typeof retryFields>>;

/**
 * Returns a consumer's retry settings after applying the request fields in `given`. `null` resets a field to
 * its default, and an omitted field keeps its value from `before`. `way` is how the consumer delivers
 * messages, which decides the settings that it can have.
 */
export function retriesOf(
  before: RetrySettings,
  given: GivenRetries,
  way: "pulled" | "webhook" | "bridge",
): RetrySettings {
  const { maxAttempts, backoffSeconds, giveUpSeconds } = given;
  const giveUpMs =
    giveUpSeconds === undefined ? before.giveUpMs : millisecondsOf(giveUpSeconds ?? GIVE_UP_SECONDS);
  if (way === "pulled" && typeof giveUpSeconds === "number" && giveUpSeconds !== GIVE_UP_SECONDS)
    throw invalid(
      "giveUpSeconds: it needs `to`, since every failure of a worker counts; set maxAttempts instead",
    );
  const backoffMs =
    backoffSeconds?.map(millisecondsOf) ?? (backoffSeconds === null ? DEFAULT_RETRIES : before).backoffMs;
  const isGiven = typeof maxAttempts === "number" || Array.isArray(backoffSeconds);
  const isReset = maxAttempts === null || backoffSeconds === null;
  const isOwn = given.ownRetries ?? (isGiven || (!isReset && before.hasOwnRetries === true));
  return {
    maxAttempts: maxAttempts ?? (maxAttempts === null ? DEFAULT_RETRIES : before).maxAttempts,
    backoffMs: way === "bridge" ? [] : backoffMs,
    ...(way !== "pulled" && giveUpMs !== undefined && giveUpMs !== limits.giveUpMs && { giveUpMs }),
    ...(isOwn && way !== "bridge" && { hasOwnRetries: true }),
  };
}

/**
 * Returns whether an update only repeats a consumer's current `maxAttempts` and `backoffSeconds`, as when a
 * client writes back the settings that it has read.
 *
 * That must not count as setting a custom retry policy. Unlike the default policy, a custom one lets a
 * webhook use up a message's attempts on HTTP 500s while the endpoint is down.
 */
export function isEcho(
  before: RetrySettings | undefined,
  { maxAttempts, backoffSeconds }: GivenRetries,
): boolean {
  if (before === undefined || before.hasOwnRetries === true || !maxAttempts || !backoffSeconds) return false;
  return (
    maxAttempts === before.maxAttempts &&
    backoffSeconds.map(millisecondsOf).join() === before.backoffMs.join()
  );
}
