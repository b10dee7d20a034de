/** Gives a test a repository with the files that the release scripts read and change. */
import { execFile, execFileSync } from "node:child_process";
import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

const PATHS = ["build", "packaging", "docs/recipes", "*.md", "package*.json", "clients/js/package.json"];

export function emptyFolder(): string {
  const folder = temporaryDirectory("release");
  onTestFinished(() => removeDirectory(folder));
  return folder;
}

export function git(cwd: string, ...args: string[]): string {
  const author = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgSign=false"];
  return execFileSync("git", [...author, ...args], { cwd, encoding: "utf8" }).trim();
}

/** The copy has no published names, whether or not this checkout has them. */
export function smallCheckout(): string {
  const [root, checkout] = [repositoryRoot(), emptyFolder()];
  const files = git(
    root,
    "ls-files",
    "--cached",
    "--others",
    "--exclude-standard",
    ...PATHS,
    ":!packaging/names.json",
  );
  for (const file of files.split("\n"))
    if (existsSync(join(root, file))) cpSync(join(root, file), join(checkout, file));
  git(checkout, "init", "-q");
  git(checkout, "add", ".");
  git(checkout, "commit", "-qm", "test");
  return checkout;
}

/** Runs a script of build/, and resolves with its exit code and all that it printed. */
export function script(
  cwd: string,
  [name, ...args]: string[],
  env = {},
): Promise<{ code: number; text: string }> {
  return new Promise((resolve) =>
    execFile(
      process.execPath,
      [`build/${name}.ts`, ...args],
      { cwd, env: { ...process.env, ...env } },
      (error, out, err) => resolve({ code: Number(error?.code ?? 0), text: out + err }),
    ),
  );
}
