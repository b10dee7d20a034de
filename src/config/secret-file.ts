/** The secret that nodes of one cluster share: read from its file, checked, and never repeated in a complaint. */
import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import { ConfigError } from "../errors.js";
import { markedEncoding } from "./encoding.js";

/** Shorter secrets could be guessed by whoever has heard one handshake. */
const SECRET_BYTES_MIN = 16;
/** Larger files were not meant: it is read whole. */
const SECRET_BYTES_MAX = 4_096;

/** What others than the owner may do with a file. */
const WRITABLE_BY_OTHERS = 0o022;
const READABLE_BY_OTHERS = 0o044;
const READABLE_BY_EVERYBODY = 0o004;

/** A secret, and what is less than good about its file. */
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
  const { content, mode, isOwn } = readRegularFile(path);
  if ((mode & WRITABLE_BY_OTHERS) !== 0) {
    throw complaint(
      path,
      `others than its owner may write it (mode ${octal(mode)}); chmod 600 it, or move it to a disk that keeps modes`,
    );
  }
  const bytes = withoutLineEnd(content);
  if (bytes.length < SECRET_BYTES_MIN) {
    throw complaint(
      path,
      `the secret has ${bytes.length} bytes and needs ${SECRET_BYTES_MIN}; make one with: openssl rand -hex 32`,
    );
  }
  const warnings: string[] = [];
  if (isReadByStrangers(mode, isOwn))
    warnings.push(`others than its owner may read the cluster secret (mode ${octal(mode)}); chmod 600 it`);
  const hidden = hiddenPartOf(bytes);
  if (hidden !== null)
    warnings.push(
      `the cluster secret ${hidden}, and every byte counts: copy this very file to all nodes, or save it as plain ASCII on all`,
    );
  return { bytes, warning: warnings.join("; ") || null };
}

/** Bytes that an editor does not show. They stay in the secret: without them a node would lose the peers that run with the same file. */
function hiddenPartOf(secret: Buffer): string | null {
  const encoding = markedEncoding(secret);
  if (encoding === "utf-8") return "begins with a byte-order mark";
  const text = secret.toString("latin1");
  if (encoding !== null || /^\0?([\s!-~]\0)+[!-~]?$/.test(text)) return "is saved as UTF-16";
  return /^[ -~]*[!-~]\s+$/.test(text) ? "ends with a space, a CR or a blank line" : null;
}

/** Whose file it is not reads it as one of its group, which then has to be allowed to: Kubernetes hands secrets over like that. Pure. */
export function isReadByStrangers(mode: number, isOwn: boolean): boolean {
  return (mode & (isOwn ? READABLE_BY_OTHERS : READABLE_BY_EVERYBODY)) !== 0;
}

function complaint(path: string, reason: string): ConfigError {
  return new ConfigError(`--cluster-secret-file: ${reason}: ${JSON.stringify(path)}`);
}

function octal(mode: number): string {
  return (mode & 0o777).toString(8).padStart(4, "0");
}

interface FileRead {
  readonly content: Buffer;
  readonly mode: number;
  /** Whether it belongs to the user that the node runs as. */
  readonly isOwn: boolean;
}

/** The mode is that of the very file that is read. A pipe or a device is not waited for. */
function readRegularFile(path: string): FileRead {
  let file: number;
  try {
    file = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (cause) {
    throw complaint(path, reasonOf(cause));
  }
  try {
    const { mode, size, uid } = fstatSync(file);
    if ((mode & constants.S_IFMT) !== constants.S_IFREG) throw complaint(path, "it is no file");
    if (size > SECRET_BYTES_MAX) throw complaint(path, `it has more than ${SECRET_BYTES_MAX} bytes`);
    return { content: readFileSync(file), mode, isOwn: uid === process.getuid?.() };
  } catch (cause) {
    throw cause instanceof ConfigError ? cause : complaint(path, reasonOf(cause));
  } finally {
    closeSync(file);
  }
}

function reasonOf(cause: unknown): string {
  const code = cause instanceof Error && "code" in cause ? String(cause.code) : "unreadable";
  return code === "ENOENT" ? "there is no such file" : `the file cannot be read (${code})`;
}

function withoutLineEnd(content: Buffer): Buffer {
  if (content.at(-1) !== 0x0a) return content;
  return content.subarray(0, content.at(-2) === 0x0d ? -2 : -1);
}
