/** A copy of the built program with some lines changed, in a directory of its own. */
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
import { repositoryRoot } from "../../../load/lib/paths.js";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import type { Edit, Mutant } from "./mutant.js";

/** The package of the engine: the only one that is ever changed. */
const SCOPE = "@coaty";
const PACKAGE = "consensus.raft";
/** The folders of dist/ that the simulator imports from. */
const SIMULATED = ["clients", "cluster", "common", "load", "src", "test"];

/** Where the simulator of a changed program is, and how to be rid of it. */
export interface ChangedProgram {
  /** As `Worker` takes it. */
  readonly directory: string;
  remove(): void;
}

/** Packages are linked, apart from the engine, which is copied when it is to be changed. */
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

/** One line for each search text of the mutant that is not in the built program exactly once. */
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

/** The mutant must have no `mismatches`. */
export function changedProgram({ edits }: Mutant): ChangedProgram {
  const root = repositoryRoot();
  const base = temporaryDirectory("mutant");
  for (const folder of SIMULATED)
    cpSync(join(root, "dist", folder), join(base, "dist", folder), {
      recursive: true,
      filter: (path) => !path.endsWith(".map"),
    });
  cpSync(join(root, "package.json"), join(base, "package.json"));
  provideModules(
    root,
    join(base, "node_modules"),
    edits.some(({ file }) => file.startsWith("node_modules/")),
  );
  for (const change of edits) apply(base, change);
  return { directory: join(base, "dist", "test", "sim", "runner"), remove: () => removeDirectory(base) };
}
