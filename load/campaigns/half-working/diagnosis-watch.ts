/** Follows what the members and `jangada doctor` say during a fault. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay } from "../../lib/support.ts";
import type { Log } from "../harness/campaign.ts";
import { diagnosisAt, type Problem, problemsOf, summaryOf } from "../health/diagnosis.ts";
import { runDoctor } from "../health/doctor.ts";
import { blamesHealthy, healthyToRemove, labelOf, namesVictim } from "./blame.ts";

const POLL_MS = 1_000;

export interface WatchOptions {
  readonly victim: ClusterNode;
  readonly healthy: readonly ClusterNode[];
  readonly causesLoad: boolean;
  /** Receives each change of a member's diagnosis, and the output of `doctor`. */
  readonly record: Log;
}

/**
 * Polls the overview of each member, and runs `doctor` at a healthy member once its overview names the victim. `doctor` prints
 * the overview's problems, and starting it every second would take too much CPU time from the cluster.
 */
export class DiagnosisWatch {
  /** The labels of the problems with which `doctor` named the victim. */
  readonly labels = new Set<string>();
  /** Each wrong statement, with the time at which it was first seen. */
  readonly mistakes = new Map<string, number>();
  readonly #namedAtMs = new Map<ClusterNode, number>();
  readonly #options: WatchOptions;
  #isStopped = false;

  constructor(options: WatchOptions) {
    this.#options = options;
    for (const node of [...options.healthy, options.victim]) void this.#follow(node);
  }

  /** The time from which a run of `doctor` named the victim at both healthy members, or null if none has yet. */
  get namedAtMs(): number | null {
    const times = [...this.#namedAtMs.values()];
    return times.length === this.#options.healthy.length ? Math.max(...times) : null;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #follow(node: ClusterNode): Promise<void> {
    const { victim, record } = this.#options;
    let last = "";
    while (!this.#isStopped) {
      const diagnosis = await diagnosisAt(node.http);
      if (this.#isStopped) return;
      const summary = summaryOf(diagnosis);
      if (summary !== last) record(`node ${node.id} says: ${summary}`);
      last = summary;
      const problems = problemsOf(diagnosis);
      for (const { remedy } of problems) this.#checkAdvice(node, remedy);
      // The victim cannot know which side of a broken link is at fault, so only its advice is checked.
      if (node !== victim) await this.#checkBlame(node, problems);
      await delay(POLL_MS);
    }
  }

  async #checkBlame(node: ClusterNode, problems: readonly Problem[]): Promise<void> {
    const { victim, causesLoad, record } = this.#options;
    for (const problem of problems.filter((one) => blamesHealthy(one, victim.id)))
      this.#noteMistake(`node ${node.id} blames a healthy member with ${labelOf(problem)}`);
    const naming = problems.filter((one) => namesVictim(one, victim.id, causesLoad));
    if (naming.length === 0 || this.#namedAtMs.has(node)) return;
    const askedAtMs = performance.now();
    const { output } = await runDoctor(node);
    if (this.#isStopped) return;
    record(`doctor at node ${node.id}:\n${output}`);
    this.#checkAdvice(node, output);
    // The figures in a cause change from one request to the next, so the kind and the id identify the problem.
    const printed = naming.filter(({ kind }) =>
      new RegExp(`\\b${kind}: .*\\b[Nn]odes? (\\d+ and )?${victim.id}\\b`).test(output),
    );
    for (const problem of printed) this.labels.add(labelOf(problem));
    if (printed.length > 0) this.#namedAtMs.set(node, askedAtMs);
  }

  #checkAdvice(node: ClusterNode, advice: string): void {
    for (const id of healthyToRemove(advice, this.#options.victim.id))
      this.#noteMistake(`node ${node.id} advises removing the healthy node ${id}`);
  }

  #noteMistake(mistake: string): void {
    if (!this.mistakes.has(mistake)) this.mistakes.set(mistake, performance.now());
  }
}
