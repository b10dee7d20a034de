/** How consumers are doing. */
import type { Consumer } from "../state-machine/consumers/consumer-view.js";

export const CONSUMER_STATES = ["active", "paused", "down", "unauthorized"] as const;

export function stateOf({
  isPaused,
  isUnauthorized,
  downSinceMs,
}: Consumer): (typeof CONSUMER_STATES)[number] {
  if (isPaused) return "paused";
  if (isUnauthorized) return "unauthorized";
  return downSinceMs === 0 ? "active" : "down";
}
