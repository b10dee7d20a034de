/**
 * Decides what to do when the `--exec` command of `jangada sub` cannot be started for a job. Either the
 * command is broken, or something in this one job prevents it from starting.
 *
 * The job counts as failed only if the command works for other jobs. Until that is known, the job stays
 * unacknowledged. A broken command thus cannot use up the jobs' delivery attempts and turn them into dead
 * letters.
 */
import type { Ending } from "./job-command.ts";

/**
 * Explanations for the exit statuses with which a shell reports that it cannot start a command (POSIX, Shell
 * Command Language, 2.8.2).
 */
const CAUSES: ReadonlyMap<number, string> = new Map([
  [126, "it is not executable (exit status 126); try chmod +x"],
  [127, "it, or a program that it calls, was not found (exit status 127)"],
]);
/**
 * How many queue jobs in a row `jangada sub` reports as failed when a previously working `--exec` command
 * does not start for them. A few such failures may be caused by the jobs' contents. More suggest that the
 * command is broken, so further jobs are left unacknowledged.
 */
const BLAMED_MAX = 3;
/**
 * `jangada sub` concludes that its `--exec` command is broken, and exits, once it holds this many
 * unacknowledged jobs for which the command could not be started.
 */
const DEFERRED_MAX = 100;

/** Returns why the command could not be started, or `undefined` if it did start. */
export function whyNotStarted(ending: Ending): string | undefined {
  if ("error" in ending) return ending.error.message;
  return "status" in ending ? CAUSES.get(ending.status) : undefined;
}

export class StartFailures<Job> {
  /**
   * The ids of the jobs reported as failed because the `--exec` command did not start. The set is emptied
   * whenever the command does start, so a growing set suggests that the command is broken, not the jobs. It
   * is `undefined` until the command has started once.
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
   * Returns whether the job `id` is probably the reason why the `--exec` command did not start, and so should
   * be reported as failed. Returns false if the command itself may be broken, because it has never worked or
   * has failed for several jobs in a row. The caller then passes the job to `keep()`, to decide later.
   */
  blames(id: string): boolean {
    if (this.#blamed !== undefined && this.#blamed.size < BLAMED_MAX) this.#blamed.add(id);
    return this.#blamed?.has(id) === true;
  }

  keep(job: Job): void {
    this.#deferred.push(job);
  }

  /**
   * Records that the `--exec` command has started successfully. Returns the jobs that were left
   * unacknowledged because it did not start for them. The command evidently works, so the caller can now
   * report those jobs as failed.
   */
  hasRun(): readonly Job[] {
    this.#blamed = new Set();
    return this.take();
  }

  take(): readonly Job[] {
    return this.#deferred.splice(0);
  }
}
