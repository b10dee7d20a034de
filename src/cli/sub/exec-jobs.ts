/** `jangada sub --consumer --exec`: a worker that runs a command for each job, and answers by its exit status. */
import { setMaxListeners } from "node:events";
import { GIVE_BACK } from "../../../clients/js/src/leases.js";
import type { HeldJob } from "../../../clients/js/src/pulling.js";
import { ClientFailure } from "../base/failure.js";
import { note } from "../base/output.js";
import type { Ending, JobCommand } from "./job-command.js";
import { answer, jobsOf, nameOf, type Work } from "./jobs.js";

/** A shell's statuses for a command that it cannot start (POSIX, Shell Command Language, 2.8.2). */
const NOT_STARTED: ReadonlyMap<number, string> = new Map([
  [126, "it is not executable (exit status 126); try chmod +x"],
  [127, "it, or a program that it calls, was not found (exit status 127)"],
]);
/** A shell reports a command that a signal has ended with a status above this. */
const SIGNALLED = 128;
/** npm passes on the Ctrl-C that the terminal has already sent to this process, so one key makes two signals. */
const SAME_SIGNAL_MS = 500;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export class Worker {
  readonly #work: Work;
  readonly #command: JobCommand;
  readonly #stopping = new AbortController();
  #left: number;
  #signals = 0;
  #signalledMs = Number.NEGATIVE_INFINITY;
  #failure: unknown;
  #isLastAnswerTaken = true;

  constructor(work: Work, command: JobCommand) {
    this.#work = work;
    this.#command = command;
    this.#left = work.count;
  }

  /** Resolves with the exit code once no command runs any more. Throws the first failure of a loop. */
  async run(concurrency: number): Promise<number> {
    // Each loop listens to the signal.
    setMaxListeners(0, this.#stopping.signal);
    for (const signal of SIGNALS) process.on(signal, this.#onSignal);
    const loops = Array.from({ length: concurrency }, () => this.#loop().catch(this.#fail));
    await Promise.all(loops);
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
    if (this.#failure !== undefined) throw this.#failure;
    return this.#isLastAnswerTaken ? 0 : 1;
  }

  /** Pulls one job at a time, so that a job never waits here while another worker is idle. */
  async #loop(): Promise<void> {
    if (!this.#takeTurn()) return;
    for await (const job of jobsOf(this.#work, () => 1, this.#stopping.signal)) {
      this.#isLastAnswerTaken = await this.#answer(job, await this.#command.run(job.record, job.attempt));
      if (!this.#takeTurn()) return;
    }
  }

  /** Counted before the pull, so that the loops together take no more than `--count`. */
  #takeTurn(): boolean {
    this.#left -= 1;
    return this.#left >= 0;
  }

  #answer(job: HeldJob, ending: Ending): Promise<boolean> {
    const status = "status" in ending ? ending.status : Number.POSITIVE_INFINITY;
    if (status === 0) return answer(job, { outcome: "done" });
    const cause = "error" in ending ? ending.error.message : NOT_STARTED.get(status);
    if (cause !== undefined) {
      const text = `the command of --exec cannot be started: ${cause}. The message was given back`;
      this.#fail(new ClientFailure("exec_failed", text));
      return answer(job, GIVE_BACK);
    }
    // A service manager signals the commands together with the worker. That is no fault of the job.
    if (this.#signals > 1 || (this.#signals > 0 && status > SIGNALLED)) return answer(job, GIVE_BACK);
    const reason = "signal" in ending ? `ended by ${ending.signal}` : `exit status ${status}`;
    note(`${nameOf(job)}: ${reason}`);
    return answer(job, { outcome: "retry", reason });
  }

  readonly #fail = (failure: unknown): void => {
    this.#failure ??= failure;
    this.#stopping.abort();
  };

  /** The first signal lets the commands finish, the second asks them to end, and the third kills them. */
  readonly #onSignal = (): void => {
    if (performance.now() - this.#signalledMs < SAME_SIGNAL_MS) return;
    this.#signalledMs = performance.now();
    this.#signals += 1;
    this.#stopping.abort();
    if (this.#signals > 1) this.#command.kill(this.#signals === 2 ? "SIGTERM" : "SIGKILL");
    else if (this.#command.running > 0)
      note("stopping when the running commands have finished; Ctrl-C again ends them");
  };
}
