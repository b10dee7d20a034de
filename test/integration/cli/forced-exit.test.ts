/** How a node's process ends when it cannot shut down gracefully. */
import { execFileSync, spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, it } from "vitest";
import { sourceFile } from "../../../load/lib/paths.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { emptyFolder } from "./pseudo-terminal.ts";

/** Starts to open `path`, forces the exit, and returns how the process ended. */
function exitWhileOpening(path: string) {
  const script = `
    import { open } from "node:fs";
    const { forceExit } = await import(process.argv[1]);
    open(process.argv[2], "r", () => undefined);
    await forceExit(1);`;
  const args = ["--input-type=module", "--eval", script, sourceFile("src/cli/serve/forced-exit.ts"), path];
  const { status, signal } = spawnSync(process.execPath, args, { timeout: PATIENCE_MS });
  return { status, signal };
}

it("a process whose file operations complete exits with the given code", () => {
  expect(exitWhileOpening(process.execPath)).toEqual({ status: 1, signal: null });
});

it("a process with a file operation that never completes kills itself", (context) => {
  context.skip(process.platform === "win32", "Windows has no mkfifo");
  // Opening a named pipe blocks until another process opens its other end, like a call to a hung disk.
  const pipe = join(emptyFolder(), "pipe");
  execFileSync("mkfifo", [pipe]);
  expect(exitWhileOpening(pipe)).toEqual({ status: null, signal: "SIGKILL" });
});
