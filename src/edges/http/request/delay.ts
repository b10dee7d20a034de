/** The parameters `delay`, `at` and `key` of a publish, and the answer to a delayed one. */
import { createHash, randomBytes } from "node:crypto";
import * as z from "zod";
import type { PublishCommand } from "../../../commands/command.js";
import { JangadaError } from "../../../errors.js";
import { DELAY_RULE, delayMsOf, isDelayKey, KEY_RULE } from "../../delay-rules.js";
import type { Query } from "./query.js";

export interface Delay {
  /** One of these two is 0. */
  readonly delayMs: number;
  readonly atMs: number;
  /** `undefined` when the node is to make one. */
  readonly key: string | undefined;
}

/** Lower numbers lie before 1973: they are seconds by mistake, and the message would be published at once. */
const MILLISECONDS_MIN = 1e11;
/** A space may stand for the `T`, and for the plus of an offset that was not escaped in the query. */
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[-+ ]\d\d:\d\d)$/i;
const AT_RULE = "a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970";
const MADE_KEY_BYTES = 12;

const invalid = (detail: string): JangadaError => new JangadaError("invalid_request", detail);

/** Describes the parameters that `delayOf` reads. */
export const delayQuery = {
  delay: z.string().optional().describe(`Publishes later. The delay is ${DELAY_RULE}.`),
  at: z.string().optional().describe(`Publishes at ${AT_RULE}. A time that has passed means now.`),
  key: z
    .string()
    .optional()
    .describe(
      "With `delay` or `at`: replaces the waiting message of this topic and key. Left out, a key is made.",
    ),
};

export const due = z.int().describe("When it is published, in milliseconds since 1970.");
export const delayedAnswer = z.object({ topic: z.string(), key: z.string(), due }).meta({ id: "Delayed" });

/** `null` for a publish that takes effect now. Throws `invalid_request`. */
export function delayOf(query: Query): Delay | null {
  const delay = query.one("delay");
  const at = query.one("at");
  // Earlier releases ignored ?key=, so alone it is not refused.
  if (delay === undefined && at === undefined) return null;
  if (delay !== undefined && at !== undefined) throw invalid("give either ?delay= or ?at=, not both");
  const key = query.one("key");
  if (key !== undefined && !isDelayKey(key)) throw invalid(`?key= is ${KEY_RULE}`);
  const delayMs = delay === undefined ? 0 : delayMsOf(delay);
  if (delayMs === undefined) throw invalid(`?delay= is ${DELAY_RULE}`);
  return { delayMs, atMs: at === undefined ? 0 : timeOf(at), key };
}

function timeOf(text: string): number {
  if (/^\d{1,15}$/.test(text)) {
    if (Number(text) >= MILLISECONDS_MIN) return Number(text);
    throw invalid(
      "?at= counts milliseconds since 1970, and this number looks like seconds: multiply it by 1000",
    );
  }
  const [, date, time, fraction = "", zone = ""] = RFC_3339.exec(text) ?? [];
  const local = `${date}T${time}`;
  const wholeMs = Date.parse(`${local}${zone.replace(" ", "+").toUpperCase()}`);
  // Date.parse takes the 30th of February for a day in March.
  if (Number.isNaN(wholeMs) || !new Date(`${local}Z`).toISOString().startsWith(local))
    throw invalid(`?at= is ${AT_RULE}`);
  // Rounded up, so that the message is not early.
  return Math.max(0, wholeMs + Math.ceil(Number(fraction.padEnd(9, "0")) / 1e6));
}

/** A key for a request that gave none. A repeat with an Idempotency-Key gets the same one, as its answer must. */
export function madeKey(idempotency: PublishCommand["idempotency"]): string {
  if (idempotency === null) return randomBytes(MADE_KEY_BYTES).toString("hex");
  const hash = createHash("sha256").update(`${idempotency.key}\n${idempotency.digest}`);
  return hash.digest().toString("hex", 0, MADE_KEY_BYTES);
}
