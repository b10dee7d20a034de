/** Waits for a condition without spinning the CPU. */
import { setImmediate as turnOfLoop, setTimeout as wait } from "node:timers/promises";

/** Most conditions hold within a few turns of the event loop, which are shorter than any timer. */
const EAGER_TURNS = 20;
/** The timeout of every wait. It is long so that it fails only a test that hangs, not one on a busy machine. */
export const PATIENCE_MS = 60_000;

export async function until(condition: () => boolean): Promise<void> {
  const deadline = Date.now() + PATIENCE_MS;
  for (let turn = 0; !condition(); turn += 1) {
    if (Date.now() > deadline) throw new Error(`never came true: ${condition.toString()}`);
    await (turn < EAGER_TURNS ? turnOfLoop() : wait(2));
  }
}
