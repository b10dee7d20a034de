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

/** The options given, by name; `switches` take no value. Anything else is refused. */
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

  /** A number of at least `min`. */
  number(name: string, fallback: number, min = 1): number {
    const given = this.#values[name];
    if (given === undefined) return fallback;
    const value = Number(given);
    if (!Number.isFinite(value) || value < min)
      refuse(`--${name} must be a number from ${min}, not "${given}"`);
    return value;
  }

  /** `--seed`, or else the variable TEST_SEED, or else a random seed. */
  seed(): number {
    return this.number("seed", Number(process.env["TEST_SEED"] || Math.floor(Math.random() * 2 ** 32)), 0);
  }

  /** A text that is not empty. */
  text(name: string, fallback: string): string {
    const given = this.#values[name];
    if (given === undefined) return fallback;
    if (given === "") refuse(`--${name} must not be empty`);
    return String(given);
  }

  /** `--old`: the program of another build, given as its file or as its built checkout. */
  oldProgram(): string | undefined {
    if (!this.has("old")) return undefined;
    const given = resolve(this.text("old", ""));
    const isFile = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isFile() === true;
    const program = [given, join(given, "dist", "jangada.js")].find(isFile);
    return program ?? refuse(`--old: ${given} is neither a dist/jangada.js nor a built checkout`);
  }

  /** Numbers separated by commas. */
  numbers(name: string, fallback: readonly number[]): readonly number[] {
    const given = this.#values[name];
    if (given === undefined) return fallback;
    const values = String(given).split(",").map(Number);
    if (values.some((value) => !Number.isInteger(value) || value < 0)) {
      refuse(`--${name} must be whole numbers separated by commas, not "${given}"`);
    }
    return values;
  }

  /** A comma-separated selection of `known`. The default is all of them. */
  words<Word extends string>(name: string, known: readonly Word[]): readonly Word[] {
    const given = this.#values[name];
    if (given === undefined) return known;
    return String(given)
      .split(",")
      .map((word) => known.find((one) => one === word) ?? refuse(`--${name}: ${known.join(", ")}`));
  }
}
