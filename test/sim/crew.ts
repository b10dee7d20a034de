/**
 * Many seeds over several processes. A process that dies over a seed, or does not come back from it, is a broken rule of that seed;
 * another one takes its place. One that a signal ended (an engine that aborts, a system that wants its memory) proves nothing yet: the seed is
 * run once more, and what comes of that counts.
 */
import { type ChildProcess, fork, type StdioOptions } from "node:child_process";
import { join } from "node:path";
import type { RunResult } from "./simulation.js";
import type { Assignment, Outcome } from "./worker.js";
import { NO_COUNTS } from "./world.js";

/** A life with stores on files and a long backlog of jobs takes minutes of a slow core. */
const HANG_MS = 600_000;

export interface CrewOptions {
  readonly assignments: Iterator<Assignment>;
  readonly processes: number;
  readonly onOutcome: (assignment: Assignment, outcome: Outcome) => void;
  /** Hears of a seed that is run once more, and why. */
  readonly onRepeat: (assignment: Assignment, why: string) => void;
  /** Of the built simulator, unless it is this one. */
  readonly directory?: string;
}

/** How the process came by its end, where it did not answer. */
type Answer = Outcome & { readonly endedBy?: NodeJS.Signals };

function broken({ seed, nodes }: Assignment, violation: string): RunResult {
  return { seed, nodes, violation, digest: "", simulatedMs: 0, counts: NO_COUNTS, faults: {}, strokes: [] };
}

/** A process that runs seeds, one at a time. */
export class Worker {
  readonly #process: ChildProcess;
  readonly #hangMs: number;

  /** `directory`: of the built simulator; another than this one for a program that was changed. `hangMs`: what takes longer hangs. */
  constructor(directory = import.meta.dirname, hangMs = HANG_MS) {
    this.#hangMs = hangMs;
    const stdio: StdioOptions = ["ignore", "ignore", "inherit", "ipc"];
    this.#process = fork(join(directory, "worker.js"), { stdio, execArgv: [] });
  }

  /** Whether it can take another seed. */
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

/** Resolves when there is nothing left to assign and all is answered. */
export async function runCrew(options: CrewOptions): Promise<void> {
  const { assignments, processes, onOutcome, onRepeat, directory } = options;
  const work = async (): Promise<void> => {
    let worker = new Worker(directory);
    const run = (assignment: Assignment): Promise<Answer> => {
      if (!worker.isOfUse) worker = new Worker(directory);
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
