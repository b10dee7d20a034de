/** Finds the npm packages whose code is shipped inside the program and its pages. */
import { join, resolve } from "node:path";
import { MODULES } from "./files.js";

/** The packages that clients/assemble.ts copies files from. */
const IN_PAGES = ["preact", "uplot", "eventsource-parser", "@fastify/swagger-ui"];
/** The program loads this package's binary without its JavaScript. The binary's own package has no licence file. */
const AS_BINARY = "@node-rs/argon2";
const PACKAGE_DIRECTORY = /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;

/**
 * Returns the files of which some code is in a bundle. `directory` is the one in which esbuild ran.
 * @type {(directory: string, metafile: import("esbuild").Metafile) => string[]}
 */
export function bundledFiles(directory, { outputs }) {
  return Object.values(outputs).flatMap(({ inputs }) =>
    Object.entries(inputs).flatMap(([file, { bytesInOutput }]) =>
      bytesInOutput > 0 ? resolve(directory, file) : [],
    ),
  );
}

/**
 * Returns the directories of the packages that the bundled `files` come from, of those that the pages use, and of Argon2.
 * @type {(files: readonly string[]) => string[]}
 */
export function bundledPackages(files) {
  const inProgram = files.flatMap((file) => PACKAGE_DIRECTORY.exec(file)?.[0] ?? []);
  return [...new Set([...inProgram, ...[...IN_PAGES, AS_BINARY].map((name) => join(MODULES, name))])];
}
