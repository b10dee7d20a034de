/** The parameters `delay`, `at` and `key` of a publish, and the answer to a delayed one. */
import { createHash, randomBytes } from "node:crypto";
import * as z from "zod";
import type { DelayCommand, PublishCommand } from "../../../commands/command.js";
import { JangadaError } from "../../../errors.js";
import { DELAY_RULE, delayMsOf, isDelayKey, KEY_RULE } from "../../delay-rules.js";
import { TIME_RULE, timeOf } from "../../past-rules.js";
import type { Query } from "./query.js";

export interface Delay {
  /** One of these two is 0. */
  readonly delayMs: number;
  readonly atMs: number;
  /** `undefined` when the node is to make one. */
  readonly key: string | undefined;
}

const MADE_KEY_BYTES = 12;

const invalid = (detail: string): JangadaError => new JangadaError("invalid_request", detail);

/** Describes the parameters that `delayOf` reads. */
export const delayQuery = {
  delay: z.string().optional().describe(`Publishes later. The delay is ${DELAY_RULE}.`),
  at: z.string().optional().describe(`Publishes at ${TIME_RULE}. A time that has passed means now.`),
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
export function delayOf(query: Pick<Query, "one">): Delay | null {
  const delay = query.one("delay");
  const at = query.one("at");
  // Earlier releases ignored ?key=, so alone it is not refused.
  if (delay === undefined && at === undefined) return null;
  if (delay !== undefined && at !== undefined) throw invalid("give either ?delay= or ?at=, not both");
  const key = query.one("key");
  if (key !== undefined && !isDelayKey(key)) throw invalid(`?key= is ${KEY_RULE}`);
  const delayMs = delay === undefined ? 0 : delayMsOf(delay);
  if (delayMs === undefined) throw invalid(`?delay= is ${DELAY_RULE}`);
  return { delayMs, atMs: at === undefined ? 0 : timeOf("?at=", at), key };
}

/** `expiresSeconds` is 0 for never. */
export function delayed(publish: PublishCommand, expiresSeconds: number, delay: Delay): DelayCommand {
  const { topic, messages, autoCreate, idempotency, publisher, receipt } = publish;
  const { delayMs, atMs, key = madeKey(idempotency) } = delay;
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
    delayMs,
    atMs,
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
