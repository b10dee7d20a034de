/** Decides which commands a node refuses while its disk is full. */
import type { Command } from "./command.ts";
import { rulesOf } from "./features.ts";

/**
 * Returns whether a command adds stored data. Commands that delete, close or acknowledge stay allowed on a
 * full disk, which could otherwise never be emptied.
 */
export function needsDiskSpace(command: Command): boolean {
  return rulesOf(command).growth.disk(command) === "takes";
}

/** Returns whether a command frees disk space, and may therefore use the last free bytes of a full disk. */
export function freesDiskSpace(command: Command): boolean {
  return rulesOf(command).growth.disk(command) === "frees";
}
