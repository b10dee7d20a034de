/** Copies the source to a separate directory, and edits the copy to add a deliberate bug. */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import type { Edit, Mutant } from "./mutant.ts";

/** The npm scope of the consensus engine, which is the only dependency that a planted bug may change. */
const SCOPE = "@coaty";
const PACKAGE = "consensus.raft";
/** The folders and files that the simulator loads. */
const SIMULATED = [
  "clients",
  "cluster",
  "common",
  "load",
  "src",
  "test",
  "package.json",
  "dist/schema-validator.cjs",
];

/** The location of a changed program's simulator, and a function that deletes the copy. */
export interface ChangedProgram {
  /** The directory of the simulator, as passed to `Worker`. */
  readonly directory: string;
  remove(): void;
}

/** Links the packages into the copy. The consensus engine is copied instead if the planted bug changes it. */
function provideModules(root: string, to: string, isEngineChanged: boolean): void {
  const from = join(root, "node_modules");
  if (!isEngineChanged) {
    symlinkSync(from, to);
    return;
  }
  mkdirSync(join(to, SCOPE), { recursive: true });
  for (const name of readdirSync(from)) if (name !== SCOPE) symlinkSync(join(from, name), join(to, name));
  for (const name of readdirSync(join(from, SCOPE))) {
    const [source, target] = [join(from, SCOPE, name), join(to, SCOPE, name)];
    if (name === PACKAGE) cpSync(source, target, { recursive: true, dereference: true });
    else symlinkSync(source, target);
  }
}

/** Returns an error line for each of the mutant's search texts that does not occur exactly once in the source. */
export function mismatches({ edits }: Mutant): string[] {
  return edits.flatMap(({ file, find }) => {
    const path = join(repositoryRoot(), file);
    if (!existsSync(path)) return [`${file} does not exist`];
    const times = readFileSync(path, "utf8").split(find).length - 1;
    return times === 1 ? [] : [`${file} has this ${times} times, not once: ${JSON.stringify(find)}`];
  });
}

function apply(base: string, { file, find, replace }: Edit): void {
  const path = join(base, file);
  writeFileSync(path, readFileSync(path, "utf8").split(find).join(replace));
}

/** Copies the source and applies the mutant's edits. Check the mutant with `mismatches` first. */
export function changedProgram({ edits }: Mutant): ChangedProgram {
  const root = repositoryRoot();
  const base = temporaryDirectory("mutant");
  for (const name of SIMULATED) cpSync(join(root, name), join(base, name), { recursive: true });
  provideModules(
    root,
    join(base, "node_modules"),
    edits.some(({ file }) => file.startsWith("node_modules/")),
  );
  for (const change of edits) apply(base, change);
  return { directory: join(base, "test", "sim", "runner"), remove: () => removeDirectory(base) };
}
