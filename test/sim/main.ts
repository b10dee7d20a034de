/**
 * The simulator's command line. `npm run sim -- --seeds N [--first S] [--nodes 1|3|5]` runs many seeds on all cores,
 * and `--seed S --trace` prints the trace of one. It exits with 1 if an invariant was violated.
 */
import { runCommand } from "../support/command-line.ts";
import type { Size } from "./profile.ts";
import { cpuMsSince } from "./runner/cpu.ts";
import { runCrew } from "./runner/crew.ts";
import { Figures } from "./runner/figures.ts";
import { type Request, requestOf, SIZES } from "./runner/request.ts";
import { shrink } from "./runner/shrink.ts";
import type { Assignment } from "./runner/worker.ts";
import { run } from "./simulation.ts";

/** The cluster sizes of ten consecutive seeds, used when --nodes is not given. */
const MIX: readonly Size[] = [3, 5, 3, 1, 3, 5, 3, 1, 3, 5];
const PROGRESS_MS = 10_000;

const HELP = `npm run sim -- [--seeds N] [--first S] [--nodes 1|3|5] [--mode M] [--jobs J] [--short] [--edges]
npm run sim -- --seed S --nodes 1|3|5 [--short] [--edges] [--mode M] [--trace] [--shrink]
npm run sim -- --replay JSON [--trace]     replays the JSON that --shrink printed

modes: both (default), safety (no invariant is violated), liveness (a fault-free majority keeps serving),
  black-holes (one member's links pass only small frames), groups (shared subscriptions whose workers crash
  and lose permissions), power-cuts (one node with --durability acked)
--edges: every run has edges; without it, three in ten long runs have them
`;

function write(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Returns a seed's cluster size when --nodes is not given. It is the same in every run. */
function nodesOf(seed: number): Size {
  return MIX[seed % MIX.length] ?? 3;
}

function assignmentOf(seed: number, { nodes, length, mode, hasEdges }: Request): Assignment {
  return { seed, nodes: nodes ?? nodesOf(seed), length, mode, ...(hasEdges && { profile: { hasEdges } }) };
}

function* assignmentsOf(request: Request): Generator<Assignment> {
  const { first, seeds } = request;
  for (let seed = first; seed < first + seeds; seed += 1) yield assignmentOf(seed, request);
}

async function runOne(request: Request): Promise<number> {
  const { first, trace, shrink: isShrunk, replay } = request;
  const options = replay ?? assignmentOf(first, request);
  const figures = new Figures(options.nodes);
  const begun = process.cpuUsage();
  const result = await run({ ...options, ...(trace ? { print: write } : {}) });
  figures.add(result, cpuMsSince(begun));
  write(figures.text());
  if (result.violation === null) return 0;
  write(`seed ${options.seed}, nodes ${options.nodes}: ${result.violation}`);
  if (isShrunk) {
    const { options: small, result: smallest, runs } = await shrink(options, result);
    write(
      `${result.strokes.length} strokes made ${smallest.strokes.length} in ${runs} runs: ${smallest.violation}`,
    );
    write(`npm run sim -- --trace --replay '${JSON.stringify(small)}'`);
  }
  return 1;
}

async function runMany(request: Request): Promise<number> {
  const { seeds, jobs } = request;
  const all = new Map(SIZES.map((nodes) => [nodes, new Figures(nodes)]));
  const sum = (of: (figures: Figures) => number): number =>
    [...all.values()].reduce((total, figures) => total + of(figures), 0);
  const begunMs = performance.now();
  const elapsedS = (): number => (performance.now() - begunMs) / 1_000;
  const progress = setInterval(() => {
    const done = sum((figures) => figures.seeds);
    process.stderr.write(`${done} of ${seeds} seeds, ${(done / elapsedS()).toFixed(1)} seeds/s\n`);
  }, PROGRESS_MS);
  await runCrew({
    assignments: assignmentsOf(request),
    processes: jobs,
    onOutcome: ({ seed, nodes }, { result, cpuMs }) => {
      all.get(nodes)?.add(result, cpuMs);
      if (result.violation !== null) write(`seed ${seed}, nodes ${nodes}: ${result.violation}`);
    },
    onRepeat: ({ seed, nodes }, why) => write(`seed ${seed}, nodes ${nodes}, is run once more: ${why}`),
  });
  clearInterval(progress);
  const run = [...all.values()].filter((figures) => figures.seeds > 0);
  for (const figures of run) write(figures.text());
  const seconds = elapsedS();
  const violations = sum((figures) => figures.violations);
  write(
    `seeds ${seeds} in ${seconds.toFixed(0)} s: ${Math.round((seeds / seconds) * 3_600)} seeds/hour, violations ${violations}`,
  );
  return violations === 0 ? 0 : 1;
}

async function main(): Promise<number> {
  const request = requestOf();
  if (request !== null) return request.isOne ? runOne(request) : runMany(request);
  process.stdout.write(HELP);
  return 0;
}

// Exit quietly when the trace is piped into a program such as `head` that closes the pipe.
process.stdout.on("error", () => process.exit(0));

runCommand(main, HELP);
