/** Runs Paho workers as systemd would: one that exits is started again after a pause. */
import type { Child } from "../../lib/children.ts";
import { delay } from "../../lib/support.ts";
import { spawnWorker, type WorkerPlan } from "../ordered-shares/workers.ts";

const RESTART_MS = 2_000;

export class Supervisor {
  /** When a worker has exited by itself, as values of `performance.now()`. */
  readonly crashesAtMs: number[] = [];
  readonly #children = new Set<Child>();
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(plans: readonly WorkerPlan[]) {
    this.#loops = plans.map((plan) => this.#keepRunning(plan));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const child of this.#children) child.signal("SIGKILL");
    await Promise.all(this.#loops);
  }

  async #keepRunning(plan: WorkerPlan): Promise<void> {
    while (!this.#isStopped) {
      const child = await spawnWorker(plan);
      this.#children.add(child);
      if (this.#isStopped) child.signal("SIGKILL");
      await child.exited;
      if (this.#isStopped) return;
      this.crashesAtMs.push(performance.now());
      await delay(RESTART_MS);
    }
  }
}
