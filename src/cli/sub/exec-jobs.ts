/**
 * `jangada sub --consumer --exec`: a worker that runs a command for each job, and acknowledges or retries the
 * job depending on the exit status.
 */

import { setMaxListeners } from "node:events";
import { RELEASE } from "../../../clients/js/src/jobs/leases.ts";
import { PullCoordinator } from "../../../clients/js/src/jobs/pull-coordinator.ts";
import type { HeldJob } from "../../../clients/js/src/jobs/pulling.ts";
import { ClientFailure } from "../base/failure.ts";
import { note, oneLine } from "../base/output.ts";
import { type Ending, type JobCommand, mayBeSignalled } from "./job-command.ts";
import type { JobReplies } from "./job-replies.ts";
import { acknowledgeJob, describeJob, jobsOf, type Work } from "./jobs.ts";
import { StartFailures, whyNotStarted } from "./start-failures.ts";

/**
 * Signals within this interval count as one. Under npm, one Ctrl-C arrives twice: from the terminal and from
 * npm.
 */
const SAME_SIGNAL_MS = 500;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/**
 * How long `jangada sub` waits before it concludes that its `--exec` command is broken, and exits. The wait
 * begins when the command has failed to start and the queue has no other job to try it on. A parallel request
 * may have just fetched such a job, and this gives that job time to arrive.
 */
const OTHER_PULLS_MS = 1_000;

/**
 * A queue job for which the `--exec` command of `jangada sub` could not be started. It is left unacknowledged
 * while the command is tried on other jobs, to learn whether the job or the command is at fault.
 *
 * `jobs` is the iterator that fetched the job. It renews the job's lease, so it must stay open to prevent a
 * redelivery.
 */
interface DeferredJob {
  readonly job: HeldJob;
  readonly ending: Ending;
  readonly jobs: AsyncGenerator<HeldJob>;
}

function reasonOf(ending: Ending): string {
  if ("error" in ending) return ending.error.message;
  return "signal" in ending ? `ended by ${ending.signal}` : `exit status ${ending.status}`;
}

export class Worker {
  readonly #work: Work;
  readonly #command: JobCommand;
  readonly #replies: JobReplies | null;
  readonly #stopping = new AbortController();
  readonly #crew = new PullCoordinator();
  readonly #notStarted = new StartFailures<DeferredJob>();
  #verdict: NodeJS.Timeout | undefined;
  #left: number;
  #signals = 0;
  #signalledMs = Number.NEGATIVE_INFINITY;
  #failure: unknown;
  #isLastAckConfirmed = true;

  constructor(work: Work, command: JobCommand, replies: JobReplies | null = null) {
    this.#replies = replies;
    this.#work = work;
    this.#command = command;
    this.#left = work.count;
  }

