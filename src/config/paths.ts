/**
 * Handles paths that no shell has expanded, because they come from a file, an environment variable or
 * `--flag=VALUE`.
 */
import { closeSync, openSync, readdirSync, readSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { systemCode } from "../../common/errors.ts";

const HOME = /^~(?=$|[\\/])/;
/** Matches unexpanded shell syntax in a path: `~name`, `$HOME`, `${HOME}` and `%APPDATA%`. */
const FOR_A_SHELL = /^~[^/]+|\$\{?[A-Za-z_]\w*\}?|%[A-Za-z_]\w*%/;

/**
 * Returns whether a path such as `~/data`, taken literally, is an existing file or a non-empty directory.
 * Earlier releases did not expand `~` to the home directory, and so stored data in a folder named `~`. An
 * upgraded node must keep using that data.
 */
function isInUse(path: string): boolean {
  try {
    return readdirSync(path).length > 0;
  } catch (error) {
    return systemCode(error) !== "ENOENT";
  }
}

/**
 * Expands a leading `~` to the home directory, unless the literal path is an existing file or a non-empty
 * directory.
 */
export function withHome(path: string): string {
  return HOME.test(path) && !isInUse(path) ? join(homedir(), path.slice(1)) : path;
}

/**
 * Returns a warning if a configured path contains shell syntax that Jangada takes literally. For example,
 * `$HOME/data` in a settings file means a folder that is actually named `$HOME`.
 */
export function warningOfPath(path: string): string | undefined {
  if (HOME.test(path)) {
    if (!isInUse(path)) return undefined;
    return `is read as ${JSON.stringify(resolve(path))}, because that exists; to use the home directory, stop the node and move it to ${JSON.stringify(join(homedir(), path.slice(1)))}`;
  }
  const [part] = FOR_A_SHELL.exec(path) ?? /^["'“”‘’]/.exec(path) ?? [];
  return (
    part &&
    `is read as ${JSON.stringify(resolve(path))}, with ${part} as a part of the name; write the path itself, or begin it with ~/ for the home directory`
  );
}

/**
 * Reads up to `bytesMax + 1` bytes of a file, so that the caller can detect an oversized one. Checking the
 * size would not work for a pipe or device, which may never end. Throws the errors of `node:fs`.
 */
export function readUpTo(path: string, bytesMax: number): Buffer {
  const bytes = Buffer.alloc(bytesMax + 1);
  const file = openSync(path, "r");
  try {
    let length = 0;
    while (length < bytes.length) {
      const read = readSync(file, bytes, length, bytes.length - length, null);
      if (read === 0) break;
      length += read;
    }
    return bytes.subarray(0, length);
  } finally {
    closeSync(file);
  }
}
