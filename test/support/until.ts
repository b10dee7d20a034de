/** Waiting for a condition without keeping a processor busy. */
import { setImmediate as turnOfLoop, setTimeout as wait } from "node:timers/promises";

/** Most conditions hold within a few turns of the event loop, which are shorter than any timer. */
const EAGER_TURNS = 20;
/** The deadline of every wait. It only ends a test that hangs: a busy machine is slow, and not wrong. */
export const PATIENCE_MS = 60_000;

export async function until(condition: () => boolean): Promise<void> {
  const deadline = Date.now() + PATIENCE_MS;
  for (let turn = 0; !condition(); turn += 1) {
    if (Date.now() > deadline) throw new Error(`never came true: ${condition.toString()}`);
    await (turn < EAGER_TURNS ? turnOfLoop() : wait(2));
  }
}
