/**
 * Whose fault it is when the command of `--exec` cannot be started. It is the job's if the command runs for other jobs.
 * Until that is known the job is kept, and spends no attempt, so that a wrong command makes no dead letters.
 */
import type { Ending } from "./job-command.js";

/** A shell's statuses for a command that it cannot start (POSIX, Shell Command Language, 2.8.2). */
const CAUSES: ReadonlyMap<number, string> = new Map([
  [126, "it is not executable (exit status 126); try chmod +x"],
  [127, "it, or a program that it calls, was not found (exit status 127)"],
]);
/** A command that has run may have been removed since, so it is trusted for only so many jobs in a row. */
const BLAMED_MAX = 3;
/** So many jobs in a row show that the command is wrong. */
const KEPT_MAX = 100;

/** `undefined` for a command that was started. */
export function whyNotStarted(ending: Ending): string | undefined {
  if ("error" in ending) return ending.error.message;
  return "status" in ending ? CAUSES.get(ending.status) : undefined;
}

export class NotStarted<Job> {
  /** The ids of the jobs that were blamed since the command last ran; `undefined` if it has never run. */
  #blamed: Set<string> | undefined;
  readonly #kept: Job[] = [];

  get hasKeptJobs(): boolean {
    return this.#kept.length > 0;
  }

  get isCommandWrong(): boolean {
    return this.#kept.length >= KEPT_MAX;
  }

  /** Returns whether the job with this id is to blame. If not, the caller keeps it here. */
  blames(id: string): boolean {
    if (this.#blamed !== undefined && this.#blamed.size < BLAMED_MAX) this.#blamed.add(id);
    return this.#blamed?.has(id) === true;
  }

  keep(job: Job): void {
    this.#kept.push(job);
  }

  /** The command has run, so the kept jobs, which this returns, were to blame. */
  hasRun(): readonly Job[] {
    this.#blamed = new Set();
    return this.take();
  }

  take(): readonly Job[] {
    return this.#kept.splice(0);
  }
}
