/** Runs system commands such as `ip` and `mount`, and undoes their effects at exit. */
import { execFile, execFileSync } from "node:child_process";
import { hookExit } from "./children.ts";
import { findProgram } from "./paths.ts";

/** Runs a program and resolves with its output. Rejects with its error output. */
export function runCommand(program: string, ...args: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(findProgram(program) ?? program, args, (error, printed, complaint) => {
      if (error === null) resolve(printed);
      else reject(new Error(`${program} ${args.join(" ")}: ${complaint.trim() || error.message}`));
    });
  });
}

/** The programs that this machine lacks. */
export function missingPrograms(...names: readonly string[]): readonly string[] {
  return names.filter((name) => findProgram(name) === null);
}

/** Returns whether this process runs as root, which it needs to create namespaces and mounts. */
export function isRoot(): boolean {
  return process.getuid?.() === 0;
}

type Undo = readonly [program: string, ...args: string[]];

/** Clean-up commands that run in reverse order, either in `run` or synchronously when the process exits. */
export class UndoList {
  readonly #undos: Undo[] = [];
  readonly #atExit = (): void => {
    for (const [program, ...args] of this.#undos.splice(0).reverse()) {
      try {
        execFileSync(findProgram(program) ?? program, args, { stdio: "ignore" });
      } catch {
        // An earlier clean-up command may have removed the resource.
      }
    }
  };

  constructor() {
    hookExit();
    process.once("exit", this.#atExit);
  }

  push(...undo: Undo): void {
    this.#undos.push(undo);
  }

  /** Runs the commands, and resolves with the error messages of those that failed. */
  async run(): Promise<readonly string[]> {
    process.removeListener("exit", this.#atExit);
    const complaints: string[] = [];
    for (const [program, ...args] of this.#undos.splice(0).reverse()) {
      await runCommand(program, ...args).catch((error: Error) => complaints.push(error.message));
    }
    return complaints;
  }
}
