/** Decides which commands a node refuses while its disk is full. */
import type { Command } from "./command.js";
import { rulesOf } from "./features.js";

/** Whether a command adds stored data. Deleting, ending and acknowledging stay allowed, or a full disk would stay full. */
export function needsRoom(command: Command): boolean {
  return rulesOf(command).growth.disk(command) === "takes";
}

/** Whether a command is worth the last bytes of a disk. */
export function freesRoom(command: Command): boolean {
  return rulesOf(command).growth.disk(command) === "frees";
}
