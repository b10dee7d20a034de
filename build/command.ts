/** Helpers for the scripts that people run: their messages, options, temporary folder and exit code. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

export function say(text: string): void {
  process.stderr.write(`${text}\n`);
}

/** Resolves a path from where the command was typed, because npm runs scripts in the package's root. */
export function typedPath(path: string): string {
  return resolve(process.env["INIT_CWD"] ?? "", path);
}

/** Creates a folder that is removed when the process exits. */
export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "jangada-release-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Runs a script. It exits with 2 and prints `usage` if `readOptions` throws, and exits with 1 if `run` throws. */
export async function runCommand<Options>(
  usage: string,
  readOptions: () => Options,
  run: (options: Options) => Promise<void> | void,
): Promise<void> {
  // Exiting removes the temporary folders.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));
  if (process.argv.includes("--help")) {
    process.stdout.write(`${usage}\n`);
    return;
  }
  let options: Options | undefined;
  try {
    options = readOptions();
    await run(options);
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    say(options === undefined ? `${message}\n\n${usage}` : `failed: ${message}`);
    process.exit(options === undefined ? 2 : 1);
  }
}
