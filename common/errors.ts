/** Helpers that classify thrown values, and `FatalError`, which stops a node. */

/** Returns the thrown value if it is an `Error`, or else a new `Error` with the value as its message. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

/** Returns the error's `code` ("EIO", "ENOSPC", ...), or "" if it has none. */
export function systemCode(error: unknown): string {
  if (!(error instanceof Error) || !("code" in error)) return "";
  return typeof error.code === "string" ? error.code : "";
}

export function isDiskFull(error: unknown): boolean {
  return ["ENOSPC", "EDQUOT"].includes(systemCode(error));
}

/**
 * Returns whether a system error means that stored data is missing or unreadable. File systems with their own
 * checksums report corruption as EBADMSG or EUCLEAN.
 */
export function isUnreadableDataError(error: unknown): boolean {
  return ["EIO", "ENOENT", "EBADMSG", "EUCLEAN"].includes(systemCode(error));
}

/**
 * Returns whether a read failed because the stored data is corrupt or unreadable, as opposed to a transient
 * cause such as running out of file descriptors.
 */
export function isDamage(error: unknown): boolean {
  if (isUnreadableDataError(error) || systemCode(error).endsWith("_corrupt")) return true;
  return systemCode(error) === "disk_failed" && isUnreadableDataError(asError(error).cause);
}

/** Resolves with the result of `read`, or with `null` if it fails because of corrupt or unreadable data. */
export function unlessDamaged<T>(read: Promise<T>): Promise<T | null> {
  return read.catch((error: unknown) => {
    if (isDamage(error)) return null;
    throw error;
  });
}

/**
 * The standard advice at the end of error messages about damaged data. A backup may be restored only to a
 * standalone node. A restored cluster member would forget Raft votes and log entries that it has
 * acknowledged, and on which its peers rely.
 */
export const DAMAGE_REMEDY =
  "in a cluster, remove the member and join again with a new --node-id and an empty --data-dir; for a single node, restore a backup";

/**
 * An error that prevents the node from starting or continuing, such as a port in use, a locked directory or a
 * corrupt log. The process prints one line and exits with code 1.
 */
export class FatalError extends Error {
  readonly code: string;

  constructor(code: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = "FatalError";
    this.code = code;
  }
}

/**
 * Throws `FatalError` with code `invariant` if `condition` is false. The check is also active in production,
 * because stopping is safer than serving wrong data.
 */
export function assertInvariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw invariantError(message);
}

/**
 * Creates the error for a violated invariant. Use it in hot paths instead of `assertInvariant`, whose message
 * argument is built even when the check passes.
 */
export function invariantError(message: string): FatalError {
  return new FatalError("invariant", message);
}
