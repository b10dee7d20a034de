/**
 * Runs the disk error campaign: `npm run campaign disk-calls [-- --only EIO|ENOSPC|EMFILE|short] [--step 1]`. It
 * repeats a short run of a node, and makes a different disk call fail each time. It exits with 1 if a check fails.
 */
import { Options } from "../../../load/lib/options.ts";
import { runMain } from "../../../load/lib/support.ts";
import { FAILURES, sweep } from "./sweep.ts";

const WIDTH = 8;

async function main(): Promise<number> {
  const given = new Options(["only", "step"]);
  const step = given.number("step", 1);
  let found = 0;
  for (const failure of given.words("only", FAILURES)) {
    const report = await sweep({ failure, first: 1, step, width: WIDTH });
    const { runs, hits, wentOn, stoppedItself, didNotStart, acknowledged, violations } = report;
    process.stdout.write(
      `${failure}: ${runs} runs, ${hits} calls failed: went on ${wentOn}, stopped itself ${stoppedItself}, did not start ${didNotStart}; acknowledged ${acknowledged}, violations ${violations.length}\n`,
    );
    for (const violation of violations) process.stdout.write(`  ${violation}\n`);
    found += violations.length;
  }
  return found === 0 ? 0 : 1;
}

runMain(main);
