/**
 * Moves a finished build into dist/. The program and its pages go to dist/program/HASH, whose content never changes. Renaming dist/jangada.js,
 * which imports that directory, then switches builds in one step. The client and the other files are replaced one by one.
 */

import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { refusalOfNode } from "../src/base/runtime/node-version.ts";
import { DIST, filesIn, hashOf, writeText } from "./files.ts";
import { traceHints } from "./trace-hints.ts";

const ENTRY = "jangada.js";
const THREAD_ENTRY = "embed/jangada-thread.js";
const PROGRAMS = join(DIST, "program");
/** The hash of the sources in the first line, then the files that were made of them. */
const STAMP = ".built";
/** How long a replaced program is kept. A process loads all its chunks and pages while it starts. */
const KEEP_MS = 60 * 60 * 1_000;

function published(file: string): string {
  try {
    return readFileSync(join(DIST, file), "utf8");
  } catch {
    return "";
  }
}

export function isBuilt(sources: string): boolean {
  const [built, ...files] = published(STAMP).split("\n");
  return built === sources && files.every((file) => existsSync(join(DIST, file)));
}

export function removeExpired(directory: string, isUnused: (name: string) => boolean): void {
  for (const name of readdirSync(directory).filter(isUnused)) {
    const path = join(directory, name);
    const found = statSync(path, { throwIfNoEntry: false });
    if (found !== undefined && Date.now() - found.mtimeMs > KEEP_MS)
      rmSync(path, { recursive: true, force: true });
  }
}

/**
 * Returns the command's first script. It checks the version of Node before it imports the `program`, whose syntax an
 * older Node could not parse.
 */
function entryScript(program: string): string {
  return `#!/usr/bin/env node
${refusalOfNode}
const refusal = refusalOfNode(process.versions.node);
if (refusal === null) import("${program}");
else {
  console.error(refusal);
  process.exitCode = 1;
}
`;
}

/** Starts the time that the present program is kept for. */
function retireProgram() {
  const [path] = /program\/\w+(?=\/)/.exec(published(ENTRY)) ?? [];
  if (path !== undefined && existsSync(join(DIST, path)))
    utimesSync(join(DIST, path), new Date(), new Date());
}

export function publish(stage: string, program: string, sources: string): void {
  const hash = hashOf(program, filesIn(program));
  // A package gets only the present program.
  writeText(join(stage, "program", ".npmignore"), `/*\n!/${hash}\n`);
  renameSync(program, join(stage, "program", hash));
  const files = new Set([...filesIn(stage), "program/.npmignore", THREAD_ENTRY, ENTRY]);
  writeText(join(stage, ENTRY), entryScript(`./program/${hash}/dist/jangada.js`));
  const hints = traceHints(`../program/${hash}`);
  writeText(join(stage, THREAD_ENTRY), `import "../program/${hash}/dist/thread.js";\n${hints}`);
  chmodSync(join(stage, ENTRY), 0o755);
  writeText(join(stage, STAMP), [sources, ...files].join("\n"));

  // The stamp goes first and returns last, so a build that is killed in between is repeated.
  rmSync(join(DIST, STAMP), { force: true });
  retireProgram();
  for (const file of [...files, STAMP]) {
    mkdirSync(dirname(join(DIST, file)), { recursive: true });
    renameSync(join(stage, file), join(DIST, file));
  }
  for (const file of filesIn(DIST)) {
    if (!files.has(file) && !file.startsWith("program/")) rmSync(join(DIST, file), { force: true });
  }
  removeExpired(PROGRAMS, (name) => name !== hash);
}
