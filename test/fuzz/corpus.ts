/**
 * The fuzzing corpus: inputs that each added coverage. The repository stores a minimized corpus per target as a text file, with
 * one deflated, base64-encoded input per line.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { deflateRawSync, inflateRawSync } from "node:zlib";

function fileOf(name: string): string {
  return join(import.meta.dirname, "corpus", `${name}.txt`);
}

/** Reads a target's saved inputs, including those that once exposed a bug, which are kept in a separate file. */
export function readCorpus(target: string): Buffer[] {
  return [...inputsIn(fileOf(`${target}.found`)), ...inputsIn(fileOf(target))];
}

function inputsIn(file: string): Buffer[] {
  if (!existsSync(file)) return [];
  const lines = readFileSync(file, "utf8").split("\n");
  return lines.filter((line) => line !== "").map((line) => inflateRawSync(Buffer.from(line, "base64")));
}

/** Saves an input that exposed a bug, so that every later run tries it. */
export function appendFound(target: string, input: Uint8Array): string {
  const file = fileOf(`${target}.found`);
  appendFileSync(file, `${lineOf(input)}\n`);
  return file;
}

function lineOf(input: Uint8Array): string {
  return deflateRawSync(input, { level: 9 }).toString("base64");
}

export function writeCorpus(target: string, inputs: readonly Uint8Array[]): string {
  const file = fileOf(target);
  const lines = inputs.map(lineOf);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(
    file,
    lines
      .sort((a, b) => a.length - b.length || (a < b ? -1 : 1))
      .map((line) => `${line}\n`)
      .join(""),
  );
  return file;
}

/** An input and its coverage. */
export interface Reached {
  readonly input: Buffer;
  readonly features: readonly number[];
}

/** Greedily chooses a small set of short inputs that has the same coverage as all of them. */
export function minimised(all: readonly Reached[]): Buffer[] {
  const missing = new Set(all.flatMap(({ features }) => features));
  const chosen: Buffer[] = [];
  // Scores only fall as inputs are chosen. So if the top candidate still leads after it is rescored, no other needs rescoring.
  const candidates = all.map((one) => ({ ...one, worth: worthOf(one, one.features.length) }));
  candidates.sort((a, b) => a.worth - b.worth);
  for (let best = candidates.pop(); best !== undefined && missing.size > 0; best = candidates.pop()) {
    const gain = best.features.reduce((sum, feature) => sum + (missing.has(feature) ? 1 : 0), 0);
    if (gain === 0) continue;
    best.worth = worthOf(best, gain);
    if (best.worth < (candidates.at(-1)?.worth ?? 0)) {
      insert(candidates, best);
      continue;
    }
    for (const feature of best.features) missing.delete(feature);
    chosen.push(best.input);
  }
  return chosen;
}

/** Scores an input by the new coverage that it adds, relative to its length. */
function worthOf({ input }: Reached, gain: number): number {
  return gain / (32 + input.length);
}

/** Inserts a candidate input into a list that is sorted by score. */
function insert<T extends { readonly worth: number }>(candidates: T[], one: T): void {
  let low = 0;
  let high = candidates.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((candidates[middle]?.worth ?? 0) < one.worth) low = middle + 1;
    else high = middle;
  }
  candidates.splice(low, 0, one);
}
