import { putOf } from "../consumers/sim-operator.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import { ABANDONED_QUEUE } from "./log-model.ts";

const RETRY_TICKS = 10;
const SETTINGS = {
  filters: ["keep/camera"],
  user: "",
  order: "none",
  maxOpen: 10,
  ackWaitMs: 1_000,
  maxAttempts: 1,
  backoffMs: [],
  destination: "",
} as const;

export function createAbandonedQueue({ world, profile, history }: Setting, door: () => Life | null): void {
  const attempt = (): void => {
    if (world.nowMs >= profile.hostileMs || history.losses.log.queueCursors.length > 0) return;
    door()?.submit(putOf({ name: ABANDONED_QUEUE, revision: 0, settings: SETTINGS }, {}), () => undefined);
    world.after(RETRY_TICKS * profile.tickMs, attempt);
  };
  attempt();
}
