/** Loads all of the CLI's commands, for the tests that call or inspect them in their own process. */
import type { CliCommand } from "../../../src/cli/base/command.ts";
import { COMMAND_NAMES, loadCommand, loadCommands } from "../../../src/cli/commands.ts";
import type { Commands } from "../../../src/cli/completion/completion.ts";

const loaded = await loadCommands();

export const ALL_COMMANDS: Commands = { names: COMMAND_NAMES, load: loadCommand };

export function commandNamed(name: string): CliCommand {
  const command = loaded.find((one) => one.name === name);
  if (command === undefined) throw new Error(`there is no command ${name}`);
  return command;
}
