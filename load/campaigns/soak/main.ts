/**
 * The soak test. It tests many features at once (features/) on members, workers and an edge (site.ts), while it injects
 * one fault after another (faults.ts). Each feature checks its own guarantees, and must work again after every fault.
 * After the load, the features run their final ("closing") scenarios one at a time. In a long run of all features, the
 * nodes' memory, file descriptors and disk usage must not grow. It exits with 1 after a violation or such growth.
 *
 *   npm run campaign soak -- [--minutes 60] [--features NAMES] [--fault-seconds 15] [--only FAULTS] [--no-closing] [--old PATH]
 *     [--seed N] [--json FILE]
 *
 * `--old` tests another build.
 */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { GROWTH_MINUTES_MIN } from "../../lib/growth.ts";
import { Options } from "../../lib/options.ts";
import { delay, runMain, seededRandom, setDeadline, waitUntil } from "../../lib/support.ts";
import { formatNumber, renderText } from "../../lib/table.ts";
import { Campaign, inDirectory, messageOf, PATIENCE_MS, type Report } from "../harness/campaign.ts";
import { lastCode } from "../harness/node-ends.ts";
import { Faults, KINDS, type Kind } from "./faults.ts";
import { waitForRoom } from "./full-disk.ts";
import { Growth, tableOf } from "./growth.ts";
import { LASTING_NODE, type Site, startSite } from "./site.ts";
import { type Begin, type Feature, RETRY_MS, Stage } from "./stage.ts";
import { Throttle } from "./throttle.ts";

const FEATURES = new URL("./features/", import.meta.url);
const FEATURE_NAMES = readdirSync(FEATURES).flatMap((file) =>
  file.endsWith(".ts") ? basename(file, ".ts") : [],
);
/**
 * The time limit for everything but the load itself: the initial fill, the last checks and the closing
 * scenarios. It only ends a run that hangs. On a busy machine, these steps take half an hour.
 */
const SETTLING_SECONDS = 3_600;
/** Matches a fatal log line, or the log line about a worker process that exited without being killed. */
const FAILURE = /"level":60|"reason":"it (exited with code [^0]|was killed by SIG(?!KILL))/;
/** A member that has lost its disk must exit with one of these error codes. */
const EXPECTED_ENDS: readonly (string | null)[] = ["member_wiped", "join_refused"];

interface Plan {
  readonly seconds: number;
  /** The mean time from the end of a fault to the next one. */
  readonly faultSeconds: number;
  readonly kinds: readonly Kind[];
  readonly seed: number;
  readonly isLong: boolean;
  readonly features: readonly string[];
  readonly hasClosing: boolean;
}

class Soak {
  readonly campaign = new Campaign((line) => console.log(`${Math.round(this.#seconds())} s: ${line}`));
  readonly growth = new Growth();
  isFinished = false;
  readonly #throttle = new Throttle();
  readonly #site: Site;
  readonly #plan: Plan;
  /** The random generator for the faults. Nothing else uses it, so the same seed gives the same faults. */
  readonly #random: () => number;
  readonly #faults: Faults;
  readonly #features: { readonly name: string; readonly stage: Stage; readonly feature: Feature }[] = [];
  #startedMs = performance.now();
  #recoveryMsMax = 0;

