/**
 * Parses the query parameters that delay or repeat a publish, and defines the response to a delayed publish.
 */
import { createHash, randomBytes } from "node:crypto";
import * as z from "zod";
import { invalid } from "../../../base/errors.js";
import { formatDurationMs, type Warn } from "../../../config/units.js";
import { ZONE_RULE } from "../../../config/zone.js";
import { CRON_RULE } from "../../../services/schedules/cron.js";
import type { DelayCommand, PublishCommand, Schedule } from "../../../state-machine/command.js";
import {
  DELAY_RULE,
  delayMsOf,
  EVERY_RULE,
  isDelayKey,
  KEY_RULE,
  scheduleOf,
  type Timing,
  timingAt,
} from "../../delay-rules.js";
import { TIME_RULE, timeOf } from "../../past-rules.js";
import type { Query } from "./query.js";

/** The timing and key of a delayed publish. At most one of `delayMs` and `atMs` is nonzero. */
export interface Delay extends Timing {
  /**
   * The key that identifies the delayed message within its topic, or `undefined` to have the node generate
   * one.
   */
  readonly key: string | undefined;
}

const MADE_KEY_BYTES = 12;

/** The OpenAPI schemas of the delay and schedule parameters, which `delayOf` parses. */
export const delayQuery = {
  delay: z.string().optional().describe(`Publishes later. The delay is ${DELAY_RULE}.`),
  at: z.string().optional().describe(`Publishes at ${TIME_RULE}. A time that has passed means now.`),
  key: z
    .string()
    .optional()
    .describe(
      "With `delay` or `at`: replaces the waiting message of this topic and key. Left out, a key is made. `every` and `cron` need one.",
    ),
  every: z.string().optional().describe(`Repeats the publish. The period is ${EVERY_RULE}.`),
  cron: z
    .string()
    .optional()
    .describe(`Repeats the publish by the calendar. The expression is ${CRON_RULE}.`),
  zone: z.string().optional().describe(`With \`cron\`: ${ZONE_RULE}. Left out, it is UTC.`),
};

export const delayKey = z.string().describe("With the topic, it replaces or cancels the message.");
export const due = z.int().describe("When it is published next, in milliseconds since 1970.");
export const scheduleFields = {
  every: z.string().optional().describe("The period of a schedule, with a unit."),
  cron: z.string().optional().describe("The expression of a schedule."),
  zone: z.string().optional().describe("The time zone of `cron`."),
};
export const delayedAnswer = z
  .object({ topic: z.string(), key: delayKey, due, ...scheduleFields })
  .meta({ id: "Delayed" });

/** Returns the JSON fields that describe a schedule in a response: `every`, or `cron` and `zone`. */
export function scheduleJson(schedule: Schedule | undefined): {
  every?: string;
  cron?: string;
  zone?: string;
} {
  if (schedule === undefined) return {};
  return "cron" in schedule
    ? { cron: schedule.cron, zone: schedule.zone }
    : { every: formatDurationMs(schedule.everyMs) };
}

/**
 * Parses a publish's delay and schedule parameters. Returns `null` for an immediate publish. Throws
 * `invalid_request`.
 */
export function delayOf(query: Pick<Query, "one">, warn: Warn): Delay | null {
  const delay = query.one("delay");
  const at = query.one("at");
  if (delay !== undefined && at !== undefined) throw invalid("give either ?delay= or ?at=, not both");
  const delayMs = delay === undefined ? 0 : delayMsOf(delay, "?delay=", warn);
  if (delayMs === undefined) throw invalid(`?delay= is ${DELAY_RULE}`);
  const atMs = at === undefined ? 0 : timeOf("?at=", at);
  const startMs = (delay ?? at) === undefined ? undefined : delayMs + atMs;
  const schedule = scheduleOf(
    (name) => query.one(name),
    (name) => `?${name}=`,
    startMs,
    warn,
  );
  if (startMs === undefined && schedule === undefined) return null;
  const key = query.one("key");
  if (key !== undefined && !isDelayKey(key)) throw invalid(`?key= is ${KEY_RULE}`);
  if (schedule === undefined) return { delayMs, atMs, key };
  if (at === undefined) return { delayMs: schedule.startMs, atMs, key, schedule };
  // Move a periodic schedule that starts at the Unix epoch forward by one period, because an `atMs` of 0
  // means "not set".
  return { delayMs, atMs: atMs === 0 && "everyMs" in schedule ? schedule.everyMs : atMs, key, schedule };
}

/**
 * Converts a publish command into a delay command. `expiresSeconds` is 0 for no expiry, and `nowMs` is
 * wall-clock time. Throws `invalid_request`.
 */
export function delayed(
  publish: PublishCommand,
  expiresSeconds: number,
  delay: Delay,
  nowMs: number,
): DelayCommand {
  const { topic, messages, autoCreate, idempotency, publisher, receipt } = publish;
  const { key = madeKey(idempotency) } = delay;
  const expirySeconds = expiresSeconds === 0 ? null : expiresSeconds;
  return {
    kind: "delay",
    topic,
    messages,
    autoCreate,
    idempotency,
    publisher,
    receipt,
    key,
    ...timingAt(delay, nowMs),
    expirySeconds,
    clientId: "",
  };
}

/**
 * Generates a key for a delayed publish that has none. With an `Idempotency-Key` the result is deterministic,
 * because a retry must get the same response.
 */
function madeKey(idempotency: PublishCommand["idempotency"]): string {
  if (idempotency === null) return randomBytes(MADE_KEY_BYTES).toString("hex");
  const hash = createHash("sha256").update(`${idempotency.key}\n${idempotency.digest}`);
  return hash.digest().toString("hex", 0, MADE_KEY_BYTES);
}
