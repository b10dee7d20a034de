/** Command-line options of the load programs: numbers, number lists, words and switches with defaults. */
import { statSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

export type OptionValue = string | boolean;

/** Reports an invalid option in one line and exits with 2, as the product does. */
function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

/** The parsed command-line options. The `switches` take no value, and an unknown option is refused. */
export class Options {
  readonly #values: Readonly<Record<string, OptionValue | undefined>>;

  constructor(names: readonly string[], switches: readonly string[] = []) {
    const options = Object.fromEntries([
      ...names.map((name) => [name, { type: "string" as const }] as const),
      ...switches.map((name) => [name, { type: "boolean" as const }] as const),
    ]);
    try {
      this.#values = parseArgs({ options, strict: true }).values as Record<string, OptionValue | undefined>;
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      const known = Object.keys(options).map((name) => `--${name}`);
      refuse(`${reason}; the options are ${known.join(", ")}`);
    }
  }

  has(name: string): boolean {
    return this.#values[name] !== undefined;
  }

  /** Returns an option's value as a number, which must be at least `min`. */
  number(name: string, fallback: number, min = 1): number {
    const given = this.#values[name];
    if (given === undefined) return fallback;
    const value = Number(given);
    if (!Number.isFinite(value) || value < min)
      refuse(`--${name} must be a number from ${min}, not "${given}"`);
    return value;
  }

  /** Returns the seed: the value of `--seed`, or else of the variable TEST_SEED, or else a random number. */
  seed(): number {
    return this.number("seed", Number(process.env["TEST_SEED"] || Math.floor(Math.random() * 2 ** 32)), 0);
  }

  /** Returns an option's value as text, which must not be empty. */
  text(name: string, fallback: string): string {
    const given = this.#values[name];
    if (given === undefined) return fallback;
    if (given === "") refuse(`--${name} must not be empty`);
    return String(given);
  }

  /** Returns the program of the build that `--old` names. The option may be the program's file or a built checkout. */
  oldProgram(): string | undefined {
    if (!this.has("old")) return undefined;
    const given = resolve(this.text("old", ""));
    const isFile = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isFile() === true;
    const program = [given, join(given, "dist", "jangada.js")].find(isFile);
    return program ?? refuse(`--old: ${given} is neither a dist/jangada.js nor a built checkout`);
  }

  /** Returns an option's value as a list of comma-separated numbers. */
  numbers(name: string, fallback: readonly number[]): readonly number[] {
    const given = this.#values[name];
    if (given === undefined) return fallback;
    const values = String(given).split(",").map(Number);
    if (values.some((value) => !Number.isInteger(value) || value < 0)) {
      refuse(`--${name} must be whole numbers separated by commas, not "${given}"`);
    }
    return values;
  }

  /** Returns an option's comma-separated words, which must be in `known`. The default is all known words. */
  words<Word extends string>(name: string, known: readonly Word[]): readonly Word[] {
    const given = this.#values[name];
    if (given === undefined) return known;
    return String(given)
      .split(",")
      .map((word) => known.find((one) => one === word) ?? refuse(`--${name}: ${known.join(", ")}`));
  }
}
