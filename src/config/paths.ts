/** Paths as people write them where no shell expands them: in a file, a variable or `--flag=VALUE`. */
import { closeSync, openSync, readdirSync, readSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { systemCode } from "../../common/errors.js";

const HOME = /^~(?=$|[\\/])/;
/** `~name`, `$HOME`, `${HOME}` and `%APPDATA%`. */
const FOR_A_SHELL = /^~[^/]+|\$\{?[A-Za-z_]\w*\}?|%[A-Za-z_]\w*%/;

/** Earlier releases took `~` for a folder's name. A node that left its data there must not start empty elsewhere. */
function isInUse(path: string): boolean {
  try {
    return readdirSync(path).length > 0;
  } catch (error) {
    return systemCode(error) !== "ENOENT";
  }
}

/** A leading `~` is the home directory, unless the path as it is written names a file or a folder with content. */
export function withHome(path: string): string {
  return HOME.test(path) && !isInUse(path) ? join(homedir(), path.slice(1)) : path;
}

/** A warning for a path that a shell would have read differently. */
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
 * The first `bytesMax + 1` bytes of a file, by which the caller tells that it is too large. A pipe or a device has no size
 * to ask for, and may never end. Throws the errors of `node:fs`.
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
