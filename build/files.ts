/** The paths and file helpers of the build. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export const ROOT = dirname(import.meta.dirname);
export const DIST = join(ROOT, "dist");
export const MODULES = join(ROOT, "node_modules");

/** The files below `base/directory`, as sorted paths from `base`. Hidden files, such as an editor's, are left out. */
export function filesIn(base: string, directory: string = ""): string[] {
  if (!existsSync(join(base, directory))) return [];
  return readdirSync(join(base, directory), { withFileTypes: true })
    .filter(({ name }) => !name.startsWith("."))
    .flatMap((entry) => {
      const path = directory === "" ? entry.name : `${directory}/${entry.name}`;
      return entry.isDirectory() ? filesIn(base, path) : [path];
    })
    .sort();
}

/** A hash of the names and contents of files. Modification times play no part, because git and `cp` change them. */
export function hashOf(base: string, files: readonly string[]): string {
  const hash = createHash("sha256");
  for (const file of files) {
    const bytes = readFileSync(join(base, file));
    hash.update(`${file}\0${bytes.length}\0`).update(bytes);
  }
  return hash.digest("hex").slice(0, 12);
}

export function writeText(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

/** Writes those files of the checkout whose text differs, and prints their paths. */
export function writeChanged(texts: readonly (readonly [file: string, text: string])[]): void {
  for (const [file, text] of texts) {
    const path = join(ROOT, file);
    if (existsSync(path) && readFileSync(path, "utf8") === text) continue;
    writeText(path, text);
    process.stdout.write(`${file}\n`);
  }
}

/** The fields of a package.json that the build reads. */
interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly description?: string;
  readonly license?: string;
  readonly author?: string | { name: string };
  readonly optionalDependencies?: object;
}

export function manifestOf(directory: string): Manifest {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
}

/** Runs a program in the checkout, and returns its standard output. Its complaints go to standard error. */
export function outputOf(program: string, ...args: string[]): string {
  const { error, status, stdout } = spawnSync(program, args, {
    cwd: ROOT,
    encoding: "utf8",
    stdio: ["ignore", "pipe", 2],
  });
  if (error !== undefined) throw new Error(`cannot run ${program}: ${error.message}`);
  if (status !== 0) throw new Error(`${[program, ...args].join(" ")} failed\n${stdout}`.trim());
  return stdout.trim();
}

/** Runs a program in the checkout that may fail, and returns what it printed. */
export function attempt(
  program: string,
  ...args: string[]
): { isDone: boolean; output: string; errors: string } {
  const { error, status, stdout, stderr } = spawnSync(program, args, { cwd: ROOT, encoding: "utf8" });
  return { isDone: status === 0, output: stdout?.trim() ?? "", errors: error?.message ?? stderr.trim() };
}
