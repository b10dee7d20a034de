/** The JSON representation of a failing job or a dead letter in HTTP responses. */
import * as z from "zod";
import type { Broker } from "../../../replica/broker.js";
import type { FailedJob } from "../../../services/consumers/failed-jobs.js";
import { eventId, timestamp } from "../message/envelope.js";

const PREVIEW_BYTES = 2_000;

export const jobSchema = z
  .object({
    id: eventId.describe("The message's event id, as workers and webhooks get it."),
    letterId: eventId
      .nullable()
      .describe("The event id of its dead letter, if it is one or was redriven from one."),
    topic: z.string(),
    state: z
      .enum(["waiting", "open", "held", "dead"])
      .describe("`open`: it is being tried. `held`: the other side has taken nothing since it last failed."),
    attempts: z.int().min(0),
    reason: z.string().describe("Why it last failed."),
    nextAttemptAt: timestamp.nullable().describe("The end of its back-off."),
    diedAt: timestamp.nullable(),
    bytes: z.int().min(0).describe("The size of the payload."),
    preview: z
      .string()
      .nullable()
      .describe(`The first ${PREVIEW_BYTES} bytes of the payload, if they are text.`),
  })
  .meta({ id: "FailedJob" });

export type JobJson = z.output<typeof jobSchema>;

function previewOf(payload: Uint8Array): string | null {
  try {
    // Decode a truncated payload in streaming mode, which omits an incomplete last character instead of
    // throwing.
    const stream = payload.length > PREVIEW_BYTES;
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(
      payload.subarray(0, PREVIEW_BYTES),
      { stream },
    );
  } catch {
    return null;
  }
}

function stateOf({ job }: FailedJob): JobJson["state"] {
  if (job === null || job.state === "dying") return "dead";
  if (job.state === "leased") return "open";
  return job.state === "held" ? "held" : "waiting";
}

export function jobJson(broker: Pick<Broker, "eventId" | "state">, found: FailedJob): JobJson {
  const { id, message, job, letter, attempts, reason } = found;
  return {
    id,
    letterId: letter && broker.eventId(letter.position),
    topic: message.topic.name,
    state: stateOf(found),
    attempts,
    reason,
    nextAttemptAt: job?.state === "resting" ? broker.state.calendar.dateOf(job.dueMs) : null,
    diedAt: found.job === null ? broker.state.calendar.dateOf(found.letter.timestampMs) : null,
    bytes: message.payload.length,
    preview: previewOf(message.payload),
  };
}
