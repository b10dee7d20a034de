/**
 * The soak test. It tests many features at once (catalogue.ts) on members, workers and an edge (site.ts), while it injects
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
import { join } from "node:path";
import { FEATURE_NAMES, type FeatureName } from "../../features.ts";
import { GROWTH_MINUTES_MIN } from "../../lib/growth.ts";
import { Options } from "../../lib/options.ts";
import { delay, runMain, seededRandom, setDeadline } from "../../lib/support.ts";
import { formatNumber, renderText } from "../../lib/table.ts";
import { Campaign, inDirectory } from "../harness/campaign.ts";
import { lastCode } from "../harness/node-ends.ts";
import { Faults, KINDS, type Kind } from "./faults.ts";
import { FeatureLoad } from "./feature-load.ts";
import { waitForRoom } from "./full-disk.ts";
import { Growth, tableOf } from "./growth.ts";
import { LASTING_NODE, type Site, startSite } from "./site.ts";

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
  readonly features: readonly FeatureName[];
  readonly hasClosing: boolean;
}

class Soak {
  readonly campaign = new Campaign((line) => console.log(`${Math.round(this.#seconds())} s: ${line}`));
  readonly growth = new Growth();
  readonly load: FeatureLoad;
  isFinished = false;
  readonly #site: Site;
  readonly #plan: Plan;
  /** The random generator for the faults. Nothing else uses it, so the same seed gives the same faults. */
  readonly #random: () => number;
  readonly #faults: Faults;
  #startedMs = performance.now();

  constructor(site: Site, plan: Plan) {
    this.#site = site;
    this.#plan = plan;
    this.#random = seededRandom(plan.seed);
    this.load = new FeatureLoad(site, this.campaign, seededRandom(plan.seed + 1), { isLong: plan.isLong });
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
    const { load, campaign } = this;
    const { features, isLong, hasClosing } = this.#plan;
    await load.prepare(features);
    const operator = await load.stageFor("full-disk");
    // Make this node the leader now. A first-time leader loads the code for bridges and webhooks, which would later look like a leak.
    if (isLong) await operator.manage("POST", "/cluster/leader", { id: String(LASTING_NODE) });
    campaign.log(`the load begins at ${new Date().toISOString()}`);
    this.#startedMs = performance.now();
    load.start();
    const sampled = this.growth.watch(this.#site.cluster, this.#seconds, () => isLong && load.goesOn);
    await this.#strike();
    await Promise.all([load.finish(), sampled]);
    this.isFinished = true;
    if (!hasClosing) return;
    await load.runClosingScenarios();
    if (!features.includes("delays")) return;
    campaign.log("all disks become full");
    await waitForRoom(operator);
    campaign.log("delayed messages have waited for room on full disks");
  }

  /** Injects faults for the planned time, and then continues until each kind of fault has occurred. */
  async #strike(): Promise<void> {
    const { seconds, faultSeconds } = this.#plan;
    for (;;) {
      const calmSeconds = Math.min(faultSeconds * (0.5 + this.#random()), seconds - this.#seconds());
      await Promise.all([this.load.expectWork(), delay(Math.max(0, calmSeconds) * 1000)]);
      if (this.#seconds() >= seconds && this.#faults.hasTriedAll) return;
      await this.#faults.strike();
    }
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
      ...this.load.figures,
      ...Array.from(this.#faults.counts, ([kind, count]) => [`faults: ${kind}`, count]),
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
    const site = await startSite(directory, { program: given.oldProgram() });
    const soak = new Soak(site, { seconds, faultSeconds, kinds, seed, isLong, features, hasClosing });
    const { campaign, growth } = soak;
    await campaign.step(() => soak.run());
    soak.checkLogs();
    await soak.load.cleanUp();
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
