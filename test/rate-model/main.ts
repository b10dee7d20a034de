/** The command line of the rate limiter's model test. It exits with 1 if a program breaks a rule. */
import { parseArgs } from "node:util";
import { numberOf, runCommand } from "../support/command-line.ts";
import { programOf } from "./generator.ts";
import { Trace } from "./trace.ts";
import { verdictOf } from "./verdict.ts";

const HELP = `npm run rate-model -- [--seed FIRST] [--count N | --minutes M]
npm run rate-model -- --seed S --trace
`;
const EXAMPLES = 3;

interface Example {
  readonly publishes: number;
  readonly text: string;
}

function write(text: string): void {
  process.stdout.write(`${text}\n`);
}

async function replay(seed: number): Promise<number> {
  const { devices, ...program } = programOf(seed);
  write(JSON.stringify(program));
  for (const { visits: _, user, ...device } of devices) write(JSON.stringify({ ...device, user: user.name }));
  const trace = new Trace();
  const { violations } = await verdictOf({ ...program, devices }, trace).finally(() => write(trace.text()));
  for (const { rule, detail } of violations) write(`${rule}: ${detail}`);
  return violations.length === 0 ? 0 : 1;
}

async function runMany(first: number, count: number, minutes: number): Promise<number> {
  const endMs = performance.now() + 60_000 * minutes;
  const broken = new Map<string, Example[]>();
  const totals = new Map<string, number>();
  let seed = first;
  for (; seed < first + count && performance.now() < endMs; seed += 1) {
    const { violations, outcomes } = await verdictOf(programOf(seed)).catch((error: unknown) => {
      throw new Error(`seed ${seed}: ${error instanceof Error ? error.stack : error}`);
    });
    let publishes = 0;
    for (const [outcome, number] of outcomes) {
      totals.set(outcome, (totals.get(outcome) ?? 0) + number);
      publishes += number;
    }
    for (const { rule, detail } of violations) {
      const example = { publishes, text: `seed ${seed}: ${detail}` };
      if (broken.get(rule)?.push(example) === undefined) broken.set(rule, [example]);
    }
  }
  write(`seeds ${first} to ${seed - 1}`);
  write(
    `publishes: ${[...totals]
      .sort()
      .map(([outcome, number]) => `${number} ${outcome}`)
      .join(", ")}`,
  );
  for (const rule of [...broken.keys()].sort()) {
    const examples = (broken.get(rule) ?? []).sort((one, other) => one.publishes - other.publishes);
    write(`${rule} (${examples.length} programs)`);
    for (const { text } of examples.slice(0, EXAMPLES)) write(`    ${text}`);
  }
  if (broken.size === 0) write("no violations");
  return broken.size === 0 ? 0 : 1;
}

function main(): Promise<number> {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    options: { seed: text, count: text, minutes: text, trace: { type: "boolean" } },
  });
  const seed = numberOf(values.seed ?? "1", "seed");
  if (values.trace) return replay(seed);
  if (values.minutes !== undefined)
    return runMany(seed, Number.POSITIVE_INFINITY, numberOf(values.minutes, "minutes"));
  return runMany(seed, numberOf(values.count ?? "100", "count"), Number.POSITIVE_INFINITY);
}

// Exit quietly when the trace is piped into a program such as `head` that closes the pipe.
process.stdout.on("error", () => process.exit(0));

runCommand(async () => main(), HELP);
