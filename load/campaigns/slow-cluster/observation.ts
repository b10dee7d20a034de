/** Observes a cluster under a light load: its elections, the problems that its members report, and its writes. */

import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay } from "../../lib/support.ts";
import { labelOf } from "../half-working/blame.ts";
import { Leadership } from "../half-working/leadership.ts";
import { type Progress, progressOf } from "../half-working/progress.ts";
import { Writers } from "../half-working/writers.ts";
import { Campaign, type Log } from "../harness/campaign.ts";
import { diagnosisAt, get, problemsOf, summaryOf } from "../health/diagnosis.ts";

const PUBLISHES_PER_SECOND = 6;
const POLL_MS = 2_000;

/** The violations and the measurements of one build in one scenario. */
export class Outcome extends Campaign {
  /** The number of elections, or null if the scenario failed before it could count them. */
  elections: number | null = null;
  /** The labels of the critical problems, each with the number of overviews that listed it. */
  readonly critical = new Map<string, number>();
  readonly warningKinds = new Set<string>();
  overviews = 0;
  /** The number of times that `/readyz` responded with 503. */
  unready = 0;
  /** The members that gave such a response. */
  readonly unreadyMembers = new Set<string>();
  progress: Progress | null = null;
  note = "-";
}

export class Observation {
  readonly writers: Writers;
  readonly #outcome: Outcome;
  readonly #leadership: Leadership;
  readonly #record: Log;
  readonly #startMs = performance.now();
  readonly #polls: Promise<void>[];
  #isStopped = false;

  private constructor(nodes: readonly ClusterNode[], outcome: Outcome, leadership: Leadership, record: Log) {
    this.#outcome = outcome;
    this.#leadership = leadership;
    this.#record = record;
    this.writers = new Writers(nodes, PUBLISHES_PER_SECOND);
    this.#polls = [
      this.#repeat(() => leadership.poll()),
      ...nodes.map((node) => this.#repeat(() => this.#poll(node))),
    ];
  }

  /** Starts publishing to these members and polling them. The results go into `outcome`. */
  static async start(nodes: readonly ClusterNode[], outcome: Outcome, record: Log): Promise<Observation> {
    const leadership = new Leadership(nodes, record);
    await leadership.poll();
    return new Observation(nodes, outcome, leadership, record);
  }

  async #repeat(poll: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) await Promise.all([poll(), delay(POLL_MS)]);
  }

  async #poll({ id, http }: ClusterNode): Promise<void> {
    const outcome = this.#outcome;
    const [diagnosis, readiness] = await Promise.all([diagnosisAt(http), get(http, "/readyz")]);
    this.#record(`node ${id} says: ${summaryOf(diagnosis)}; /readyz ${readiness.status}`);
    if (readiness.status === 503) {
      outcome.unready += 1;
      outcome.unreadyMembers.add(String(id));
    }
    if ("problems" in diagnosis) outcome.overviews += 1;
    for (const problem of problemsOf(diagnosis)) {
      const label = labelOf(problem);
      if (problem.severity === "warning") outcome.warningKinds.add(problem.kind);
      else outcome.critical.set(label, (outcome.critical.get(label) ?? 0) + 1);
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#outcome.progress = progressOf(this.writers.writes, this.#startMs, performance.now());
    await Promise.all([this.writers.stop(), ...this.#polls]);
    await this.#leadership.poll();
    this.#outcome.elections = this.#leadership.elections;
  }
}

export interface Run {
  /** The directory for the nodes' data and logs. */
  readonly directory: string;
  readonly program: string;
  readonly durationMs: number;
  readonly outcome: Outcome;
}

export interface Scenario {
  readonly run: (run: Run) => Promise<void>;
  /** The duration if the user gives none. */
  readonly seconds: number;
  /** The kinds of critical problem that are true in this scenario. Any other is a violation. */
  readonly trueKinds: readonly string[] | "all";
}
