/** What watches and their groups need from the service that runs them. */
import type { Clock } from "../../base/runtime/clock.ts";
import type { NodeBroker } from "../../replica/broker.ts";

export interface Task {
  run(): void;
}

/** A watch or a group that keeps changes in memory. */
export interface Holder {
  /** Drops the changes, and sends all values again instead. */
  restart(): void;
}

/** The memory of a kept change, beyond the characters of its topic. */
export const CHANGE_BYTES = 80;

export interface WatchHost {
  readonly broker: Pick<NodeBroker, "head" | "memory" | "messages" | "nowMs">;
  readonly clock: Clock;
  /** Runs a task soon, after those that are already waiting. */
  wake(task: Task): void;
  /** Counts memory until `release`. Above the limit, the oldest holders restart, which loses nothing. */
  hold(holder: Holder, bytes: number): void;
  release(holder: Holder): void;
}
