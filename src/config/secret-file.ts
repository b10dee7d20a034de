/** Reads and checks the secret that the nodes of a cluster share, and the one for a login service. No message ever quotes them. */

import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import { systemCode } from "../../common/errors.js";
import { ConfigError } from "../base/errors.js";
import { markedEncoding } from "./encoding.js";

/** A shorter secret could be found by brute force from one captured handshake. */
const SECRET_BYTES_MIN = 16;
/** The file is read whole, and a larger one is probably the wrong file. */
const SECRET_BYTES_MAX = 4_096;

/** Permission bits of the group and of other users. */
const WRITABLE_BY_OTHERS = 0o022;
const READABLE_BY_OTHERS = 0o044;
const WORLD_READABLE = 0o004;

export interface ClusterSecret {
  readonly bytes: Buffer;
  /** One line for the log, or `null`. */
  readonly warning: string | null;
}

/**
 * Reads `--cluster-secret-file`; one line end after the secret is no part of it. Throws `ConfigError` for a file that cannot be read,
 * that others may change, or whose secret is too short. That others may read it is a warning only: that is how containers are given secrets.
 */
export function readClusterSecret(path: string): ClusterSecret {
  const file = { flag: "--cluster-secret-file", path };
  const { content, mode, isOwn } = readProtectedFile(file);
  const bytes = withoutLineEnd(content);
  if (bytes.length < SECRET_BYTES_MIN) {
    throw complaint(
      file,
      `the secret has ${bytes.length} bytes and needs ${SECRET_BYTES_MIN}; make one with: openssl rand -hex 32`,
    );
  }
  const warnings: string[] = [];
  if (isReadableByOthers(mode, isOwn))
    warnings.push(`other accounts may read the cluster secret (mode ${octal(mode)}); chmod 600 it`);
  const hidden = hiddenPartOf(bytes);
  if (hidden !== null)
    warnings.push(
      `the cluster secret ${hidden}, and every byte counts: copy this very file to all nodes, or save it as plain ASCII on all`,
    );
  return { bytes, warning: warnings.join("; ") || null };
}

/** Reads `--login-secret-file`, without the white space around the secret. Throws and warns as `readClusterSecret` does. */
export function readLoginSecret(path: string): { readonly text: string; readonly warning: string | null } {
  const file = { flag: "--login-secret-file", path };
  const { content, mode, isOwn } = readProtectedFile(file);
  const text = content.toString(markedEncoding(content) === "utf-16le" ? "utf16le" : "utf8").trim();
  if (!/^[!-~]+$/.test(text))
    throw complaint(
      file,
      "the secret must be one word in ASCII, to fit a header; make one with: openssl rand -hex 32",
    );
  const warning = `other accounts may read the secret of the login service (mode ${octal(mode)}); chmod 600 it`;
  return { text, warning: isReadableByOthers(mode, isOwn) ? warning : null };
}

function readProtectedFile(file: NamedFile): FileRead {
  const read = readRegularFile(file);
  if ((read.mode & WRITABLE_BY_OTHERS) === 0) return read;
  throw complaint(
    file,
    `other accounts may write it (mode ${octal(read.mode)}); chmod 600 it, or move it to a disk that has file permissions`,
  );
}

/** Bytes that an editor does not show. They stay in the secret: without them a node would lose the peers that run with the same file. */
function hiddenPartOf(secret: Buffer): string | null {
  const encoding = markedEncoding(secret);
  if (encoding === "utf-8") return "begins with a byte-order mark";
  const text = secret.toString("latin1");
  if (encoding !== null || /^\0?([\s!-~]\0)+[!-~]?$/.test(text)) return "is saved as UTF-16";
  return /^[ -~]*[!-~]\s+$/.test(text) ? "ends with a space, a CR or a blank line" : null;
}

/** Group access is fine if the node's user does not own the file, because the node then needs it: Kubernetes mounts secrets that way. */
export function isReadableByOthers(mode: number, isOwn: boolean): boolean {
  return (mode & (isOwn ? READABLE_BY_OTHERS : WORLD_READABLE)) !== 0;
}

interface NamedFile {
  readonly flag: string;
  readonly path: string;
}

function complaint({ flag, path }: NamedFile, reason: string): ConfigError {
  return new ConfigError(`${flag}: ${reason}: ${JSON.stringify(path)}`);
}

function octal(mode: number): string {
  return (mode & 0o777).toString(8).padStart(4, "0");
}

interface FileRead {
  readonly content: Buffer;
  readonly mode: number;
  /** The file belongs to the user that the node runs as. */
  readonly isOwn: boolean;
}

/** The mode is that of the very file that is read. A pipe or a device is not waited for. */
function readRegularFile(named: NamedFile): FileRead {
  let file: number;
  try {
    file = openSync(named.path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (cause) {
    throw complaint(named, whyUnreadable(cause));
  }
  try {
    const { mode, size, uid } = fstatSync(file);
    if ((mode & constants.S_IFMT) !== constants.S_IFREG) throw complaint(named, "it is no file");
    if (size > SECRET_BYTES_MAX) throw complaint(named, `it has more than ${SECRET_BYTES_MAX} bytes`);
    return { content: readFileSync(file), mode, isOwn: uid === process.getuid?.() };
  } catch (cause) {
    throw cause instanceof ConfigError ? cause : complaint(named, whyUnreadable(cause));
  } finally {
    closeSync(file);
  }
}

function whyUnreadable(cause: unknown): string {
  const code = systemCode(cause) || "unreadable";
  return code === "ENOENT" ? "there is no such file" : `the file cannot be read (${code})`;
}

function withoutLineEnd(content: Buffer): Buffer {
  if (content.at(-1) !== 0x0a) return content;
  return content.subarray(0, content.at(-2) === 0x0d ? -2 : -1);
}
