/**
 * Decides whether the job or the command is at fault when the `--exec` command cannot be started. The job is
 * at fault if the command runs for other jobs. Until that is known, the job is set aside without using an
 * attempt, so that a broken command creates no dead letters.
 */
import type { Ending } from "./job-command.js";

/**
 * Explanations for the exit statuses with which a shell reports that it cannot start a command (POSIX, Shell
 * Command Language, 2.8.2).
 */
const CAUSES: ReadonlyMap<number, string> = new Map([
  [126, "it is not executable (exit status 126); try chmod +x"],
  [127, "it, or a program that it calls, was not found (exit status 127)"],
]);
/**
 * The number of consecutive jobs that are blamed for start failures after the command has run. It is limited
 * because the command may have been removed since.
 */
const BLAMED_MAX = 3;
/** The number of consecutive jobs with a start failure after which the command is considered broken. */
const DEFERRED_MAX = 100;

/** Returns why the command could not be started, or `undefined` if it did start. */
export function whyNotStarted(ending: Ending): string | undefined {
  if ("error" in ending) return ending.error.message;
  return "status" in ending ? CAUSES.get(ending.status) : undefined;
}

export class StartFailures<Job> {
  /**
   * The ids of the jobs that were blamed for a start failure since the command last ran, or `undefined` if it
   * has never run.
   */
  #blamed: Set<string> | undefined;
  readonly #deferred: Job[] = [];

  get hasDeferredJobs(): boolean {
    return this.#deferred.length > 0;
  }

  get isCommandWrong(): boolean {
    return this.#deferred.length >= DEFERRED_MAX;
  }

  /**
   * Returns whether a start failure counts against the job with this id. If not, the caller must set the job
   * aside with `keep()`.
   */
  blames(id: string): boolean {
    if (this.#blamed !== undefined && this.#blamed.size < BLAMED_MAX) this.#blamed.add(id);
    return this.#blamed?.has(id) === true;
  }

  keep(job: Job): void {
    this.#deferred.push(job);
  }

  /**
   * Records that the command started successfully. Returns the jobs that were set aside, which are now known
   * to have caused their own failures.
   */
  hasRun(): readonly Job[] {
    this.#blamed = new Set();
    return this.take();
  }

  take(): readonly Job[] {
    return this.#deferred.splice(0);
  }
}
