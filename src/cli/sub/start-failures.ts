/**
 * Decides what to do when the `--exec` command of `jangada sub` cannot be started for a job. Either the
 * command is broken, or something in this one job prevents it from starting.
 *
 * The job counts as failed only if the command works for other jobs. Until that is known, the job stays
 * unacknowledged. A broken command thus cannot use up the jobs' delivery attempts and turn them into dead
 * letters.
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
 * How many jobs in a row are failed when an `--exec` command that used to work cannot be started for them. A
 * few such failures are probably caused by the jobs. More suggest that the command has been removed, so
 * further jobs are left unacknowledged instead.
 */
const BLAMED_MAX = 3;
/**
 * The worker gives up once it has set aside this many jobs for which its `--exec` command could not be
 * started.
 */
const DEFERRED_MAX = 100;

/** Returns why the command could not be started, or `undefined` if it did start. */
export function whyNotStarted(ending: Ending): string | undefined {
  if ("error" in ending) return ending.error.message;
  return "status" in ending ? CAUSES.get(ending.status) : undefined;
}

export class StartFailures<Job> {
  /**
   * The ids of the jobs that were failed because the `--exec` command could not be started for them, since it
   * last started successfully. It is `undefined` if the command has never started.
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
   * Returns whether to fail the job `id`, for which the `--exec` command could not be started. That is so for
   * the first few such jobs after the command has worked. Otherwise the command itself may be broken, and the
   * caller must set the job aside with `keep()`.
   */
  blames(id: string): boolean {
    if (this.#blamed !== undefined && this.#blamed.size < BLAMED_MAX) this.#blamed.add(id);
    return this.#blamed?.has(id) === true;
  }

  keep(job: Job): void {
    this.#deferred.push(job);
  }

  /**
   * Records that the `--exec` command has started successfully. Returns the earlier jobs for which it could
   * not be started. Since the command works, those jobs were at fault.
   */
  hasRun(): readonly Job[] {
    this.#blamed = new Set();
    return this.take();
  }

  take(): readonly Job[] {
    return this.#deferred.splice(0);
  }
}
