/**
 * Reads and validates the cluster secret and the login service secret. Errors and warnings never include the
 * secrets.
 */

import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import { systemCode } from "../../common/errors.ts";
import { ConfigError } from "../base/errors.ts";
import { decodeLeniently, markedEncoding } from "./encoding.ts";
import type { ServeConfig } from "./serve-config.ts";

/**
 * The minimum length of the cluster secret. A shorter one could be brute-forced from one captured handshake.
 */
const SECRET_BYTES_MIN = 16;
/** The maximum size of a secret file, which is read into memory. A larger file is probably the wrong file. */
const SECRET_BYTES_MAX = 4_096;

/** The file mode bits that give write access to the group and to other users. */
const WRITABLE_BY_OTHERS = 0o022;
const READABLE_BY_OTHERS = 0o044;
const WORLD_READABLE = 0o004;

/**
 * A node's cluster secret. It only authenticates connections and join requests. No stored data depends
 * on it, so a rotation changes no data.
 */
export interface ClusterSecret {
  /** The secret with which this node authenticates itself. */
  readonly own: Uint8Array;
  /** The secrets that this node accepts from others: its own, and a second one during a rotation. */
  readonly accepted: readonly Uint8Array[];
}

interface SecretFile {
  readonly bytes: Buffer;
  /** A one-line warning to log about the secret file, or `null` if there is none. */
  readonly warning: string | null;
}

/**
 * Reads the cluster secret files, or returns `null` if there are none. Throws `ConfigError` if they
 * cannot be used.
 */
export function loadClusterSecret(
  config: Pick<ServeConfig, "clusterSecretFile" | "additionalClusterSecretFile">,
  onWarning?: (file: string, warning: string) => void,
): ClusterSecret | null {
  const { clusterSecretFile, additionalClusterSecretFile } = config;
  const additionalFlag = "--additional-cluster-secret-file";
  if (clusterSecretFile === null) {
    if (additionalClusterSecretFile === null) return null;
    throw new ConfigError(`${additionalFlag}: needs --cluster-secret-file`);
  }
  const read = (path: string, flag?: string): Buffer => {
    const { bytes, warning } = readClusterSecret(path, flag);
    if (warning !== null) onWarning?.(path, warning);
    return bytes;
  };
  const own = read(clusterSecretFile);
  const additional =
    additionalClusterSecretFile === null ? own : read(additionalClusterSecretFile, additionalFlag);
  return { own, accepted: additional.equals(own) ? [own] : [own, additional] };
}

/**
 * Reads one cluster secret file, dropping one trailing line ending. Throws `ConfigError` if the file is
 * unreadable or writable by others, or the secret is too short. A file that others can read causes only a
 * warning, because containers commonly get secrets that way.
 */
export function readClusterSecret(path: string, flag = "--cluster-secret-file"): SecretFile {
  const file = { flag, path };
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

/**
 * Reads `--login-secret-file`, without the white space around the secret. Throws `ConfigError` if the file is
 * unreadable or writable by others, or the secret is not one ASCII word. A file that others can read causes
 * only a warning.
 */
export function readLoginSecret(path: string): { readonly text: string; readonly warning: string | null } {
  const file = { flag: "--login-secret-file", path };
  const { content, mode, isOwn } = readProtectedFile(file);
  const text = decodeLeniently(content).trim();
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

/**
 * Returns a warning phrase if the cluster secret contains invisible bytes, such as a byte order mark or
 * trailing space, and otherwise `null`. Those bytes remain part of the secret. Running peers may already use
 * the same file, and would reject a node that stripped them.
 */
function hiddenPartOf(secret: Buffer): string | null {
  const encoding = markedEncoding(secret);
  if (encoding === "utf-8") return "begins with a byte-order mark";
  const text = secret.toString("latin1");
  if (encoding !== null || /^\0?([\s!-~]\0)+[!-~]?$/.test(text)) return "is saved as UTF-16";
  return /^[ -~]*[!-~]\s+$/.test(text) ? "ends with a space, a CR or a blank line" : null;
}

/**
 * Returns whether a secret file's permission bits (`mode`) let other accounts read it. If the node's account
 * does not own the file (`isOwn` is false), only world read permission counts. The node may then need the
 * group permission to read the file at all, as with a secret mounted by Kubernetes.
 */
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
  /** Whether the file is owned by the user that the node runs as. */
  readonly isOwn: boolean;
}

/**
 * Reads a secret file's content and mode from the same file descriptor. Pipes and devices are rejected
 * without blocking.
 */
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
