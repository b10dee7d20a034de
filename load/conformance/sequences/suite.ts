/**
 * Runs all sequences of a mosquitto checkout against one broker. Those that share topics or client ids run one after
 * another, in file order. The rest, which are nearly all malformed packets, run in parallel.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { Address } from "../../lib/server.ts";
import { inParallel } from "../../lib/support.ts";
import { SEQUENCES } from "../deviations.ts";
import { type Failure, notRun, type SuiteReport } from "../report.ts";
import { readSequences, type Sequence, type Step } from "./files.ts";
import { perform } from "./perform.ts";

const WIDTH = 8;
const PATIENCE_MS = 5_000;
const SUBACK_FIRST = 0x90;
/** The bits of a packet's first byte that mark a PUBLISH with RETAIN. */
const RETAINED = { mask: 0xf1, bits: 0x31 } as const;

/** Whether a step sets or clears a retained message. Run in parallel, such steps could leave one behind. */
function retains(step: Step): boolean {
  return step.kind === "send" && ((step.bytes[0] ?? 0) & RETAINED.mask) === RETAINED.bits;
}

/** Returns whether other sequences could change this sequence's outcome if they ran in parallel. */
function isSociable({ connects, steps }: Sequence): boolean {
  return (
    !connects ||
    steps.some(retains) ||
    steps.some(
      (step) => step.kind === "publish" || (step.kind === "receive" && step.bytes[0] === SUBACK_FIRST),
    )
  );
}

/** Lists each file that has failures, with how many of its sequences passed. */
function tally(sequences: readonly Sequence[], failures: readonly (readonly [Sequence, string])[]): string[] {
  const files = [...new Set(sequences.map(({ file }) => file))];
  return files.flatMap((file) => {
    const all = sequences.filter((one) => one.file === file).length;
    const failed = failures.filter(([one]) => one.file === file).length;
    return failed === 0 ? [] : [`${file}: ${all - failed} of ${all}`];
  });
}

export async function runSequences(checkout: string, address: Address): Promise<SuiteReport> {
  const directory = join(checkout, "test", "broker", "data");
  if (!existsSync(directory)) return notRun(SEQUENCES, `${directory} is not there`);
  const sequences = readSequences(directory);
  const found = new Map<Sequence, string>();
  const run = async (sequence: Sequence | undefined): Promise<void> => {
    if (sequence === undefined) return;
    const clientId = `sequence ${sequences.indexOf(sequence)}`;
    const failure = await perform(sequence, { address, patienceMs: PATIENCE_MS, clientId });
    if (failure !== null) found.set(sequence, failure);
  };
  const alone = sequences.filter((one) => !isSociable(one));
  await inParallel(alone.length, WIDTH, (at) => run(alone[at]));
  for (const sequence of sequences.filter(isSociable)) await run(sequence);
  const failed = sequences.flatMap((sequence): [Sequence, string][] => {
    const failure = found.get(sequence);
    return failure === undefined ? [] : [[sequence, failure]];
  });
  const failures = failed.map(([{ file, name }, detail]): Failure => ({ name: `${file} ${name}`, detail }));
  return {
    suite: SEQUENCES,
    passed: sequences.length - failures.length,
    failures,
    skipped: [],
    notRun: null,
    notes: tally(sequences, failed),
  };
}
