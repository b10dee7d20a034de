/** Schemas and conversions for retention rules in HTTP requests and responses. */

import * as z from "zod";
import { invalid } from "../../../base/errors.js";
import { formatDurationMs, parseBytes, readDuration } from "../../../config/units.js";
import type { TopicRetention } from "../../../services/retention/control.js";
import type { RetentionRule } from "../../../state-machine/command.js";
import { refuseAmbiguous } from "../../duration-rules.js";
import { type Json, positive } from "./route.js";

const AGE_RULE = 'a duration with a unit, such as "12h", "30d" or "1y", or "forever"';
const BYTES_RULE = 'a size, such as "500MiB" or "20GiB", or a whole number of bytes';
const TEXT_LENGTH_MAX = 100;

const whenFull = z
  .enum(["drop", "refuse"])
  .describe("Whether a full budget drops its oldest messages or refuses new ones.");

export const ruleBody = z
  .strictObject({
    age: z.string(`expected ${AGE_RULE}`).max(TEXT_LENGTH_MAX).nullish().describe(`It is ${AGE_RULE}.`),
    ageMs: positive.nullish().describe("In place of `age`."),
    bytes: z
      .union([z.string().max(TEXT_LENGTH_MAX), z.int()], `expected ${BYTES_RULE}`)
      .nullish()
      .describe(`The budget on disk of all its topics together: ${BYTES_RULE}.`),
    last: positive.nullish().describe("Messages of each topic."),
    whenFull: whenFull.default("drop"),
  })
  .meta({ id: "RetentionLimits", description: "A limit that is left out or null does not apply." });

/**
 * Parses a maximum age into milliseconds. An ambiguous duration is rejected, because an age that is too short
 * deletes messages permanently.
 */
function ageMsOf(age: string): number {
  if (/^for ?ever$/i.test(age)) return Number.POSITIVE_INFINITY;
  const ageMs = readDuration(age, {}, refuseAmbiguous(`age: ${age}`));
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
    age: z.string().nullable().describe('Such as "30d" or "forever". Null where the rule does not say.'),
    ageMs: positive.nullable().describe("Null for no limit, as in `bytes` and `last`."),
    bytes: positive.nullable().describe("The budget on disk of all its topics together."),
    last: positive.nullable().describe("Messages of each topic."),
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
    age: z.string().describe('Such as "30d" or "forever".'),
    ageMs: positive.nullable().describe("Null for no limit, as in `bytes` and `last`."),
    ageFrom: z.enum(["topic", "rule", "node"]),
    bytes: positive.nullable().describe("The topic's own limit on its payloads."),
    last: positive.nullable().describe("From the rule, unless the topic has a retention of its own."),
    rule: ruleSchema.nullable().describe("The most specific rule that matches."),
    nodeBytes: positive.describe(
      "The node's limit, against which the topic counts unless its rule has `bytes`.",
    ),
    refusing: z.boolean().describe("The rule's budget is full, and new messages are refused."),
  })
  .meta({ id: "RetentionInForce" });

export function inForceJson(retention: TopicRetention): Json<typeof inForceSchema> {
  const { ageMs, ageFrom, bytes = null, last = null, rule, nodeBytes, isRefusing: refusing } = retention;
  return { ...ageJson(ageMs), ageFrom, bytes, last, rule: rule ? ruleJson(rule) : null, nodeBytes, refusing };
}
