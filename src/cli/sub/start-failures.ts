/**
 * Decides what to do when the `--exec` command of `jangada sub` cannot be started for a job. If the command
 * runs for other jobs, that job is at fault and fails. Until that is known, the job stays unacknowledged and
 * uses up no delivery attempt, so that a broken command creates no dead letters.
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
 * If the `--exec` command has worked before but now cannot be started, up to this many jobs in a row are
 * treated as faulty. After that, the command itself is suspected, because it may have been removed.
 */
const BLAMED_MAX = 3;
/** The worker gives up when its `--exec` command could not be started for this many jobs in a row. */
const DEFERRED_MAX = 100;

/** Returns why the command could not be started, or `undefined` if it did start. */
export function whyNotStarted(ending: Ending): string | undefined {
  if ("error" in ending) return ending.error.message;
  return "status" in ending ? CAUSES.get(ending.status) : undefined;
}

export class StartFailures<Job> {
  /**
   * The ids of the jobs that count as faulty because the `--exec` command could not be started for them. The
   * set is cleared whenever the command runs, and is `undefined` until its first run.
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
   * Decides whether the job `id` is at fault for the `--exec` command failing to start. If this returns
   * false, the command itself may be broken, and the caller must pass the job to `keep()` instead of failing
   * it.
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
