/** The command line of the client's model test. It exits with 1 if a program breaks a rule. */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { numberOf, runCommand } from "../support/command-line.ts";
import { generate } from "./generator.ts";
import { type ClientFactory, loadClient } from "./load-client.ts";
import { violationsOf } from "./model.ts";

const HELP = "npm run client-model -- [--seed FIRST] [--count N] [--checkout DIR] [--trace]\n";
const EXAMPLES = 5;

function write(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function replay(client: ClientFactory, seed: number): Promise<number> {
  const violations = await violationsOf(client, seed, write);
  for (const [rule, text] of violations) write(`VIOLATION ${rule}: ${text}`);
  return violations.size;
}

/** Prints how many programs break each rule, and the seeds of the shortest. */
async function search(client: ClientFactory, first: number, count: number): Promise<number> {
  const startMs = performance.now();
  const seedsByRule = new Map<string, number[]>();
  for (let seed = first; seed < first + count; seed += 1)
    for (const rule of (await violationsOf(client, seed)).keys()) {
      if (!seedsByRule.has(rule)) seedsByRule.set(rule, []);
      seedsByRule.get(rule)?.push(seed);
    }
  for (const rule of [...seedsByRule.keys()].sort()) {
    const seeds = seedsByRule.get(rule)!;
    const shortest = seeds.map((seed) => ({ seed, size: sizeOf(seed) })).sort((a, b) => a.size - b.size);
    const examples = shortest.slice(0, EXAMPLES).map(({ seed }) => seed);
    write(`${String(seeds.length).padStart(6)}  ${rule}, as in seeds ${examples.join(" ")}`);
  }
  const broken = new Set([...seedsByRule.values()].flat()).size;
  write(
    `${broken} of ${count} programs break a rule (${((performance.now() - startMs) / 1_000).toFixed(0)} s)`,
  );
  return broken;
}

function sizeOf(seed: number): number {
  const { steps, networkFaults, tokenFaults } = generate(seed);
  return steps.length + networkFaults.length + tokenFaults.length;
}

runCommand(async () => {
  const { values } = parseArgs({
    options: {
      seed: { type: "string", default: "1" },
      count: { type: "string", default: "1000" },
      checkout: { type: "string" },
      trace: { type: "boolean", default: false },
    },
  });
  const client = await loadClient(values.checkout && resolve(values.checkout));
  const seed = numberOf(values.seed, "seed");
  const broken = await (values.trace
    ? replay(client, seed)
    : search(client, seed, numberOf(values.count, "count")));
  return broken === 0 ? 0 : 1;
}, HELP);
