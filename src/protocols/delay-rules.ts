/**
 * Parses and validates the delay, key and schedule of a delayed publish, in the same way for every protocol.
 */

import { DAY_MS, readDuration, type Warn } from "../../common/units.ts";
import { invalid } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import { isPrintable, utf8Bytes } from "../base/topic-names/topic-name.ts";
import { nextOccurrence, warningOfCron } from "../services/schedules/cron.ts";
import type { DelayCommand, Schedule } from "../state-machine/command.ts";

/**
 * The text that tells a client, in an error message, which values are valid for a publish delay. Like
 * `KEY_RULE` and `EVERY_RULE`, it completes the sentence "The value is ...".
 */
export const DELAY_RULE = `a number of seconds or a time with a unit, such as 600, 10m or 1h30m, up to ${limits.delayDaysMax} days`;
export const KEY_RULE = `1 to ${limits.delayKeyBytesMax} bytes without control characters`;
export const EVERY_RULE = `${DELAY_RULE}, and at least 1s`;

/** The error message for a token whose issuer has the setting `forbidDelayed`. */
export const DELAYS_FORBIDDEN =
  "this token's issuer forbids delayed messages and schedules (--forbid-delayed); use other credentials for them, such as a user with a password";

const EVERY_MS_MIN = 1_000;

export type DelayTiming = Pick<DelayCommand, "delayMs" | "atMs" | "schedule">;

/**
 * Parses a publish delay such as `600` (seconds) or `1h30m` into milliseconds. Returns `undefined` if it is
 * malformed or too long. `label` names the option in warnings.
 */
export function delayMsOf(text: string, label: string, warn: Warn): number | undefined {
  const rule = { plain: "s", mostMs: limits.delayDaysMax * DAY_MS } as const;
  return readDuration(text, rule, (warning) => warn(`${label} ${warning}`));
}

export function isDelayKey(key: string): boolean {
  return key !== "" && key.isWellFormed() && isPrintable(key) && utf8Bytes(key) <= limits.delayKeyBytesMax;
}

/**
 * Parses the options `every`, `cron` and `zone` into a schedule. Returns `undefined` if the publish does not
 * repeat, and throws `invalid_request` for invalid options. `startMs` is the publish's delay or due time.
 * `label` returns an option's name in the publisher's protocol, for error messages.
 */
export function scheduleOf(
  option: (name: string) => string | undefined,
  label: (name: string) => string,
  startMs: number | undefined,
  warn: Warn,
): Schedule | undefined {
  const every = option("every");
  const cron = option("cron");
  // Without `every` or `cron`, the publish does not repeat. A time zone option is then meaningless, but is
  // not an error, because a program may use that name for a value of its own.
  if (every === undefined && cron === undefined) return undefined;
  if (every !== undefined && cron !== undefined)
    throw invalid(`give either ${label("every")} or ${label("cron")}, not both`);
  if (option("key") === undefined)
    throw invalid(
      `a schedule needs a name in ${label("key")}, so that sending it again does not add a second one`,
    );
  const zone = option("zone");
  if (cron !== undefined) {
    const rule = { cron: cron.trim().replace(/\s+/g, " "), zone: zone ?? "UTC" };
    const warning = warningOfCron(rule.cron);
    if (warning !== undefined) warn(`${label("cron")} ${warning}`);
    return { ...rule, startMs: startMs ?? 0 };
  }
  if (zone !== undefined)
    throw invalid(
      `${label("every")} is a fixed period and has no zone; use ${label("cron")} for a time of day`,
    );
  const everyMs = delayMsOf(every ?? "", label("every"), warn) ?? 0;
  if (everyMs < EVERY_MS_MIN) throw invalid(`${label("every")} is ${EVERY_RULE}`);
  return { everyMs, startMs: startMs ?? everyMs };
}

/**
 * Returns when a delayed message is first due. For a cron schedule, this computes the first occurrence, which
 * can take milliseconds, so authenticate the publisher first. `nowMs` is wall-clock time. Throws
 * `invalid_request`.
 */
export function timingAt({ delayMs, atMs, schedule }: DelayTiming, nowMs: number): DelayTiming {
  if (schedule === undefined) return { delayMs, atMs };
  // Return the timing unchanged if there is no cron expression to evaluate. Do the same if the start time,
  // `atMs`, is far beyond the maximum delay, so that the client gets the state machine's clear "too far in
  // the future" error.
  if (!("cron" in schedule) || atMs - nowMs > 2 * limits.delayDaysMax * DAY_MS)
    return { delayMs, atMs, schedule };
  return { delayMs: 0, atMs: nextOccurrence(schedule, Math.max(nowMs + delayMs, atMs - 1)), schedule };
}
