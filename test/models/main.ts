/** The command line of the model tests. It exits with 1 if a program breaks a rule. */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { generate } from "../client-model/generator.ts";
import { loadClient } from "../client-model/load-client.ts";
import * as clientModel from "../client-model/model.ts";
import { scenarioOf } from "../overload-model/scenario.ts";
import * as overloadModel from "../overload-model/verdict.ts";
import { programOf } from "../rate-model/generator.ts";
import { Trace } from "../rate-model/trace.ts";
import * as rateModel from "../rate-model/verdict.ts";
import { numberOf, runCommand } from "../support/command-line.ts";
import { loadBuilds, PLANTED } from "../watch-model/builds.ts";
import * as watchModel from "../watch-model/model.ts";

const HELP = `npm run model client|watch|rate|overload -- [--seed FIRST] [--count 100 | --minutes M | --trace]
  client: [--checkout DIR]
  watch: [--plant ${Object.keys(PLANTED).join("|")}]
`;
const EXAMPLES = 3;

interface Result {
  /** A violation of each broken rule, by the rule's name. */
  readonly violations: ReadonlyMap<string, string>;
  /** The size of the program. The smallest are the easiest to debug, so they are the examples. */
  readonly size?: number;
  /** Counts that show what the program has exercised. */
  readonly outcomes?: ReadonlyMap<string, number>;
}

/** Runs the program of a seed. */
type Run = (seed: number, trace?: (line: string) => void) => Promise<Result>;

const MODELS: Record<string, (options: { checkout?: string; plant?: string }) => Promise<Run> | Run> = {
  async client({ checkout }) {
    const client = await loadClient(checkout && resolve(checkout));
    return async (seed, trace) => {
      const { steps, networkFaults, tokenFaults } = generate(seed);
      const size = steps.length + networkFaults.length + tokenFaults.length;
      return { violations: await clientModel.violationsOf(client, seed, trace), size };
    };
  },
  async watch({ plant }) {
    const builds = await loadBuilds(plant as keyof typeof PLANTED | undefined);
    return async (seed, trace) => ({ violations: await watchModel.violationsOf(builds, seed, trace) });
  },
  rate: () => async (seed, trace) => {
    const program = programOf(seed);
    const { devices, ...setting } = program;
    trace?.(JSON.stringify(setting));
    for (const { visits: _, user, ...device } of devices)
      trace?.(JSON.stringify({ ...device, user: user.name }));
    const events = trace && new Trace();
    const verdict = rateModel.verdictOf(program, events).finally(() => events && trace(events.text()));
    const { violations, outcomes } = await verdict;
    const size = outcomes.values().reduce((sum, count) => sum + count, 0);
    return { violations: new Map(violations.map(({ rule, detail }) => [rule, detail])), size, outcomes };
  },
  overload: () => async (seed, trace) => {
    const scenario = scenarioOf(seed);
    trace?.(JSON.stringify(scenario));
    const violations = await overloadModel.verdictOf(scenario);
    return { violations: new Map(violations.map((text) => [text.split(":")[0] ?? "", text])) };
  },
};

function write(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function main(): Promise<number> {
  const text = { type: "string" } as const;
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      seed: text,
      count: text,
      minutes: text,
      checkout: text,
      plant: text,
      trace: { type: "boolean" },
    },
  });
  const run = await MODELS[String(positionals)]?.(values);
  if (run === undefined) throw new Error("name one model");
  const { minutes, trace } = values;
  const first = numberOf(values.seed ?? "1", "seed");
  const count = trace ? 1 : minutes === undefined ? numberOf(values.count ?? "100", "count") : Infinity;
  if (minutes !== undefined && !(Number(minutes) >= 0)) throw new Error("--minutes takes a number from 0 up");
  const endMs = minutes === undefined ? Infinity : performance.now() + 60_000 * Number(minutes);
  const broken = new Map<string, { size: number; text: string }[]>();
  const totals = new Map<string, number>();
  let seed = first;
  for (; seed < first + count && performance.now() < endMs; seed += 1) {
    const result = await run(seed, trace ? write : undefined).catch((error: Error) => {
      throw new Error(`seed ${seed}: ${error.stack}`);
    });
    for (const [outcome, number] of result.outcomes ?? [])
      totals.set(outcome, (totals.get(outcome) ?? 0) + number);
    for (const [rule, detail] of result.violations)
      broken.getOrInsert(rule, []).push({ size: result.size ?? 0, text: `seed ${seed}: ${detail}` });
  }
  for (const [outcome, number] of [...totals].sort()) write(`${number} ${outcome}`);
  for (const [rule, examples] of broken) {
    write(`${rule} (${examples.length} programs)`);
    for (const { text } of examples.sort((a, b) => a.size - b.size).slice(0, EXAMPLES)) write(`    ${text}`);
  }
  write(`seeds ${first} to ${seed - 1}: ${broken.size} broken rules`);
  return Math.sign(broken.size);
}

// Exit quietly when a trace is piped into a program such as `head` that closes the pipe.
process.stdout.on("error", () => process.exit(0));

runCommand(main, HELP);
