/**
 * Upgrades the soak test's cluster from the last release to this build, one process after another, while the features'
 * workloads run. `--only` selects among the variants in round.ts. It exits with 1 if a feature broke a guarantee, or if
 * a client was refused.
 *
 *   npm run campaign upgrade -- [--old REF_OR_PATH] [--only VARIANTS] [--features NAMES] [--seed N]
 */
import { spawnSync } from "node:child_process";
import { FEATURE_NAMES, FEATURES } from "../../features.ts";
import { Options } from "../../lib/options.ts";
import { builtFile } from "../../lib/paths.ts";
import { builtCheckout, LAST_RELEASE, programOf } from "../../lib/releases.ts";
import { runMain, setDeadline } from "../../lib/support.ts";
import { runCases } from "../harness/campaign.ts";
import { runRound, VARIANTS } from "./round.ts";

const ROUND_MS_MAX = 1_200_000;

runMain(async () => {
  const given = new Options(["old", "only", "features", "seed"]);
  const names = given.words("only", Object.keys(VARIANTS) as (keyof typeof VARIANTS)[]);
  const features = given.words("features", FEATURE_NAMES).filter((name) => !FEATURES[name].isUnreleased);
  const seed = given.seed();
  const from = programOf(await builtCheckout(given.text("old", LAST_RELEASE)));
  if (names.length > 1) {
    // Each variant gets a process, because the workloads' clients keep reconnecting until their process ends.
    const args = [import.meta.filename, ...process.argv.slice(2), "--seed", String(seed), "--only"];
    const runs = names.map((name) => spawnSync(process.execPath, [...args, name], { stdio: "inherit" }));
    return runs.every(({ status }) => status === 0) ? 0 : 1;
  }
  setDeadline(ROUND_MS_MAX, "upgrade");
  console.log(`rolling upgrade, --seed ${seed}`);
  return runCases("upgrade", names, (name, directory) =>
    runRound({ variant: VARIANTS[name], features, directory, from, to: builtFile("jangada.js"), seed }),
  );
});
