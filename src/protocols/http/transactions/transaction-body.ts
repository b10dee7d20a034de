/**
 * Defines and parses the body of POST /transactions: the conditions to check, the messages to publish, and
 * the pulled messages to acknowledge.
 */

import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { Warn } from "../../../../common/units.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isReplyTopic, isStoredName } from "../../../base/topic-names/topic-name.ts";
import { parseReceipt, type Receipt } from "../../../services/consumers/receipt.ts";
import {
  immediateWrite,
  type PublishCommand,
  type VersionCondition,
  type Write,
} from "../../../state-machine/command.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { withTrace } from "../../trace.ts";
import { asksForAbsence, parseMessageVersion } from "../../version-rules.ts";
import { consumerParams } from "../consumers/consumer-access.ts";
import type { HttpContext } from "../context.ts";
import { envelopeSchema } from "../message/envelope.ts";
import { assertNoCondition } from "../message/properties.ts";
import { EXPIRES_SECONDS_MAX, publishQuery } from "../publish/publish-target.ts";
import { contentOfFields } from "../publish/records.ts";
import { type Delay, delayOf, delayQuery, toDelayCommand } from "../request/delay.ts";
import { assertWritable } from "../request/topic-path.ts";

const job = z.strictObject({ consumer: consumerParams.name, receipt: z.string() }).meta({ id: "Receipt" });

const condition = z.union(
  [
    z
      .strictObject({
        topic: z.string(),
        version: z
          .string()
          .nullable()
          .describe(
            "The expected version of the retained message (compare-and-swap). Null requires that there is none.",
          ),
      })
      .meta({ id: "VersionCondition" }),
    z.strictObject({ topic: z.string(), absent: z.boolean() }).meta({ id: "AbsenceCondition" }),
    job,
  ],
  'must be {"topic", "version": text}, {"topic", "absent": true} or {"consumer", "receipt"}',
);

const numberOrText = z.union([z.string(), z.number()], "must be a number or a text").optional();

const message = z
  .strictObject({
    ...envelopeSchema.omit({ id: true, offset: true, timestamp: true }).shape,
    payload: z.string("must be a text: turn JSON into one, as JSON.stringify does").optional(),
    retain: z
      .boolean()
      .optional()
      .describe("Whether to retain the message. With an empty payload, this clears the retained message."),
    event: publishQuery.event,
    end: z
      .boolean()
      .optional()
      .describe("Marks the message as final, which closes streams that have `until=end`."),
    qos: z.literal([0, 1, 2]).optional(),
    expires: z
      .int()
      .min(1)
      .max(EXPIRES_SECONDS_MAX)
      .optional()
      .describe("The message's time to live (TTL), in seconds."),
    expiresAt: z
      .int()
      .optional()
      .describe(
        "Accepted so that a received record can be republished. It sets no expiry; use `expires` for that.",
      ),
    publisher: z
      .unknown()
      .optional()
      .describe(
        "Accepted so that a received record can be republished. The broker records the real publisher.",
      ),
    ...delayQuery,
    delay: numberOrText.describe(delayQuery.delay.description ?? ""),
    at: numberOrText.describe(delayQuery.at.description ?? ""),
  })
  .meta({ id: "TransactionMessage" });

export const transactionSchema = z
  .strictObject({
    if: z.array(condition).nullish().describe("Conditions that must all be true before any change is made."),
    publish: z
      .array(message)
      .nullish()
      .describe("The messages to publish, in this order and with no other message between them."),
    done: z
      .array(job)
      .nullish()
      .describe("The jobs to acknowledge as completed. Their leases must still be valid."),
  })
  .meta({ id: "Transaction" });

/**
 * A transaction's reference to a message that the client pulled from a consumer: the consumer's name, and the
 * receipt that came with the message. The consumer has not been looked up yet.
 */
export interface NamedJob {
  readonly name: string;
  readonly receipt: Receipt;
}

export interface Parts {
  readonly conditions: readonly (VersionCondition | NamedJob)[];
  readonly writes: readonly Write[];
  readonly done: readonly NamedJob[];
}

type Idempotency = PublishCommand["idempotency"];

/**
 * The warning or error text for a message in a transaction that has `expiresAt` instead of `expires`.
 * `expiresAt` is only an output field, on messages that clients read. If it worked as an input too, a client
 * that republishes a message would copy the old expiry by accident.
 */
const NO_EXPIRY = '"expiresAt" sets no expiry: give "expires" in seconds, or leave it out';

export function tooManyParts(): JangadaError {
  const most = `${limits.transactionPartsMax} conditions, messages and jobs each`;
  return new JangadaError("batch_too_large", `a transaction has at most ${most}; send several`);
}

/**
 * Converts the body of POST /transactions into the conditions to check, the messages to publish, and the
 * pulled messages to acknowledge. Throws a `JangadaError` that names the invalid item.
 */
