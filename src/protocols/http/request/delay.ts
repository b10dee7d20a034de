/** The parameters that delay or repeat a publish, and the answer to a delayed one. */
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

/** Either `delayMs` or `atMs` is 0. */
export interface Delay extends Timing {
  /** `undefined` when the node is to make one. */
  readonly key: string | undefined;
}

const MADE_KEY_BYTES = 12;

/** Describes the parameters that `delayOf` reads. */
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

/** The `scheduleFields` of an answer. */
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

/** `null` for a publish that takes effect now. Throws `invalid_request`. */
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
  // The start of 1970 is a natural origin for a period, but 0 stands for no time.
  return { delayMs, atMs: atMs === 0 && "everyMs" in schedule ? schedule.everyMs : atMs, key, schedule };
}

/** `expiresSeconds` is 0 for never, and `nowMs` is the log's time. Throws `invalid_request`. */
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

/** A key for a request that gave none. A repeat with an Idempotency-Key gets the same one, as its answer must. */
function madeKey(idempotency: PublishCommand["idempotency"]): string {
  if (idempotency === null) return randomBytes(MADE_KEY_BYTES).toString("hex");
  const hash = createHash("sha256").update(`${idempotency.key}\n${idempotency.digest}`);
  return hash.digest().toString("hex", 0, MADE_KEY_BYTES);
}
