/** The command line of the overload model. It exits with 1 if a scenario breaks a rule. */
import { parseArgs } from "node:util";
import { numberOf, runCommand } from "../support/command-line.ts";
import { scenarioOf } from "./scenario.ts";
import { verdictOf } from "./verdict.ts";

const HELP = "npm run overload-model -- [--seed FIRST] [--count N | --minutes M]\n";

async function main(): Promise<number> {
  const text = { type: "string" } as const;
  const { values } = parseArgs({ options: { seed: text, count: text, minutes: text } });
  const first = numberOf(values.seed ?? "1", "seed");
  const count = values.minutes === undefined ? numberOf(values.count ?? "20", "count") : Infinity;
  const endMs =
    values.minutes === undefined
      ? Infinity
      : performance.now() + 60_000 * numberOf(values.minutes, "minutes");
  let [seed, failures] = [first, 0];
  for (; seed < first + count && performance.now() < endMs; seed += 1) {
    const scenario = scenarioOf(seed);
    const violations = await verdictOf(scenario);
    if (violations.length === 0) continue;
    failures += 1;
    const oneOfEachRule = new Map(violations.map((violation) => [violation.split(":")[0], violation]));
    process.stdout.write(
      `seed ${seed}: ${JSON.stringify(scenario)}\n    ${[...oneOfEachRule.values()].join("\n    ")}\n`,
    );
  }
  process.stdout.write(
    `seeds ${first} to ${seed - 1}: ${failures === 0 ? "no violations" : `${failures} with violations`}\n`,
  );
  return Math.sign(failures);
}

runCommand(main, HELP);
