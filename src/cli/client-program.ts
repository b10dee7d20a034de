/**
 * The entry point of the client commands. It has a bundle of its own, because the whole program is split into many
 * files, and loading each of them takes time.
 */

import { runAndExit, runCommand } from "./base/run-command.js";
import { CLIENT_COMMANDS } from "./client-commands.js";

/** Runs the command line and exits, if it names a client command. Otherwise it does nothing. */
export async function runIfClientCommand([word = "", ...args]: readonly string[]): Promise<void> {
  const command = CLIENT_COMMANDS.find(({ name }) => name === word);
  if (command !== undefined) await runAndExit(() => runCommand(command, args));
}
