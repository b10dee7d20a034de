/** The command line of the model test of `watch`. It exits with 1 if a program breaks a rule. */
import { parseArgs } from "node:util";
import { numberOf, runCommand } from "../support/command-line.ts";
import { loadBuilds, PLANTED } from "./builds.ts";
import { violationsOf } from "./model.ts";

const HELP = `npm run watch-model -- [--seed FIRST] [--count N] [--trace] [--plant ${Object.keys(PLANTED).join("|")}]\n`;
const EXAMPLES = 5;

function write(line: string): void {
  process.stdout.write(`${line}\n`);
}

runCommand(async () => {
  const { values } = parseArgs({
    options: {
      seed: { type: "string", default: "1" },
      count: { type: "string", default: "1000" },
      plant: { type: "string" },
      trace: { type: "boolean", default: false },
    },
  });
  const builds = await loadBuilds(values.plant as keyof typeof PLANTED | undefined);
  const first = numberOf(values.seed, "seed");
  const count = values.trace ? 1 : numberOf(values.count, "count");
  const startMs = performance.now();
  let broken = 0;
  for (let seed = first; seed < first + count; seed += 1) {
    const violations = await violationsOf(builds, seed, values.trace ? write : undefined);
    if (violations.size > 0) broken += 1;
    if (broken <= EXAMPLES) for (const [rule, text] of violations) write(`seed ${seed}, ${rule}: ${text}`);
  }
  write(
    `${broken} of ${count} programs break a rule (${((performance.now() - startMs) / 1_000).toFixed(0)} s)`,
  );
  return broken === 0 ? 0 : 1;
}, HELP);
