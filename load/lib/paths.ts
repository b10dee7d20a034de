/** Finds the repository, the built server and the programs that are installed on this machine. */
import { accessSync, constants, existsSync } from "node:fs";
import { delimiter, join } from "node:path";

export function repositoryRoot(): string {
  return join(import.meta.dirname, "..", "..");
}

/** Returns the absolute path of a file of the repository, such as a program that Node runs from its source. */
export function sourceFile(...parts: string[]): string {
  return join(repositoryRoot(), ...parts);
}

/** A built file below `dist/`. Throws with the command that builds it when it is missing. */
export function builtFile(...parts: string[]): string {
  const file = join(repositoryRoot(), "dist", ...parts);
  if (!existsSync(file)) throw new Error(`${file} is missing: run "npm run build" first`);
  return file;
}

/** Full path of a program, or null when this machine does not have it. Looks in PATH and in the sbin directories. */
export function findProgram(name: string): string | null {
  const directories = [...(process.env["PATH"] ?? "").split(delimiter), "/usr/sbin", "/usr/local/sbin"];
  for (const directory of directories) {
    const file = join(directory, name);
    try {
      accessSync(file, constants.X_OK);
      return file;
    } catch {
      // The program is not in this directory, so try the next.
    }
  }
  return null;
}
