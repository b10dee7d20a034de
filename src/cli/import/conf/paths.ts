/**
 * Finds and reads the files that mosquitto.conf names, also when it is read outside its container or from a
 * copy.
 */
import { statSync } from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { systemCode } from "../../../../common/errors.ts";
import { formatExactBytes } from "../../../../common/units.ts";
import { limits } from "../../../base/limits/limits.ts";
import { decodeText } from "../../../config/encoding.ts";
import { readUpTo } from "../../../config/paths.ts";

/** The error for a missing, unreadable or invalid input file. Its message states the cause and the remedy. */
export class UnusableFile extends Error {}

/**
 * Returns whether `path` does not exist. A path in an inaccessible directory counts as existing, so that the
 * later error mentions permissions.
 */
function isMissing(path: string): boolean {
  try {
    statSync(path);
    return false;
  } catch (error) {
    return systemCode(error) !== "EACCES";
  }
}

/**
 * Resolves a path `written` in mosquitto.conf to an absolute path. If it does not exist as written, tries
 * likely locations relative to `main`, the path of mosquitto.conf.
 */
export function locate(written: string, main: string): string {
  const folder = dirname(resolve(main));
  const parts = written.split(/[\\/]/);
  const root = parts.findIndex((part) => part.toLowerCase() === "mosquitto");
  const below = parts.slice(root + 1);
  const guesses = isAbsolute(written) ? [] : [join(folder, written)];
  // Look for the file relative to mosquitto.conf, assuming one of the usual directory layouts. The Docker
  // image has /mosquitto/config next to /mosquitto/data, and Debian has everything under /etc/mosquitto.
  if (root !== -1 && below[0] === "config") guesses.push(join(folder, ...below.slice(1)));
  if (root !== -1) guesses.push(join(folder, ...below));
  if (root === 1) guesses.push(join(folder, "..", ...below));
  return [resolve(written), ...guesses].find((path) => !isMissing(path)) ?? resolve(written);
}

const CAUSES: Readonly<Record<string, string>> = {
  ENOENT: "does not exist; correct the path, or copy it there from mosquitto's machine or container",
  EACCES: "may not be read by this account; run the import and the node with an account that may, as by sudo",
  EISDIR: "is a folder; name the file in it",
  ENOTDIR: "is not a folder; correct the path",
};

export function unusableFileError(path: string, error: unknown): UnusableFile {
  const code = systemCode(error);
  return new UnusableFile(`${path} ${CAUSES[code] ?? `cannot be read (${code}); check the path`}`);
}

/** Reads a file. Throws `UnusableFile` if it is unreadable or larger than `bytesMax`. */
export function readFileBytes(path: string, bytesMax: number = limits.accessDocumentBytesMax): Buffer {
  let bytes: Buffer;
  try {
    const stats = statSync(path);
    bytes = readUpTo(path, stats.isFile() ? Math.min(stats.size, bytesMax) : bytesMax);
  } catch (error) {
    throw unusableFileError(path, error);
  }
  if (bytes.length <= bytesMax) return bytes;
  throw new UnusableFile(
    `${path} is larger than ${formatExactBytes(bytesMax)}; check that it is the right file`,
  );
}

/**
 * Reads a text file and converts its line endings to LF. Throws `UnusableFile` if it is
 * unreadable or cannot be decoded.
 */
export function readText(path: string, bytesMax?: number): string {
  const text = decodeText(readFileBytes(path, bytesMax), (fault) => new UnusableFile(`${path}: ${fault}`));
  if (text.includes("\0")) throw new UnusableFile(`${path} is not text; check that it is the right file`);
  return text;
}
