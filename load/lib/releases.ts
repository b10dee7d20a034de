/** Lists the released versions, and builds them for the campaigns. */

import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { Child } from "./children.ts";
import { runCommand } from "./commands.ts";
import { findProgram, repositoryRoot } from "./paths.ts";

/** The commit of each release, oldest first. */
export const RELEASES: ReadonlyMap<string, string> = new Map([
  ["1.0.0", "33484220"],
  ["1.1.0", "25900700"],
  ["1.2.0", "c60308c5"],
  ["1.3.0", "4dd58367"],
  ["2.0.0", "c59ecb2f"],
]);

/** The release from which this build has to upgrade, and whose programs it has to keep working. */
export const LAST_RELEASE = "2.0.0";

/** Returns the file that Node runs to start a node of a built checkout. */
export function programOf(checkout: string): string {
  return join(checkout, "dist", "jangada.js");
}

/**
 * Resolves with the directory of a built checkout. `source` is the path of one, a release number or a commit of this
 * repository. A commit is built once, with the libraries of its own lock file, and is then kept in the directory that
 * `TEST_BUILDS` names, or else in ~/.cache/jangada-builds.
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
  const cache = process.env["TEST_BUILDS"] ?? join(homedir(), ".cache", "jangada-builds");
  const directory = resolve(cache, commit.slice(0, 8));
  // The marker is written last, so that an interrupted build is repeated.
  const marker = join(directory, ".built");
  if (existsSync(marker)) return directory;

  console.log(`building ${source} in ${directory}`);
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const archive = join(directory, "source.tar");
  await runCommand("git", "-C", root, "archive", "--output", archive, commit.trim());
  await runCommand("tar", "-xf", archive, "-C", directory);
  rmSync(archive);
  const npm = async (...args: string[]): Promise<void> => {
    const child = await Child.start(findProgram("npm") ?? "npm", args, { cwd: directory });
    const code = await child.exited;
    if (code !== 0) throw new Error(`the build of ${source} failed with ${code}\n${child.tail}`);
  };
  await npm("ci", "--ignore-scripts");
  await npm("run", "build");
  writeFileSync(marker, "");
  return directory;
}
