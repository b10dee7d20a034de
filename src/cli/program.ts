/** Dispatches the command line to a command, and prints the help and the version. */

import { ConfigError } from "../base/errors.ts";
import { version } from "../base/runtime/package.ts";
import { inColumns } from "../config/columns.ts";
import { NEWEST_CLUSTER_VERSION } from "../state-machine/cluster-version.ts";
import type { CliCommand } from "./base/command.ts";
import { commandHelp, failed, runAndExit, runCommand } from "./base/run-command.ts";
import { COMMAND_NAMES, loadCommand, loadCommands } from "./commands.ts";

/** Runs the CLI and resolves with the exit code: 0 for success, 1 for a failure, or 2 for a usage error. */
export function runProgram(argv: readonly string[]): Promise<number> {
  return main(argv).catch(failed);
}

/** Runs the CLI, and exits with its code. */
export function runProgramAndExit(argv: readonly string[]): Promise<never> {
  return runAndExit(() => runProgram(argv));
}

async function main(argv: readonly string[]): Promise<number> {
  const [word = "serve", ...rest] = argv;
  if (word === "--help" || word === "-h") return await help([]);
  if (word === "--version" || word === "-v" || word === "version") {
    // Print only the release number on standard output, because scripts compare it. Print the highest cluster
    // version that this release supports on standard error instead.
    const failure = await new Promise((written) => process.stdout.write(`${version()}\n`, written));
    if (!failure) process.stderr.write(`behaviour ${NEWEST_CLUSTER_VERSION}\n`);
    return 0;
  }
  if (word === "help") return await help(rest);
  if (word.startsWith("-")) {
    refuseLateCommand(argv, await loadCommand("serve"));
    return await main(["serve", ...argv]);
  }
  return await runCommand(await loadCommand(word), rest);
}

/**
 * Throws `ConfigError` if a command name follows flags, as in `jangada --url URL topics ls`. The line would
 * otherwise be parsed as flags of `serve`.
 */
function refuseLateCommand(argv: readonly string[], serve: CliCommand): void {
  const takesValue = (flag = ""): boolean =>
    flag.startsWith("--") && Boolean(serve.options?.[flag.slice(2)]?.kind?.placeholder);
  const late = argv.find((word, at) => COMMAND_NAMES.includes(word) && !takesValue(argv[at - 1]));
  if (late !== undefined) throw new ConfigError(`the command comes before its flags: jangada ${late} ...`);
}

/** Prints the help for the program or for one command, and returns exit code 0. */
async function help(words: readonly string[]): Promise<number> {
  const [word] = words;
  process.stdout.write(
    word === undefined ? programHelp(await loadCommands()) : commandHelp(await loadCommand(word)),
  );
  return 0;
}

const COMMAND_COLUMN = 22;

function programHelp(commands: readonly CliCommand[]): string {
  const line = (name: string, summary: string): string =>
    inColumns(`jangada ${name}`, summary, COMMAND_COLUMN);
  return [
    "Jangada is a replicated message broker for MQTT, HTTP and Server-Sent Events.",
    "",
    ...commands.map(({ name, summary }) => line(name, summary)),
    line("--version", "print the version"),
    "",
    "jangada help COMMAND shows the arguments and flags of a command.",
    "Without a command, jangada runs a node, as jangada serve does.",
    "The exit code is 0 for success, 1 for a failure, and 2 for wrong usage.",
    "",
  ].join("\n");
}
