/** Measures one row's operation on several servers, which take turns so that noise on the machine affects all of them. */
import { cpuTimer } from "../../lib/machine.ts";
import type { Context } from "./context.ts";
import type { Task } from "./feature.ts";

export interface Side {
  readonly context: Context;
  readonly task: Task;
  /** The processes whose CPU time counts. */
  readonly pids: () => readonly number[];
}

/** The CPU milliseconds of one operation. */
export interface Cost {
  readonly server: number;
  readonly command: number;
}

interface Total {
  operations: number;
  server: number;
  command: number;
}

const TURNS = 4;
/** A turn ends after this many calls, so that a fast operation does not change the server's size by much. */
const CALLS_MAX = 1_000;
/** No further turn begins once the row has taken this multiple of its measuring time, including the warm-up. */
const TIME_LIMIT = 1.6;
/** After a turn, the server's time counts until it has been idle for one period. */
const SETTLE = [2, 30] as const;

const newTotal = (): Total => ({ operations: 0, server: 0, command: 0 });

async function takeTurn({ context, task, pids }: Side, ms: number, total: Total): Promise<void> {
  const end = performance.now() + ms;
  let calls = 0;
  const goesOn = (): boolean => calls < CALLS_MAX && performance.now() < end;
  do {
    if (task.before !== undefined) {
      await task.before();
      await context.host.settle(...SETTLE);
    }
    const [used, commandMs] = [cpuTimer(pids), context.commandMs];
    do {
      if (!(await task.run())) throw new Error("the result is wrong");
      calls += 1;
    } while (task.before === undefined && goesOn());
    await context.host.settle(...SETTLE);
    total.server += used();
    total.command += context.commandMs - commandMs;
  } while (goesOn());
  total.operations += calls * (task.count ?? 1);
}

/**
 * Warms each side up for half of `ms`, measures it for about `ms`, and returns the mean costs. If an operation is so
 * slow that the warm-up uses all the time, the warm-up is the measurement.
 */
export async function sample(sides: readonly Side[], ms: number): Promise<Cost[]> {
  const measured = sides.map((side) => ({ side, total: newTotal() }));
  const round = async (turnMs: number): Promise<void> => {
    for (const { side, total } of measured) await takeTurn(side, turnMs, total);
  };
  const end = performance.now() + TIME_LIMIT * sides.length * ms;
  await round(ms / 2);
  for (let turn = 0; turn < TURNS && performance.now() < end; turn += 1) {
    if (turn === 0) for (const one of measured) one.total = newTotal();
    await round(ms / TURNS);
  }
  for (const { task } of sides)
    if ((await task.after?.()) === false) throw new Error("the stored result is wrong");
  return measured.map(({ total }) => ({
    server: total.server / total.operations,
    command: total.command / total.operations,
  }));
}
