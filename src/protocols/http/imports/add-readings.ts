/**
 * Imports one request's readings. The node finds the values that the topic lacks, and appends them with a
 * compare-and-swap on the last imported position, so that concurrent imports cannot store a value twice.
 */

import type { IncomingMessage } from "node:http";
import { systemScheduler } from "../../../../common/scheduler.ts";
import type { Identity } from "../../../base/access/model.ts";
import { type ErrorCode, JangadaError } from "../../../base/errors.ts";
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import type { ImportCommand } from "../../../state-machine/command.ts";
import type { CommandResult } from "../../../state-machine/effects.ts";
import type { OutgoingMessage, StoredMessage } from "../../../state-machine/message.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { timeProperties } from "../../../state-machine/message-properties.ts";
import { SET_IMPORT_BUDGET } from "../../../state-machine/retention/import-budget.ts";
import { assertMet } from "../access/requirement.ts";
import { type HttpContext, requestPermissionsOf, submitted } from "../context.ts";
import type { TimeIndex } from "../history/time-index.ts";
import { asBuffer } from "../message/envelope.ts";
import { ImportBatch, type ImportCounts, LIVE_GAP_MS, type TimedPayload } from "./batch.ts";

type ImportContext = HttpContext & { readonly timeIndex: TimeIndex };

interface ImportRequest {
  readonly request: IncomingMessage;
  readonly topic: string;
  /** The readings, sorted by time. */
  readonly readings: readonly TimedPayload[];
  /** Whether to store values even in periods that live readings cover. */
  readonly keepsOverlap: boolean;
}

interface Imported extends ImportCounts {
  /** The number of readings stored. `bytes` is the size of their payloads. */
  readonly readings: number;
  readonly bytes: number;
}

/** How often a request is tried while other nodes keep importing into the same topic. */
const ATTEMPTS_MAX = 10;
const BUDGET_FULL = `the budget for imported readings is full: raise it with ${SET_IMPORT_BUDGET}, and repeat the import`;
const DISK_LOW =
  "the disk is nearly full, and the rest is kept for live messages: free some space or enlarge the disk, and repeat the import";

/** Throws unless `identity` may write the topic, and read it, since the response reveals stored values. */
export function assertMayImport({ gate }: HttpContext, identity: Identity, topic: string): void {
  assertMet(gate, identity, "write", topic);
  assertMet(gate, identity, "read", topic);
}

export async function addReadings(context: ImportContext, asked: ImportRequest): Promise<Imported> {
  // Catch up with the leader, or readings that were just removed could be skipped as duplicates.
  await context.cluster.readBarrier();
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    try {
      return await compareAndAppend(context, asked);
    } catch (error) {
      if (!hasCode(error, "precondition_failed")) throw error;
    }
  }
  throw new JangadaError("overloaded", "other imports are writing to this topic: retry");
}

async function compareAndAppend(
  context: ImportContext,
  { request, topic, readings, keepsOverlap }: ImportRequest,
): Promise<Imported> {
  const { broker, timeIndex } = context;
  const batch = new ImportBatch();
  await systemScheduler.each(readings, (reading) => batch.add(reading));
  const span = { fromMs: readings[0]?.time ?? 0, toMs: readings.at(-1)?.time ?? 0 };
  const live = broker.topics.get(topic);
  if (live !== undefined && !keepsOverlap) {
    const around = { fromMs: span.fromMs - LIVE_GAP_MS, toMs: span.toMs + LIVE_GAP_MS };
    await timeIndex.each(live, around, (message, time) =>
      batch.compareWithLive({ time, value: parsePayload(message) }),
    );
  }
  const companion = broker.topics.get(importedTopicOf(topic));
  if (companion !== undefined)
    await timeIndex.each(companion, span, (message, time) =>
      batch.compareWithImported({ time, value: parsePayload(message) }),
    );
  const counts = batch.finish();
  const messages: OutgoingMessage[] = [];
  await systemScheduler.each(batch.newReadings(), (reading) => {
    messages.push(messageOf(reading, context.payloadBytesMax));
  });
  if (messages.length > 0) {
    const after = companion?.newestPosition ?? 0;
    const result = await append(context, request, { topic, after, messages });
    if (companion !== undefined && result.kind === "published")
      timeIndex.appended(companion.id, { ...span, after, through: result.lastPosition });
  }
  const bytes = messages.reduce((sum, { payload }) => sum + payload.length, 0);
  return { readings: messages.length, bytes, ...counts };
}

async function append(
  context: HttpContext,
  request: IncomingMessage,
  write: Pick<ImportCommand, "topic" | "after" | "messages">,
): Promise<CommandResult> {
  const { guard, monitoring, autoCreate } = context;
  const facts = await monitoring.memberFacts();
  if (facts?.disk?.state === "low") throw new JangadaError("disk_full", DISK_LOW);
  const permissions = await requestPermissionsOf(context, request);
  if (!permissions().isAdmin) await context.ofMember().retention.assertImportQuota(write.topic);
  return guard.admit(request, (identity) => {
    assertMayImport(context, identity, write.topic);
    return submitted(context, { kind: "import", autoCreate, ...write }, identity).catch((error: unknown) => {
      throw hasCode(error, "retention_full") ? new JangadaError("retention_full", BUDGET_FULL) : error;
    });
  });
}

function hasCode(error: unknown, code: ErrorCode): boolean {
  return error instanceof JangadaError && error.code === code;
}

/** Returns a payload's JSON value, its text if it is not JSON, or `null` if it is empty. */
function parsePayload({ payload }: StoredMessage): unknown {
  const text = asBuffer(payload).toString();
  try {
    return JSON.parse(text);
  } catch {
    return text === "" ? null : text;
  }
}

function messageOf({ time, value }: TimedPayload, payloadBytesMax: number): OutgoingMessage {
  const payload = Buffer.from(JSON.stringify(value));
  if (payload.length > payloadBytesMax)
    throw new JangadaError(
      "payload_too_large",
      `the reading of ${new Date(time).toISOString()} has more than ${payloadBytesMax} bytes: leave out some fields`,
    );
  return createMessage({ payload, properties: timeProperties(time) });
}
