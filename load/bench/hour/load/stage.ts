/** Defines the context (`Stage`) that the one-hour benchmark gives to each kind of load, and makes clients disconnect and reconnect. */
import type { Address } from "../../../lib/server.ts";
import { delay, inParallel } from "../../../lib/support.ts";
import type { Kind, Plan } from "../run.ts";
import type { Flow } from "./flow.ts";

export interface Stage {
  readonly kind: Kind;
  readonly plan: Plan;
  readonly flow: Flow;
  readonly mqtt: Address;
  readonly http: Address;
  /** Resolves when the flow has its `startMs`. */
  readonly started: Promise<void>;
}

export type Send = (message: number, topic: number) => void;

/** Starts one kind of load. Resolves with its publish function once its readers are subscribed. */
export type Begin = (stage: Stage) => Promise<Send>;

const JOINING_AT_ONCE = 200;

export function joinAll(count: number, join: (client: number) => Promise<void>): Promise<void> {
  return inParallel(count, JOINING_AT_ONCE, join);
}

/** Runs a task in the background. If it throws, the flow fails. */
export function detach({ flow }: Stage, task: Promise<unknown>): void {
  task.catch((error: Error) => flow.fail(error.message));
}

/** Connects a client whose reconnect was scheduled for `backMs`, and resolves with a function that disconnects it. */
type Arrive = (backMs: number) => Promise<() => void>;

/** Keeps a client connected for half of each cycle, staggered with the others. It always ends connected. */
export async function comeAndGo(stage: Stage, client: number, arrive: Arrive): Promise<void> {
  const { flow, plan } = stage;
  const cycleMs = plan.cycleSeconds * 1000;
  const until = (ms: number): Promise<void> => delay(Math.max(0, ms - performance.now()));
  let leave = await arrive(0);
  const goOn = async (): Promise<void> => {
    await stage.started;
    const endMs = flow.dueMs(flow.messages);
    const firstMs = flow.startMs + (cycleMs * client) / flow.topics;
    for (let leaveMs = firstMs; leaveMs + cycleMs / 4 < endMs; leaveMs += cycleMs) {
      await until(leaveMs);
      leave();
      const backMs = leaveMs + cycleMs / 2;
      await until(backMs);
      leave = await arrive(Math.min(backMs, performance.now()));
    }
  };
  detach(stage, goOn());
}
