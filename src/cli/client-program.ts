/**
 * The entry point of the client commands. It has a bundle of its own, because the whole program is split into many
 * files, and loading each of them takes time.
 */

import { runAndExit, runCommand } from "./base/run-command.ts";
import { CLIENT_COMMANDS } from "./client-commands.ts";

/** If the arguments name a command that only calls a node, such as `pub`, runs it and exits. Otherwise it returns. */
export async function runIfClientCommand([word = "", ...args]: readonly string[]): Promise<void> {
  const command = CLIENT_COMMANDS.find(({ name }) => name === word);
  if (command !== undefined) await runAndExit(() => runCommand(command, args));
}
