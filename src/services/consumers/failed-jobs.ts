/** Presents a consumer to the code that lists, redrives and discards failed jobs. */
import { limits } from "../../base/limits/limits.ts";
import {
  type Consumer,
  deadTopicOf,
  isBridgeDestination,
} from "../../state-machine/consumers/consumer-view.ts";
import { bodyBytes } from "../../state-machine/message.ts";
import type { JobQueue, PushHistory } from "../queues/job-queue.ts";
import { traceUnfinished } from "./consumer-trace.ts";
import { obstacleTo } from "./obstacles.ts";

function pushesOf(consumer: Consumer, number: number): PushHistory | undefined {
  const { settings, failingSinceMs } = consumer;
  const job = consumer.job(number);
  if (job === undefined || settings.destination === "" || isBridgeDestination(settings.destination))
    return undefined;
  return {
    // The lease counter advances once when a push starts, and once when it fails.
    tries: Math.max(job.attempt, Math.ceil(job.lease / 2)),
    giveUpAtMs: failingSinceMs && failingSinceMs + (settings.giveUpMs ?? limits.giveUpMs),
  };
}

export function queueOfConsumer(consumer: Consumer): JobQueue {
  return {
    command: "consumer",
    deadTopic: deadTopicOf(consumer.name),
    counts: consumer.counts,
    lettersAfter: consumer.lettersAfter,
    isDead: (position) => consumer.isDead(position),
    awaitsRedrive: (position) => consumer.awaitsRedrive(position),
    failing: () => consumer.failing(),
    job: (number) => consumer.job(number),
    pushesOf: (number) => pushesOf(consumer, number),
    jobAt: (position) => consumer.jobAt(position),
    openAt: (position) => [...consumer.open].find((job) => job.position === position),
    isWaiting: (message) => traceUnfinished(message, consumer) !== undefined,
    obstacleTo: (message, isFromLetter, nowMs) => obstacleTo(consumer, message, isFromLetter, nowMs),
    steer: (action, target) => ({
      kind: "steer-job",
      consumer: consumer.number,
      action,
      target:
        typeof target === "object"
          ? { ...target.place, lane: target.topic.id, bytes: bodyBytes(target.letter) }
          : target,
    }),
  };
}
