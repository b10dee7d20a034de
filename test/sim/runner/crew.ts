/**
 * Runs many seeds in several child processes. A process that dies or hangs on a seed counts as a violation of that
 * seed, and is replaced. If a signal killed it (a V8 abort or the OOM killer), the seed is rerun once, and the second
 * result counts.
 */

import { type ChildProcess, fork, type StdioOptions } from "node:child_process";
import { join } from "node:path";
import { sourceFile } from "../../../load/lib/paths.ts";
import type { RunResult } from "../simulation.ts";
import { NO_COUNTS } from "../world/world.ts";
import type { Assignment, Outcome } from "./worker.ts";

/** The timeout for one seed. A run with file stores and a long job backlog takes minutes on a slow core. */
const HANG_MS = 600_000;
/** Without a cache, each process would strip the types of a thousand modules again. */
const COMPILE_CACHE = sourceFile("node_modules/.cache/compiled");

export interface CrewOptions {
  readonly assignments: Iterator<Assignment>;
  readonly processes: number;
  readonly onOutcome: (assignment: Assignment, outcome: Outcome) => void;
  /** Called when a seed is rerun, with the reason. */
  readonly onRepeat: (assignment: Assignment, why: string) => void;
  /** The directory of the simulator. The default is the directory of this file. */
  readonly directory?: string;
}

/** A seed's outcome, with the signal that killed its process, if one did. */
type Answer = Outcome & { readonly endedBy?: NodeJS.Signals };

function broken({ seed, nodes }: Assignment, violation: string): RunResult {
  return { seed, nodes, violation, digest: "", simulatedMs: 0, counts: NO_COUNTS, faults: {}, strokes: [] };
}

interface WorkerOptions {
  readonly directory?: string | undefined;
  /** A seed that takes longer than this counts as hung. */
  readonly hangMs?: number;
  readonly execArgv?: string[];
}

/** A process that runs seeds, one at a time. */
export class Worker {
  readonly #process: ChildProcess;
  readonly #hangMs: number;

  constructor({ directory = import.meta.dirname, hangMs = HANG_MS, execArgv = [] }: WorkerOptions = {}) {
    this.#hangMs = hangMs;
    const stdio: StdioOptions = ["ignore", "ignore", "inherit", "ipc"];
    const env = { NODE_COMPILE_CACHE: COMPILE_CACHE, ...process.env };
    this.#process = fork(join(directory, "worker.ts"), { stdio, execArgv, env });
  }

  /** Whether the process can take another seed. */
  get isOfUse(): boolean {
    return this.#process.connected && !this.#process.killed;
  }

  run(assignment: Assignment): Promise<Answer> {
    const worker = this.#process;
    return new Promise((resolve) => {
      const over = (answer: Answer): void => {
        clearTimeout(hang);
        worker.removeAllListeners();
        resolve(answer);
      };
      const lost = (how: string, endedBy?: NodeJS.Signals): void =>
        over({ result: broken(assignment, how), cpuMs: 0, ...(endedBy === undefined ? {} : { endedBy }) });
      const hang = setTimeout(() => {
        worker.kill("SIGKILL");
        lost(`hangs: no answer within ${this.#hangMs / 1_000} s`);
      }, this.#hangMs);
      worker.once("message", (outcome: Outcome) => over(outcome));
      worker.once("exit", (code, signal) =>
        lost(`its process ended with ${code ?? signal}`, signal ?? undefined),
      );
      worker.send(assignment);
    });
  }

  end(): void {
    if (this.#process.connected) this.#process.disconnect();
  }
}

/** Runs all assignments, and resolves when each has an outcome. */
export async function runCrew(options: CrewOptions): Promise<void> {
  const { assignments, processes, onOutcome, onRepeat, directory } = options;
  const work = async (): Promise<void> => {
    let worker = new Worker({ directory });
    const run = (assignment: Assignment): Promise<Answer> => {
      if (!worker.isOfUse) worker = new Worker({ directory });
      return worker.run(assignment);
    };
    for (let next = assignments.next(); !next.done; next = assignments.next()) {
      let answer = await run(next.value);
      if (answer.endedBy !== undefined) {
        onRepeat(next.value, `its process ended with ${answer.endedBy}`);
        answer = await run(next.value);
      }
      onOutcome(next.value, answer);
    }
    worker.end();
  };
  await Promise.all(Array.from({ length: processes }, work));
}