export async function partsOf(
  context: HttpContext,
  request: IncomingMessage,
  body: z.output<typeof transactionSchema>,
  idempotency: Idempotency,
  warn: Warn,
): Promise<Parts> {
  const conditions = await each("if", body.if, (it) => ("topic" in it ? versionConditionOf(it) : jobOf(it)));
  // Convert each message of the transaction into a write, with the message's index appended to the request's
  // idempotency key. The default id of a delayed message is derived from that key. Without the index, two
  // delayed messages in one transaction would get the same id.
  const writes = await each("publish", body.publish, (it, nth) =>
    writeOf(
      context,
      request,
      it,
      idempotency && { ...idempotency, key: `${idempotency.key}\n${nth}` },
      (warning) => warn(`publish[${nth}]: ${withFieldNames(warning)}`),
    ),
  );
  for (const [nth, { topic, expires, expiresAt }] of (body.publish ?? []).entries()) {
    if (expiresAt === undefined || expires !== undefined) continue;
    const isLock = conditions.some((it) => "topic" in it && it.topic === topic && asksForAbsence(it));
    if (isLock) throw invalid(`publish[${nth}]: ${NO_EXPIRY}`);
    warn(`publish[${nth}]: ${NO_EXPIRY}`);
  }
  return { conditions, writes, done: await each("done", body.done, jobOf) };
}

async function each<Item extends object, Part>(
  list: string,
  items: readonly Item[] | null | undefined,
  read: (item: Item, nth: number) => Part,
): Promise<Part[]> {
  if (items && items.length > limits.transactionPartsMax) throw tooManyParts();
  const parts: Part[] = [];
  for (const [nth, item] of (items ?? []).entries()) {
    // Yield to the event loop if this request has run for too long. Each cron schedule can take a millisecond
    // to evaluate, and a transaction may have many.
    if ("cron" in item && systemScheduler.isDue()) await systemScheduler.nextTurn("requests");
    try {
      parts.push(read(item, nth));
    } catch (error) {
      throw error instanceof JangadaError
        ? new JangadaError(error.code, `${list}[${nth}]: ${error.message}`)
        : error;
    }
  }
  return parts;
}

function jobOf({ consumer, receipt }: z.output<typeof job>): NamedJob {
  return { name: consumer, receipt: parseReceipt(receipt) };
}

function versionConditionOf(given: Extract<z.output<typeof condition>, { topic: string }>): VersionCondition {
  const { topic } = given;
  if (!isStoredName(topic)) throw new JangadaError("invalid_topic");
  if ("absent" in given) return { topic, versions: null, isNegated: given.absent };
  if (given.version === null) return { topic, versions: null, isNegated: true };
  return { topic, versions: [parseMessageVersion(given.version, "this")], isNegated: false };
}

function writeOf(
  { autoCreate, broker, payloadBytesMax }: HttpContext,
  request: IncomingMessage,
  given: z.output<typeof message>,
  idempotency: Idempotency,
  warn: Warn,
): Write {
  const { topic, qos = 1, retain = false, expires } = given;
  if (!isReplyTopic(topic)) assertWritable(topic);
  assertNoCondition(given.userProperties ?? []);
  const content = contentOfFields(given);
  if (content.payload.length > payloadBytesMax)
    throw new JangadaError(
      "payload_too_large",
      `a payload is at most ${payloadBytesMax} bytes (--max-payload-bytes)`,
    );
  const messages = withTrace(request, [createMessage({ ...content, qos, retain })]);
  const publish: PublishCommand = {
    kind: "publish",
    topic,
    messages,
    autoCreate,
    idempotency,
    sessionNumber: 0,
    receipt: null,
  };
  const delay = delayIn(given, warn);
  if (delay === null) return immediateWrite(publish, expires ?? null);
  if (isReplyTopic(topic)) throw invalid("a reply is sent at once: leave its delay or schedule out");
  return { ...toDelayCommand(publish, expires ?? 0, delay, broker.dateMs()), idempotency: null };
}

function withFieldNames(text: string): string {
  return text.replaceAll(/\?(\w+)=/g, '"$1"');
}

/**
 * Parses the delay or schedule of a message in a transaction, or returns `null` if it has none. The fields
 * have the same names and rules as the query parameters of a publish.
 */
function delayIn(given: Readonly<Record<string, unknown>>, warn: Warn): Delay | null {
  try {
    const delay = delayOf({ one: (name) => given[name]?.toString() }, warn);
    if (delay !== null || given["key"] === undefined) return delay;
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    throw new JangadaError(error.code, withFieldNames(error.message));
  }
  throw invalid(
    '"key" names a delayed message; to repeat a transaction safely, send the header Idempotency-Key',
  );
}