  constructor(site: Site, plan: Plan) {
    this.#site = site;
    this.#plan = plan;
    this.#random = seededRandom(plan.seed);
    const { report, log } = this.campaign;
    this.#faults = new Faults({
      site,
      kinds: plan.kinds,
      random: this.#random,
      report,
      log,
      onStarted: this.growth.onStarted,
    });
  }

  readonly #seconds = (): number => (performance.now() - this.#startedMs) / 1000;

  async run(): Promise<void> {
    const { cluster } = this.#site;
    await this.#beginFeatures();
    this.campaign.log(`the load begins at ${new Date().toISOString()}`);
    this.#startedMs = performance.now();
    const checked = this.#features.map(async ({ stage, feature }) => {
      await stage.load();
      await feature.check?.().catch((error) => stage.report("stuck", messageOf(error)));
    });
    const goesOn = (): boolean => this.#plan.isLong && this.#features.some(({ stage }) => stage.goesOn);
    const sampled = this.growth.watch(cluster, this.#seconds, goesOn);
    await this.#strike();
    for (const { stage } of this.#features) stage.goesOn = false;
    await Promise.all([...checked, sampled]);
    const behind = await cluster.waitUntilEqual(PATIENCE_MS);
    if (behind !== null) this.campaign.report("stuck", behind);
    this.isFinished = true;
    this.campaign.log("all features are checked");
    if (this.#plan.hasClosing) await this.#close();
  }

  async #close(): Promise<void> {
    // Run the clock scenario last, because retention postpones its removals after a clock jump.
    const ordered = this.#features.toSorted(
      (a, b) => Number(a.name === "clocks") - Number(b.name === "clocks"),
    );
    for (const { name, stage, feature } of ordered) {
      if (feature.close === undefined) continue;
      this.campaign.log(`the closing scenario of ${name}`);
      await stage.untilAllApplied();
      await feature.close();
    }
    if (!this.#plan.features.includes("delays")) return;
    this.campaign.log("all disks become full");
    await waitForRoom(await this.#stageFor("full-disk", this.#random));
    this.campaign.log("delayed messages have waited for room on full disks");
  }

  #stageFor(name: string, random: () => number): Promise<Stage> {
    const report: Report = (kind, detail) => this.campaign.report(kind, `${name}: ${detail}`);
    return Stage.create(name, {
      site: this.#site,
      random,
      report,
      isLong: this.#plan.isLong,
      throttle: this.#throttle,
    });
  }

  async #beginFeatures(): Promise<void> {
    const { seed, isLong } = this.#plan;
    const random = seededRandom(seed + 1);
    for (const name of this.#plan.features) {
      const stage = await this.#stageFor(name, random);
      const { begin } = (await import(new URL(`${name}.ts`, FEATURES).href)) as { begin: Begin };
      this.#features.push({ name, stage, feature: await begin(stage) });
    }
    // Make this node the leader now. A first-time leader loads the code for bridges and webhooks, which would later look like a leak.
    if (isLong)
      await this.#features[0]?.stage.manage("POST", "/cluster/leader", { id: String(LASTING_NODE) });
  }

  /** Injects faults for the planned time, and then continues until each kind of fault has occurred. */
  async #strike(): Promise<void> {
    const { seconds, faultSeconds } = this.#plan;
    for (;;) {
      const calmSeconds = Math.min(faultSeconds * (0.5 + this.#random()), seconds - this.#seconds());
      await Promise.all([this.#expectWork(), delay(Math.max(0, calmSeconds) * 1000)]);
      if (this.#seconds() >= seconds && this.#faults.hasTriedAll) return;
      await this.#faults.strike();
    }
  }

  /** Checks that each feature finishes two more operations. A single operation proves nothing, because it may have started earlier. */
  async #expectWork(): Promise<void> {
    const sinceMs = performance.now();
    const before = new Map(this.#counts("work"));
    const idle = (): string[] =>
      this.#counts("work").flatMap(([name, count]) => (count < (before.get(name) ?? 0) + 2 ? [name] : []));
    if (!(await waitUntil(() => idle().length === 0, PATIENCE_MS, RETRY_MS)))
      throw new Error(`no work for ${PATIENCE_MS} ms without a fault: ${idle().join("; ")}`);
    this.#recoveryMsMax = Math.max(this.#recoveryMsMax, performance.now() - sinceMs);
  }

  #counts(kind: "work" | "figures"): (readonly [string, number])[] {
    return this.#features.flatMap(({ name, feature }) =>
      Object.entries(feature[kind]?.() ?? {}).map(([what, count]) => [`${name}: ${what}`, count] as const),
    );
  }

  async cleanUp(): Promise<void> {
    for (const cleanUp of this.#features.flatMap(({ stage }) => stage.cleanUps)) await cleanUp();
  }

  /** Searches the logs for failures. A failed worker process is replaced automatically, so only the log reveals it. */
  checkLogs(): void {
    const { directory } = this.#site;
    for (const file of readdirSync(directory).filter((name) => name.endsWith(".log"))) {
      for (const line of readFileSync(join(directory, file), "utf8").split("\n"))
        if (FAILURE.test(line) && !EXPECTED_ENDS.includes(lastCode(line)))
          this.campaign.report("wrong_answer", `${file}: ${line}`);
    }
  }

  get figures(): Record<string, number> {
    return Object.fromEntries([
      ...[...this.#counts("work"), ...this.#counts("figures")].sort(),
      ...Array.from(this.#faults.counts, ([kind, count]) => [`faults: ${kind}`, count]),
      ["pace of the clients, % of the full one", Math.round(100 * this.#throttle.share)],
      ["longest wait until every feature had worked again, ms", Math.round(this.#recoveryMsMax)],
    ]);
  }
}

async function main(): Promise<number> {
  const given = new Options(
    ["minutes", "features", "fault-seconds", "only", "old", "seed", "json"],
    ["no-closing"],
  );
  const minutes = given.number("minutes", 60, 0);
  const faultSeconds = given.number("fault-seconds", 15);
  const kinds = given.words("only", KINDS);
  const seed = given.seed();
  const features = [...new Set(given.words("features", FEATURE_NAMES))];
  const [seconds, hasClosing] = [minutes * 60, !given.has("no-closing")];
  // Check for growth only when all features run. With fewer, the stores would still be filling at the end.
  const isLong = minutes >= GROWTH_MINUTES_MIN && features.length === FEATURE_NAMES.length;
  setDeadline((seconds + SETTLING_SECONDS) * 1000, "soak");
  console.log(`soak: ${minutes} minutes, --seed ${seed}`);
  const { violations } = await inDirectory("soak", async (directory) => {
    const site = await startSite(directory, given.oldProgram());
    const soak = new Soak(site, { seconds, faultSeconds, kinds, seed, isLong, features, hasClosing });
    const { campaign, growth } = soak;
    await campaign.step(() => soak.run());
    soak.checkLogs();
    await soak.cleanUp();
    await site.cluster.close();
    await site.testbed.close();
    const trends = isLong && soak.isFinished ? growth.judge(seconds, campaign.report) : [];
    const { figures } = soak;
    const tooShort = `Growth is judged in runs of all features for ${GROWTH_MINUTES_MIN} minutes or more.`;
    console.log(`\n${isLong ? renderText(tableOf(trends, minutes)) : tooShort}\n`);
    for (const [name, value] of Object.entries(figures)) console.log(`${name}: ${formatNumber(value)}`);
    console.log(`violations: ${campaign.violations.length}`);
    const file = given.text("json", "");
    if (file !== "")
      writeFileSync(file, `${JSON.stringify({ seed, minutes, trends, figures, samples: growth.samples })}\n`);
    return campaign;
  });
  return violations.length === 0 ? 0 : 1;
}

runMain(main);
