/**
 * The fuzzer's command line: `npm run fuzz -- [--target NAME] [--inputs N] [--seed S]`. `--save` writes the minimized corpus and
 * the inputs that caused findings. `--modules` shows the coverage per module. Exits with 1 if there is a finding.
 */
import { runCommand } from "../support/command-line.ts";
import { type CampaignResult, runCampaign } from "./campaign.ts";
import { appendFound, readCorpus, writeCorpus } from "./corpus.ts";
import { type Request, requestOf } from "./request.ts";
import type { TargetPlace } from "./target.ts";
import { TARGETS } from "./targets.ts";

const HELP = `npm run fuzz -- [--target NAME]... [--inputs N] [--seconds N] [--seed S] [--save] [--modules]
targets: ${TARGETS.map(({ name }) => name).join(", ")}
`;

const MIB = 1024 * 1024;

function write(text: string): void {
  process.stdout.write(`${text}\n`);
}

function summaryOf({ figures, branches, findings, seconds, isCutShort }: CampaignResult): string {
  return [
    `${figures.inputs} inputs`,
    `${findings} findings`,
    "guided coverage",
    `branches reached ${branches.reached}`,
    `branches in all ${branches.all}`,
    `corpus ${figures.corpus}`,
    `inputs/s ${Math.round(figures.inputs / seconds)}`,
    `longest input ms ${Math.round(figures.longestMs)}`,
    `memory peak MiB ${Math.round(figures.memoryPeak / MIB)}`,
    `largest allocation KiB ${Math.round(figures.allocationPeak / 1024)}`,
    ...(isCutShort ? ["ended early too many processes were lost"] : []),
  ].join(", ");
}

/** Returns the number of findings. */
async function fuzz(place: TargetPlace, { inputs, seconds, seed, save, modules }: Request): Promise<number> {
  const { name } = place;
  const result = await runCampaign({
    place,
    inputs,
    ...(seconds === null ? {} : { seconds }),
    seed,
    corpus: readCorpus(name),
    onFinding: ({ input, what, stack }) => {
      write(`${name}: FOUND ${what}\n  input (base64): ${input.toString("base64")}\n${stack}`);
      if (save) write(`${name}: kept in ${appendFound(name, input)}`);
    },
    onProgress: (text) => write(`${name}: ${text}`),
  });
  // A run that stopped early has no minimized corpus, so keep the saved one.
  if (save && !result.isCutShort)
    write(`${name}: ${result.corpus.length} inputs kept in ${writeCorpus(name, result.corpus)}`);
  if (modules) {
    for (const { path, reached, all } of result.modules) write(`  ${path}: ${reached} of ${all} branches`);
  }
  write(`${name}: ${summaryOf(result)}`);
  return result.findings;
}

async function main(): Promise<number> {
  const request = requestOf();
  if (request === null) {
    process.stdout.write(HELP);
    return 0;
  }
  write(`--seed ${request.seed}`);
  let violations = 0;
  for (const place of request.places) violations += await fuzz(place, request);
  return violations === 0 ? 0 : 1;
}

process.stdout.on("error", () => process.exit(0));

runCommand(main, HELP);
