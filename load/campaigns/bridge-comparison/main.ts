/**
 * Compares mosquitto's bridge with Jangada's. Both get the same configuration and the same events, and each connects to
 * its own remote mosquitto. The delivered and retained messages must be the same, except where `judge.ts` lists
 * Jangada's behaviour as better.
 *
 *   npm run campaign bridge-comparison -- [--only kept,clean,...] [--protocols 3.1.1,5.0] [--faults cut,...] [--rounds 2] [--seed N]
 *     [--old DIR]
 */
import { Options } from "../../lib/options.ts";
import { builtFile } from "../../lib/paths.ts";
import { runMain, setDeadline } from "../../lib/support.ts";
import { inDirectory } from "../harness/campaign.ts";
import { compare } from "./comparison.ts";
import { LINE_SETS, PROTOCOLS, type Protocol, type SetName } from "./lines.ts";
import { FAULTS } from "./script.ts";

const ROUND_MS_MAX = 600_000;

runMain(async () => {
  const given = new Options(["only", "protocols", "faults", "rounds", "seed", "old"]);
  const [seed, rounds, faults] = [given.seed(), given.number("rounds", 2), given.words("faults", FAULTS)];
  const program = given.oldProgram() ?? builtFile("jangada.js");
  let violations = 0;
  for (const set of given.words("only", Object.keys(LINE_SETS) as SetName[])) {
    for (const protocol of given.words("protocols", Object.keys(PROTOCOLS) as Protocol[])) {
      console.log(`${set}, MQTT ${protocol}, seed ${seed}`);
      const deadline = setDeadline(rounds * ROUND_MS_MAX, "bridge-comparison");
      const plan = { set, protocol, seed, rounds, faults, program };
      const campaign = await inDirectory("bridge-comparison", (directory) =>
        compare(plan, directory, console.log),
      );
      violations += campaign.violations.length;
      clearTimeout(deadline);
    }
  }
  console.log(violations === 0 ? "PASS" : `FAIL: ${violations} violations`);
  return violations === 0 ? 0 : 1;
});