  /**
   * Processes jobs in `concurrency` parallel loops, and resolves with the exit code once all commands have
   * finished. Throws the first error of any loop.
   */
  async run(concurrency: number): Promise<number> {
    // Each of the `concurrency` job loops listens to this abort signal. Lift the listener limit, so that Node
    // does not warn of a leak.
    setMaxListeners(0, this.#stopping.signal);
    for (const signal of SIGNALS) process.on(signal, this.#onSignal);
    const loops = Array.from({ length: concurrency }, () => this.#loop().catch(this.#fail));
    await Promise.all(loops);
    clearTimeout(this.#verdict);
    this.#command.close();
    await this.#giveBackDeferred();
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
    if (this.#failure !== undefined) throw this.#failure;
    return this.#isLastAckConfirmed ? 0 : 1;
  }

  /**
   * Repeatedly fetches one job from the node and runs the `--exec` command for it. No job is fetched in
   * advance, because it would wait here while another worker may be free to run it.
   */
  async #loop(): Promise<void> {
    let jobs = this.#jobs();
    while (this.#takeTurn()) {
      const next = await jobs.next();
      if (next.done === true) return;
      const job = next.value;
      clearTimeout(this.#verdict);
      const replies = this.#repliesTo(job);
      const refusal = await replies?.checkResponseTopic(job);
      if (refusal) {
        note(`${describeJob(job)}: ${oneLine(refusal)}`);
        this.#isLastAckConfirmed = await acknowledgeJob(job, { outcome: "retry", reason: refusal });
        continue;
      }
      const ending = await this.#command.run(job, this.#stopping.signal, replies !== null);
      const isStarted = whyNotStarted(ending) === undefined;
      if (isStarted || this.#notStarted.blames(job.record.id)) {
        const blamed = isStarted && this.#signals === 0 ? this.#notStarted.hasRun() : [];
        const acknowledged = this.#acknowledge(job, ending);
        await Promise.all(
          blamed.map((deferred) =>
            this.#acknowledge(deferred.job, deferred.ending).then(() => deferred.jobs.return(null)),
          ),
        );
        this.#isLastAckConfirmed = await acknowledged;
        continue;
      }
      job.setAside();
      this.#notStarted.keep({ job, ending, jobs });
      if (this.#notStarted.isCommandWrong) this.#stopping.abort();
      jobs = this.#jobs();
    }
    await jobs.return(null);
  }

  #jobs(): AsyncGenerator<HeldJob> {
    return jobsOf(this.#work, () => 1, this.#stopping.signal, {
      coordinator: this.#crew,
      onEmpty: this.#onEmpty,
    });
  }

  /**
   * Called when the queue has no job for this worker. If the `--exec` command has failed to start for earlier
   * jobs, there is now no other job on which it could prove to work. The worker then treats the command as
   * broken, and stops after a short delay.
   */
  readonly #onEmpty = (): void => {
    if (!this.#notStarted.hasDeferredJobs) return;
    clearTimeout(this.#verdict);
    this.#verdict = setTimeout(() => {
      if (this.#notStarted.hasDeferredJobs && this.#command.running === 0) this.#stopping.abort();
    }, OTHER_PULLS_MS);
  };

  async #giveBackDeferred(): Promise<void> {
    const deferred = this.#notStarted.take();
    const [first] = deferred;
    if (first === undefined) return;
    const which =
      deferred.length === 1 ? `The job (${describeJob(first.job)}) was` : `${deferred.length} jobs were`;
    const text = `the command of --exec cannot be started: ${whyNotStarted(first.ending)}. ${which} given back`;
    this.#fail(new ClientFailure("exec_failed", text));
    await Promise.all(
      deferred.map(({ job, jobs }) => acknowledgeJob(job, RELEASE).then(() => jobs.return(null))),
    );
  }

  /**
   * Counts one job against the `--count` limit, and returns false if the limit is used up. Each parallel loop
   * calls this before it fetches a job, so that together they never exceed the limit.
   */
  #takeTurn(): boolean {
    this.#left -= 1;
    return this.#left >= 0;
  }

  async #acknowledge(job: HeldJob, ending: Ending): Promise<boolean> {
    const replies = this.#repliesTo(job);
    if ("status" in ending && ending.status === 0) {
      const { output = null } = ending;
      if (replies === null) return acknowledgeJob(job, { outcome: "done" });
      if (output === null) return this.#failRequest(job, replies, "its output is too long for a reply");
      const isSent = await replies.send(job, output);
      return (await acknowledgeJob(job, { outcome: "done" })) && isSent;
    }
    if (job.lost.aborted) {
      note(`${describeJob(job)}: its lease was lost, so its command was ended`);
      return true;
    }
    // If a shutdown interrupted the `--exec` command, return the job to the queue without counting a failure.
    // There are two cases:
    // - This worker got a second stop signal, on which it terminates its commands.
    // - It got one stop signal, and the command seems to have died of a signal too. A service manager may
    //   signal all processes at once.
    if (this.#signals > 1 || (this.#signals > 0 && mayBeSignalled(ending)))
      return acknowledgeJob(job, RELEASE);
    const reason = reasonOf(ending);
    if (replies !== null) return this.#failRequest(job, replies, reason);
    note(`${describeJob(job)}: ${reason}`);
    return acknowledgeJob(job, { outcome: "retry", reason });
  }

  /**
   * Returns the object that publishes the `--exec` command's output to a job's MQTT response topic. Returns
   * `null` if the job has no response topic or `--respond` is off.
   */
  #repliesTo({ record }: HeldJob): JobReplies | null {
    return record.responseTopic === undefined ? null : this.#replies;
  }

  /**
   * Handles a failed job whose publisher expects a reply: sends an error reply, and acknowledges the job as
   * done. It must not be retried, because the publisher has now been told that it failed.
   */
  async #failRequest(job: HeldJob, replies: JobReplies, reason: string): Promise<boolean> {
    note(`${describeJob(job)}: ${reason}`);
    const isSent = await replies.fail(job, `the responder's command failed: ${reason}`);
    return (await acknowledgeJob(job, { outcome: "done" })) && isSent;
  }

  readonly #fail = (failure: unknown): void => {
    this.#failure ??= failure;
    this.#stopping.abort();
  };

  /**
   * Handles a stop signal. The first lets running commands finish, the second sends them SIGTERM, and the
   * third SIGKILL.
   */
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
