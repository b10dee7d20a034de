/** Redrives all dead letters of refused publishes for an HTTP request. */
import type { IncomingMessage } from "node:http";
import { JangadaError } from "../../../base/errors.ts";
import {
  type FailedJobSearch,
  forecastRedrive,
  type RedriveForecast,
  unhandledLetters,
} from "../../../services/queues/failed-jobs.ts";
import { originalOf } from "../../../state-machine/dead-letters/letter-format.ts";
import type { LetterPlace } from "../../../state-machine/dead-letters/steering.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { type HttpContext, submitAsAdmin } from "../context.ts";

/** How many letters wait for their commit at once. It is low enough to leave the write queue to the clients. */
const IN_FLIGHT_MAX = 200;

/** The errors with which a topic refuses a redriven message, although the node has found no obstacle. */
const OF_TOPIC: ReadonlySet<string> = new Set([
  "invalid_payload",
  "topic_not_found",
  "too_many_topics",
  "retained_full",
  "retention_full",
]);

/** Returns why a redriven message was not stored, or `null` if the error is not about the message. */
export function obstacleIn(error: unknown): string | null {
  return error instanceof JangadaError && OF_TOPIC.has(error.code) ? error.message : null;
}

/**
 * Publishes the letters that can be published, oldest first, and returns what it has achieved. The others move to the
 * end of the list in their order, because the state can record only a limited number of runs of handled letters.
 */
export async function redriveRefused(
  context: HttpContext,
  request: IncomingMessage,
  search: FailedJobSearch,
): Promise<RedriveForecast> {
  const forecast = await forecastRedrive(search);
  if (forecast.deliverable === 0) return forecast;
  const { broker } = context;
  const result = { deliverable: 0, undeliverable: 0, obstacle: null as string | null, removed: 0 };
  const keep = (obstacle: string): void => {
    result.undeliverable += 1;
    result.obstacle ??= obstacle;
  };
  const redrive = async (letter: StoredMessage, place: LetterPlace): Promise<void> => {
    const queue = search.queue();
    const obstacle = queue.obstacleTo(
      originalOf(letter, broker.state.calendar).message,
      true,
      broker.nowMs(),
    );
    const { payload, contentType, properties, publisher, topic } = letter;
    const copy = { payload, contentType, properties, ...(publisher && { publisher }) };
    try {
      await submitAsAdmin(
        context,
        request,
        obstacle === null
          ? queue.steer("redrive", { place, letter, topic })
          : { kind: "discard-refused", place, copy },
      );
      if (obstacle === null) result.deliverable += 1;
      else keep(obstacle);
    } catch (error) {
      const found = obstacleIn(error);
      if (found !== null) keep(found);
      // Another request may have handled the letter meanwhile.
      else if (!(error instanceof JangadaError && error.code === "job_not_found")) throw error;
    }
  };
  let after = 0;
  for await (const letters of unhandledLetters(search)) {
    for (let at = 0; at < letters.length; at += IN_FLIGHT_MAX) {
      const redrives = letters.slice(at, at + IN_FLIGHT_MAX).map((letter) => {
        const place = { after, position: letter.position, topicId: letter.topic.id };
        after = letter.position;
        return redrive(letter, place);
      });
      await Promise.all(redrives);
    }
  }
  return result;
}
