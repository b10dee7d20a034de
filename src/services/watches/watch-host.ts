/** What watches and their groups need from the service that runs them. */
import type { Clock } from "../../base/runtime/clock.js";
import type { NodeBroker } from "../../replica/broker.js";

export interface Task {
  run(): void;
}

export interface WatchHost {
  readonly broker: Pick<NodeBroker, "head" | "memory" | "messages" | "nowMs">;
  readonly clock: Clock;
  /** Runs a task soon, after those that are already waiting. */
  wake(task: Task): void;
}
