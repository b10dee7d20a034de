/** Brings dist/ up to date before each run, also in watch mode. Tests start the built program, and a node loads its pages and threads from there. */
import { spawnSync } from "node:child_process";
import type { TestProject } from "vitest/node";
import { repositoryRoot } from "../../load/lib/paths.ts";

/** Returns whether the build succeeded. It prints its own errors. */
function build(): boolean {
  return (
    spawnSync(process.execPath, ["build/main.ts"], { cwd: repositoryRoot(), stdio: "inherit" }).status === 0
  );
}

export function setup(project: TestProject): void {
  if (!build()) throw new Error("the build failed");
  // A syntax error must not end watch mode.
  project.onTestsRerun(() => void build());
}
