/** Runs a scenario on a cluster. Each round starts the load, injects a fault, stops the load and checks everything. */

import { Cluster } from "../../lib/cluster.ts";
import type { Testbed } from "../../lib/testbed.ts";
import type { Violation } from "./campaign.ts";
import { Crew } from "./crew.ts";
import { Trial } from "./trial.ts";

export interface Conditions {
  readonly testbed: Testbed;
  readonly rounds: number;
  /** Chooses when a fault happens, and which node it hits. */
  readonly random: () => number;
  readonly log: (line: string) => void;
  /** How long a fault lasts before it heals. */
  readonly holdMs: number;
  /** How long to keep measuring stalls after a fault has healed, because a returning node must not stall the others. */
  readonly aftermathMs: number;
  /** The pause between a response and the same publisher's next publish. */
  readonly pauseMs: number;
}

export interface ScenarioReport {
  /** The numbers of completed and of remaining rounds. */
  readonly rounds: number;
  readonly roundsNotRun: number;
  readonly attempted: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly violations: readonly Violation[];
  /** For each round, the longest time without an acknowledgement from any node. */
  readonly stallsMs: readonly number[];
  /** For each round, the longest time without an acknowledgement at a single surviving node. */
  readonly oneNodeStallsMs: readonly number[];
  readonly notes: readonly string[];
  /** Measurements that are specific to the scenario. */
  readonly figures: Readonly<Record<string, number>>;
}

/** A running scenario: its cluster, clients and figures. */
export class Course {
  readonly trial: Trial;
  /** The clients with persistent sessions, or null if the scenario has none. */
  readonly crew: Crew | null;
  readonly conditions: Conditions;
  readonly notes: string[] = [];
  readonly figures: Record<string, number> = {};
  readonly #stallsMs: number[] = [];
  readonly #oneNodeStallsMs: number[] = [];

  constructor(trial: Trial, crew: Crew | null, conditions: Conditions) {
    this.trial = trial;
    this.crew = crew;
    this.conditions = conditions;
  }

  get cluster(): Cluster {
    return this.trial.cluster;
  }

  /** Ends the measurement that `trial.beginStall` started, and records it as this round's stall. */
  endStall(): number {
    const { overallMs, oneNodeMs } = this.trial.endStall();
    this.#stallsMs.push(overallMs);
    this.#oneNodeStallsMs.push(oneNodeMs);
    return overallMs;
  }

  report(): ScenarioReport {
    const { history, violations, rounds } = this.trial;
    return {
      ...{ rounds, roundsNotRun: this.conditions.rounds - rounds },
      attempted: history.attempted,
      acknowledged: history.acknowledgedCount,
      refused: history.refusedCount,
      violations,
      stallsMs: this.#stallsMs,
      oneNodeStallsMs: this.#oneNodeStallsMs,
      notes: this.notes,
      figures: { ...this.figures, ...this.crew?.figures, ownDelayMs: this.trial.ownDelayMs },
    };
  }
}

export interface CourseOptions {
  readonly size?: number;
  /** The number of edges. If there are any, all clients connect to the edges. */
  readonly edges?: number;
  readonly flags?: readonly string[];
  /** Whether clients with persistent sessions take part. The default is true. */
  readonly withSessions?: boolean;
}

/** Starts a cluster, and runs rounds on it until the first violation. `round` injects the fault under load. */
export async function runCourse(
  conditions: Conditions,
  round: (course: Course, number: number) => Promise<string>,
  { size = 3, edges = 0, flags = [], withSessions = true }: CourseOptions = {},
): Promise<ScenarioReport> {
  const cluster = await Cluster.start({ size, edges, testbed: conditions.testbed, flags });
  const trial = new Trial({ cluster, log: conditions.log, pauseMs: conditions.pauseMs });
  const { random } = conditions;
  const crew = withSessions
    ? new Crew({ cluster, random, report: trial.report, pauseMs: 25, window: 4 })
    : null;
  const course = new Course(trial, crew, conditions);
  await trial.step(async () => {
    for (const node of cluster.servers) await trial.attend(node);
    await crew?.begin();
    crew?.wander();
  });
  await trial.run(conditions.rounds, async (number) => {
    trial.startLoad();
    crew?.startLoad();
    await trial.waitForAcknowledged();
    const told = await round(course, number);
    await Promise.all([trial.stopLoad(), crew?.stopLoad()]);
    await trial.check(`round ${number}`);
    await crew?.check();
    return `${told}; ${trial.history.acknowledgedCount} acknowledged`;
  });
  trial.forgetReadings();
  await trial.step(() => trial.check("end"));
  await conditions.testbed.heal();
  await crew?.close();
  await trial.close();
  return course.report();
}
