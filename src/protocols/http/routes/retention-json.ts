/** Schemas and conversions for retention rules in HTTP requests and responses. */

import * as z from "zod";
import { formatDurationMs, monthsAsDays, parseBytes, readDuration } from "../../../../common/units.ts";
import { invalid } from "../../../base/errors.ts";
import type { TopicRetention } from "../../../services/retention/control.ts";
import type { RetentionRule } from "../../../state-machine/command.ts";
import { refuseAmbiguous } from "../../duration-rules.ts";
import { type Json, positive } from "./route.ts";

const AGE_RULE = 'a duration with a unit, such as "12h", "30d" or "1y", or "forever"';
const BYTES_RULE = 'a size, such as "500MiB" or "20GiB", or a whole number of bytes';
const TEXT_LENGTH_MAX = 100;

const whenFull = z
  .enum(["drop", "refuse"])
  .describe("Whether to drop the oldest messages or refuse new ones when the rule's disk budget is full.");

export const ruleBody = z
  .strictObject({
    age: z
      .string(`expected ${AGE_RULE}`)
      .max(TEXT_LENGTH_MAX)
      .nullish()
      .describe(`The maximum age of messages: ${AGE_RULE}.`),
    ageMs: positive.nullish().describe("The maximum age in milliseconds, as an alternative to `age`."),
    bytes: z
      .union([z.string().max(TEXT_LENGTH_MAX), z.int()], `expected ${BYTES_RULE}`)
      .nullish()
      .describe(`The disk budget shared by all of the rule's topics: ${BYTES_RULE}.`),
    last: positive.nullish().describe("The number of newest messages to keep per topic."),
    whenFull: whenFull.default("drop"),
  })
  .meta({
    id: "RetentionLimits",
    description: "The limits of a retention rule. A limit that is omitted or null does not apply.",
  });

/**
 * Parses a retention rule's maximum message age into milliseconds. It rejects ambiguous values such as `1M`,
 * because reading a month as a minute would permanently delete messages.
 */
function ageMsOf(age: string): number {
  if (/^for ?ever$/i.test(age)) return Number.POSITIVE_INFINITY;
  const ageMs = readDuration(monthsAsDays(age), {}, refuseAmbiguous(`age: ${age}`));
  if (ageMs === undefined) throw invalid(`age: expected ${AGE_RULE}`);
  return ageMs;
}

function bytesOf(size: string | number): number {
  const bytes = parseBytes(String(size));
  if (bytes === undefined) throw invalid(`bytes: expected ${BYTES_RULE}`);
  return bytes;
}

/**
 * Converts a request body to a retention rule. Throws `invalid_request` if a limit cannot be parsed. The
 * state machine checks whether the combination of limits is valid.
 */
export function ruleOf(filter: string, body: z.output<typeof ruleBody>): RetentionRule {
  const { age = null, ageMs = null, bytes = null, last, whenFull } = body;
  const writtenMs = age === null ? undefined : ageMsOf(age);
  if (writtenMs !== undefined && ageMs !== null && writtenMs !== ageMs)
    throw invalid("age and ageMs differ: give one of them");
  return {
    filter,
    ageMs: ageMs ?? writtenMs,
    bytes: bytes === null ? undefined : bytesOf(bytes),
    last: last ?? undefined,
    whenFull,
  };
}

export const ruleSchema = z
  .object({
    filter: z.string(),
    age: z
      .string()
      .nullable()
      .describe('The maximum age of messages, such as "30d" or "forever". Null if the rule sets none.'),
    ageMs: positive.nullable().describe("The maximum age in milliseconds. Null for no limit."),
    bytes: positive
      .nullable()
      .describe("The disk budget shared by all of the rule's topics. Null for no limit."),
    last: positive.nullable().describe("The number of newest messages kept per topic. Null for no limit."),
    whenFull,
  })
  .meta({ id: "RetentionRule" });

function ageJson(ageMs: number): { readonly age: string; readonly ageMs: number | null } {
  return Number.isFinite(ageMs) ? { age: formatDurationMs(ageMs), ageMs } : { age: "forever", ageMs: null };
}

export function ruleJson({ filter, ageMs, bytes, last, whenFull }: RetentionRule): Json<typeof ruleSchema> {
  const age = ageMs === undefined ? { age: null, ageMs: null } : ageJson(ageMs);
  return { filter, ...age, bytes: bytes ?? null, last: last ?? null, whenFull };
}

export const inForceSchema = z
  .object({
    age: z.string().describe('The maximum age of messages, such as "30d" or "forever".'),
    ageMs: positive.nullable().describe("The maximum age in milliseconds. Null for no limit."),
    ageFrom: z.enum(["topic", "rule", "node"]),
    bytes: positive
      .nullable()
      .describe("The topic's own limit on its total payload size. Null for no limit."),
    last: positive
      .nullable()
      .describe(
        "The number of newest messages kept. It comes from the rule, unless the topic has its own retention. Null for no limit.",
      ),
    rule: ruleSchema.nullable().describe("The most specific retention rule that matches the topic."),
    nodeBytes: positive.describe(
      "The node's storage limit in bytes. The topic counts against it unless its rule sets `bytes`.",
    ),
    refusing: z
      .boolean()
      .describe("Whether new messages are being refused because the rule's disk budget is full."),
  })
  .meta({ id: "RetentionInForce" });

export function inForceJson(retention: TopicRetention): Json<typeof inForceSchema> {
  const { ageMs, ageFrom, bytes = null, last = null, rule, nodeBytes, isRefusing: refusing } = retention;
  return { ...ageJson(ageMs), ageFrom, bytes, last, rule: rule ? ruleJson(rule) : null, nodeBytes, refusing };
}
