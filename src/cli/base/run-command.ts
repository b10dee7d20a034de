/** Runs one command or prints its help, and turns errors into a one-line message and an exit code. */

import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { ConfigError, FatalError } from "../../base/errors.ts";
import type { CliCommand } from "./command.ts";
import { endOnBrokenOutput, endWith, note, noteFailure } from "./output.ts";

/** Runs `task`, and exits with its code once the output is written. */
export async function runAndExit(task: () => Promise<number>): Promise<never> {
  endOnBrokenOutput();
  return await endWith(await task().catch(failed));
}

/** Runs `command` with the arguments that follow its name, and resolves with the exit code. */
export async function runCommand(command: CliCommand, args: readonly string[]): Promise<number> {
  const asksForHelp = args.slice(0, endOfFlags(args)).some((flag) => flag === "--help" || flag === "-h");
  if (!asksForHelp) return await command.run(args);
  process.stdout.write(commandHelp(command));
  return 0;
}

function endOfFlags(argv: readonly string[]): number {
  const end = argv.indexOf("--");
  return end === -1 ? argv.length : end;
}

/** Reports the error of a command, and returns the exit code: 2 for a usage error, and otherwise 1. */
export function failed(error: unknown): number {
  if (error instanceof ConfigError) {
    note(error.message);
    return 2;
  }
  if (error instanceof JangadaError) noteFailure(error);
  else if (error instanceof FatalError) note(`${error.code}: ${error.message}`);
  else note(`internal: ${error instanceof Error ? error.message.replaceAll("\n", " ") : String(error)}`);
  return 1;
}

export function commandHelp({ usage, summary, details }: CliCommand): string {
  const sentence = `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`;
  return `jangada ${usage}\n\n${sentence}\n\n${details()}\n`;
}
