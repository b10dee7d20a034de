/**
 * Measures the CPU time of every feature through each interface, at a usual size and at ten times that. The run fails
 * if an operation fails or gives a wrong result.
 *
 *   npm run bench costs -- [--only GROUP,FEATURE,FEATURE/INTERFACE] [--seed N] [--seconds 0.2] [--old BUILT_CHECKOUT]
 */
import { describeMachine } from "../../lib/machine.ts";
import { Options } from "../../lib/options.ts";
import { runMain } from "../../lib/support.ts";
import { renderText } from "../../lib/table.ts";
import { measureCosts, ROW_SECONDS, SELECTORS } from "./run.ts";
import { hasFailed, tableOf } from "./table.ts";

runMain(async () => {
  const given = new Options(["only", "seed", "seconds", "old"]);
  const seed = given.seed();
  const lines = await measureCosts({
    seed,
    only: given.words("only", SELECTORS),
    seconds: given.number("seconds", ROW_SECONDS, 0.01),
    old: given.oldProgram(),
  });
  console.log(`${renderText(tableOf(lines))}\nMeasured with --seed ${seed} on ${describeMachine()}.`);
  return hasFailed(lines) ? 1 : 0;
});
