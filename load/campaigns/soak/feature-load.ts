/** Runs the features' workloads on a site, while the caller injects faults or upgrades the nodes. */
import type { FeatureName } from "../../features.ts";
import { waitUntil } from "../../lib/support.ts";
import { type Campaign, messageOf, PATIENCE_MS, type Report } from "../harness/campaign.ts";
import { WORKLOADS } from "./catalogue.ts";
import type { Site } from "./site.ts";
import { type Feature, RETRY_MS, Stage } from "./stage.ts";
import { Throttle } from "./throttle.ts";

/** The factors by which a light load lengthens the workloads' pauses. */
const LIGHT_STRETCH = { awaited: 1, usual: 4, slow: 16 } as const;

interface LoadOptions {
  /** Whether the run checks resource usage for growth. */
  readonly isLong?: boolean;
  /**
   * Whether a workload runs at its full pace only while `expectWork` waits for it. On two cores, all workloads at their
   * full pace leave a restarting node little CPU, and the throttle then prolongs each wait up to eightfold.
   */
  readonly isLight?: boolean;
}

export class FeatureLoad {
  /** Whether the workloads are running. */
  goesOn = false;
  readonly #throttle = new Throttle();
  readonly #site: Site;
  readonly #campaign: Campaign;
  readonly #random: () => number;
  readonly #isLong: boolean;
  readonly #isLight: boolean;
  readonly #workloads: { readonly name: string; readonly stage: Stage; readonly feature: Feature }[] = [];
  #checked: Promise<void>[] = [];
  #recoveryMsMax = 0;

  constructor(
    site: Site,
    campaign: Campaign,
    random: () => number,
    { isLong = false, isLight = false }: LoadOptions,
  ) {
    this.#site = site;
    this.#campaign = campaign;
    this.#random = random;
    this.#isLong = isLong;
    this.#isLight = isLight;
  }

  /** Creates a user with this name, and the stage through which it acts. */
  stageFor(name: string): Promise<Stage> {
    const report: Report = (kind, detail) => this.#campaign.report(kind, `${name}: ${detail}`);
    const options = { site: this.#site, random: this.#random, isLong: this.#isLong };
    return Stage.create(name, { ...options, report, throttle: this.#throttle });
  }

  /** Sets the features' workloads up, in the order of their names. */
  async prepare(features: readonly FeatureName[]): Promise<void> {
    const workloads = features.flatMap((feature) => Object.entries(WORKLOADS[feature]));
    for (const [name, begin] of workloads.toSorted(([one], [other]) => one.localeCompare(other))) {
      const stage = await this.stageFor(name);
      if (this.#isLight) stage.stretch = LIGHT_STRETCH.usual;
      this.#workloads.push({ name, stage, feature: await begin(stage) });
    }
  }

  start(): void {
    this.goesOn = true;
    this.#checked = this.#workloads.map(async ({ stage, feature }) => {
      await stage.load();
      await feature.check?.().catch((error) => stage.report("stuck", messageOf(error)));
    });
  }

  /** Checks that each workload finishes two more operations. A single one proves nothing, because it may have started earlier. */
  async expectWork(): Promise<void> {
    const sinceMs = performance.now();
    const before = new Map(this.#counts("work"));
    const idle = (): string[] =>
      this.#counts("work").flatMap(([name, count]) => (count < (before.get(name) ?? 0) + 2 ? [name] : []));
    const haveAllWorked = (): boolean => {
      const counters = idle();
      this.#setPace((name) => (counters.some((one) => one.startsWith(`${name}: `)) ? "awaited" : "usual"));
      return counters.length === 0;
    };
    if (!(await waitUntil(haveAllWorked, PATIENCE_MS, RETRY_MS)))
      throw new Error(`no work for ${PATIENCE_MS} ms without a fault: ${idle().join("; ")}`);
    this.#recoveryMsMax = Math.max(this.#recoveryMsMax, performance.now() - sinceMs);
  }

  /** Slows a light load down further while `step` runs. */
  async slowlyDuring<Result>(step: () => Promise<Result>): Promise<Result> {
    this.#setPace(() => "slow");
    try {
      return await step();
    } finally {
      this.#setPace(() => "usual");
    }
  }

  #setPace(paceOf: (workload: string) => keyof typeof LIGHT_STRETCH): void {
    if (this.#isLight)
      for (const { name, stage } of this.#workloads) stage.stretch = LIGHT_STRETCH[paceOf(name)];
  }

  /** Stops the workloads, and makes their final checks. All nodes have to be running. */
  async finish(): Promise<void> {
    this.goesOn = false;
    for (const { stage } of this.#workloads) stage.goesOn = false;
    await Promise.all(this.#checked);
    const behind = await this.#site.cluster.waitUntilEqual(PATIENCE_MS);
    if (behind !== null) this.#campaign.report("stuck", behind);
    this.#campaign.log("all features are checked");
  }

  async runClosingScenarios(): Promise<void> {
    // Run the clock scenario last, because retention postpones its removals after a clock jump.
    const ordered = this.#workloads.toSorted(
      (a, b) => Number(a.name === "clocks") - Number(b.name === "clocks"),
    );
    for (const { name, stage, feature } of ordered) {
      if (feature.close === undefined) continue;
      this.#campaign.log(`the closing scenario of ${name}`);
      await stage.untilAllApplied();
      await feature.close();
    }
  }

  /** Stops the processes that the workloads have started. */
  async cleanUp(): Promise<void> {
    for (const cleanUp of this.#workloads.flatMap(({ stage }) => stage.cleanUps)) await cleanUp();
  }

  get figures(): (readonly [string, number])[] {
    return [
      ...[...this.#counts("work"), ...this.#counts("figures")].sort(),
      ["pace of the clients, % of the full one", Math.round(100 * this.#throttle.share)],
      ["longest wait until every feature had worked again, ms", Math.round(this.#recoveryMsMax)],
    ];
  }

  #counts(kind: "work" | "figures"): (readonly [string, number])[] {
    return this.#workloads.flatMap(({ name, feature }) =>
      Object.entries(feature[kind]?.() ?? {}).map(([what, count]) => [`${name}: ${what}`, count] as const),
    );
  }
}
