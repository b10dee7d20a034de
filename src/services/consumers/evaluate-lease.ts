/** Decides, just before a job is delivered, whether its consumer should still get the message. */
import { matchesAny, NO_FILTERS } from "../../state-machine/consumers/consumer-permissions.ts";
import type { Consumer } from "../../state-machine/consumers/consumer-view.ts";
import type { Original } from "../../state-machine/dead-letters/letter-format.ts";
import type { Lease } from "../../state-machine/effects.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { hasExpired, originalAt } from "../queues/reading.ts";
import { keptReasonOf, obstacleTo } from "./obstacles.ts";
import type { ConsumerParts } from "./parts.ts";

/** How a lease ends without a delivery. `reason` is stored in the dead letter if the outcome is "dead". */
export interface Undelivered {
  readonly outcome: "release" | "skip" | "lost" | "dead";
  readonly reason: string;
}

const RELEASE: Undelivered = { outcome: "release", reason: "" };
const WORKER_DENIED = "a deny rule keeps its topic from the worker";

/**
 * Checks, just before delivery, whether a consumer should still get a message. Returns the message if so,
 * `null` if `lease`, the right to deliver the message, has ended, and otherwise one of these outcomes:
 *
 * - "release" if the consumer is paused, or if the message must wait for a permission. That includes the topics
 *   that are `denied` to the worker.
 * - "lost" if the message is no longer stored.
 * - "skip" if the message has expired, or the consumer no longer reads its topic.
 * - "dead" instead of "skip" for a redriven dead letter, because a redrive must not discard it.
 */
export function evaluateLease(
  parts: ConsumerParts,
  consumer: Consumer,
  lease: Lease,
  message: StoredMessage | undefined,
  denied = NO_FILTERS,
): Original | Undelivered | null {
  const job = consumer.job(lease.number);
  if (job?.state !== "leased" || job.lease !== lease.lease) return null;
  if (consumer.isUnauthorized || consumer.isPaused) return RELEASE;
  if (message === undefined) return { outcome: "lost", reason: "" };
  const original = originalAt(parts, lease, message);
  const obstacle = obstacleTo(consumer, original.message, lease.isRedriven, parts.clock.nowMs());
  const { name } = original.message.topic;
  if (obstacle === null) {
    if (denied.length === 0 || !matchesAny(denied, name)) return original;
    // The state machine cannot keep a job from this worker if it does not know the topic, as when a dead letter
    // has outlived it.
    if (parts.machine().topics.byId(job.lane)?.name === name) return RELEASE;
  }
  if (lease.isRedriven) return { outcome: "dead", reason: keptReasonOf(message, obstacle ?? WORKER_DENIED) };
  return consumer.awaitsPermission(name) && !hasExpired(parts, message)
    ? RELEASE
    : { outcome: "skip", reason: "" };
}
