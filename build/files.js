/** The paths and file helpers of the build. The build is JavaScript with types in comments, because Node 20 has to run it uncompiled. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export const ROOT = dirname(import.meta.dirname);
export const DIST = join(ROOT, "dist");
export const MODULES = join(ROOT, "node_modules");

/**
 * The files below `base/directory`, as sorted paths from `base`. Hidden files, such as an editor's, are left out.
 * @type {(base: string, directory?: string) => string[]}
 */
export function filesIn(base, directory = "") {
  if (!existsSync(join(base, directory))) return [];
  return readdirSync(join(base, directory), { withFileTypes: true })
    .filter(({ name }) => !name.startsWith("."))
    .flatMap((entry) => {
      const path = directory === "" ? entry.name : `${directory}/${entry.name}`;
      return entry.isDirectory() ? filesIn(base, path) : [path];
    })
    .sort();
}

/**
 * A hash of the names and contents of files. Modification times play no part, because git and `cp` change them.
 * @type {(base: string, files: readonly string[]) => string}
 */
export function hashOf(base, files) {
  const hash = createHash("sha256");
  for (const file of files) {
    const bytes = readFileSync(join(base, file));
    hash.update(`${file}\0${bytes.length}\0`).update(bytes);
  }
  return hash.digest("hex").slice(0, 12);
}

/** @type {(file: string, text: string) => void} */
export function writeText(file, text) {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

/**
 * Writes those files of the checkout whose text differs, and prints their paths.
 * @type {(texts: readonly (readonly [file: string, text: string])[]) => void}
 */
export function writeChanged(texts) {
  for (const [file, text] of texts) {
    const path = join(ROOT, file);
    if (existsSync(path) && readFileSync(path, "utf8") === text) continue;
    writeText(path, text);
    process.stdout.write(`${file}\n`);
  }
}

/** @type {(directory: string) => { name: string, version: string, description?: string, license?: string, author?: string | { name: string }, optionalDependencies?: object }} */
export function manifestOf(directory) {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
}

/**
 * Runs a program in the checkout, and returns its standard output. Its complaints go to standard error.
 * @type {(program: string, ...args: string[]) => string}
 */
export function outputOf(program, ...args) {
  const { error, status, stdout } = spawnSync(program, args, {
    cwd: ROOT,
    encoding: "utf8",
    stdio: ["ignore", "pipe", 2],
  });
  if (error !== undefined) throw new Error(`cannot run ${program}: ${error.message}`);
  if (status !== 0) throw new Error(`${[program, ...args].join(" ")} failed\n${stdout}`.trim());
  return stdout.trim();
}

/**
 * Runs a program in the checkout that may fail, and returns what it printed.
 * @type {(program: string, ...args: string[]) => { isDone: boolean, output: string, errors: string }}
 */
export function attempt(program, ...args) {
  const { error, status, stdout, stderr } = spawnSync(program, args, { cwd: ROOT, encoding: "utf8" });
  return { isDone: status === 0, output: stdout?.trim() ?? "", errors: error?.message ?? stderr.trim() };
}
