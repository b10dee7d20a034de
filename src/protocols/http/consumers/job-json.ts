/**
 * The JSON with which HTTP responses describe a message that a consumer or a shared subscription has failed to
 * process. The message is either still being retried, or has become a dead letter.
 */
import * as z from "zod";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { FailedJob } from "../../../services/queues/failed-jobs.ts";
import { publisherFields } from "../../publisher-json.ts";
import { eventId, publisherSchema, timestamp } from "../message/envelope.ts";

const PREVIEW_BYTES = 2_000;

export const jobSchema = z
  .object({
    id: eventId.describe("The message's event id, as delivered to workers and webhooks."),
    letterId: eventId
      .nullable()
      .describe("The event id of the dead letter, if the job is one or was redriven from one."),
    topic: z.string(),
    state: z
      .enum(["waiting", "open", "held", "dead"])
      .describe(
        "The job's state. `open`: an attempt is in progress. `held`: the destination, or the workers of a shared subscription, have accepted no message since this job last failed, so they may be down.",
      ),
    attempts: z.int().min(0).describe("The number of attempts that count towards `maxAttempts`."),
    tries: z
      .int()
      .min(0)
      .optional()
      .describe(
        "For a webhook's failing job, all attempts, including those during an outage. Repeats while the endpoint is unreachable or returns 429 count as one.",
      ),
    giveUpAt: timestamp
      .optional()
      .describe(
        "While a webhook's endpoint rejects every message, the earliest time at which that makes this job a dead letter.",
      ),
    reason: z.string().describe("The reason for the job's most recent failure."),
    nextAttemptAt: timestamp.nullable().describe("When the job's retry backoff ends."),
    diedAt: timestamp.nullable(),
    bytes: z.int().min(0).describe("The size of the payload in bytes."),
    preview: z
      .string()
      .nullable()
      .describe(`The first ${PREVIEW_BYTES} bytes of the payload, if they are text.`),
    publisher: publisherSchema,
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

function stateOf(found: FailedJob): JobJson["state"] {
  if (found.job === null) return found.isRedriven ? "waiting" : "dead";
  const { job } = found;
  if (job.state === "dying") return "dead";
  if (job.state === "leased") return "open";
  return job.state === "held" ? "held" : "waiting";
}

export function jobJson(
  broker: Pick<NodeBroker, "eventId" | "state">,
  found: FailedJob,
  withPublisher = false,
): JobJson {
  const { id, message, job, letter, attempts, reason, pushes } = found;
  return {
    id,
    letterId: letter && broker.eventId(letter.position),
    topic: message.topic.name,
    state: stateOf(found),
    attempts,
    ...(pushes && { tries: pushes.tries }),
    ...(pushes?.giveUpAtMs && { giveUpAt: broker.state.calendar.dateOf(pushes.giveUpAtMs) }),
    reason,
    nextAttemptAt: job?.state === "resting" ? broker.state.calendar.dateOf(job.dueMs) : null,
    diedAt:
      found.job === null && !found.isRedriven ? broker.state.calendar.dateOf(found.letter.timestampMs) : null,
    bytes: message.payload.length,
    preview: previewOf(message.payload),
    ...(withPublisher && { publisher: publisherFields(message.publisher) }),
  };
}
