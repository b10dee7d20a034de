/** Runs Paho workers as systemd would: one that exits is started again after a pause. */
import type { Child } from "../../lib/children.ts";
import { delay } from "../../lib/support.ts";
import { spawnWorker, type WorkerPlan } from "./workers.ts";

const RESTART_MS = 2_000;
/** How long a worker stalls before it is killed, so that it leaves messages unacknowledged. */
const STALL_MS = 1_500;

export class Supervisor {
  /** When a worker has exited by itself, as values of `performance.now()`. */
  readonly crashesAtMs: number[] = [];
  /** The newest process of each worker that has to keep running, by the worker's name. */
  readonly #children = new Map<string, Promise<Child>>();
  readonly #loops: Promise<void>[] = [];

  add(plan: WorkerPlan): void {
    this.#loops.push(this.#keepRunning(plan));
  }

  /** Freezes a worker, and then kills it for good. */
  async stallAndKill(name: string): Promise<void> {
    const spawned = this.#children.get(name);
    this.#children.delete(name);
    const child = await spawned;
    child?.signal("SIGSTOP");
    await delay(STALL_MS);
    child?.signal("SIGKILL");
  }

  async stop(): Promise<void> {
    const spawned = [...this.#children.values()];
    this.#children.clear();
    for (const child of await Promise.all(spawned)) child.signal("SIGKILL");
    await Promise.all(this.#loops);
  }

  async #keepRunning(plan: WorkerPlan): Promise<void> {
    do {
      const spawned = spawnWorker(plan);
      this.#children.set(plan.name, spawned);
      await (await spawned).exited;
      if (!this.#children.has(plan.name)) return;
      this.crashesAtMs.push(performance.now());
      await delay(RESTART_MS);
    } while (this.#children.has(plan.name));
  }
}
