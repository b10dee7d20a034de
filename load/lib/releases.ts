/** Lists the released versions, and builds them for the campaigns. */

import { existsSync, readFileSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { Child } from "./children.js";
import { runCommand, UndoList } from "./commands.js";
import { findProgram, repositoryRoot } from "./paths.js";
import { temporaryDirectory } from "./support.js";

/** The commit of each release, oldest first. */
export const RELEASES: ReadonlyMap<string, string> = new Map([
  ["1.0.0", "33484220"],
  ["1.1.0", "25900700"],
  ["1.2.0", "c60308c5"],
  ["1.3.0", "c3ca9f62"],
]);

/** The release from which this build has to upgrade, and whose programs it has to keep working. */
export const LAST_RELEASE = "1.3.0";

/** Returns the file that Node runs to start a node of a built checkout. */
export function programOf(checkout: string): string {
  return join(checkout, "dist", "jangada.js");
}

/**
 * Resolves with the directory of a built checkout. `source` is the path of one, a release number or a commit of this
 * repository. A release or commit is built in a temporary directory, with this checkout's `node_modules` if
 * that has all its packages.
 */
export async function builtCheckout(source: string): Promise<string> {
  if (existsSync(programOf(source))) return resolve(source);
  const root = repositoryRoot();
  const ref = `${RELEASES.get(source) ?? source}^{commit}`;
  const commit = await runCommand("git", "-C", root, "rev-parse", "--verify", ref).catch(() => {
    throw new Error(
      `"${source}" is neither a built checkout nor a commit or release of this repository; a shallow clone needs git fetch --unshallow`,
    );
  });
  // When the process ends, the directory is removed first, so that git can prune its entry.
  const directory = join(temporaryDirectory("old-build"), "checkout");
  new UndoList().push("git", "-C", root, "worktree", "prune");
  console.log(`building ${source} in ${directory}`);
  await runCommand("git", "-C", root, "worktree", "add", "--detach", directory, commit.trim());
  const npm = async (...args: string[]): Promise<void> => {
    const child = await Child.start(findProgram("npm") ?? "npm", args, { cwd: directory });
    const code = await child.exited;
    if (code !== 0) throw new Error(`the build of ${source} failed with ${code}\n${child.tail}`);
  };
  const modules = join(root, "node_modules");
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  const needed = Object.keys({ ...dependencies, ...devDependencies });
  if (needed.every((name) => existsSync(join(modules, name))))
    symlinkSync(modules, join(directory, "node_modules"));
  else await npm("ci", "--ignore-scripts");
  await npm("run", "build");
  return directory;
}
