/** Helpers for thrown values, the error that stops a node, and the remedy that every report of damaged data ends with. */

/** The thrown value as an `Error`; any other value becomes the message of a new one. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

/** The error's code ("EIO", "ENOSPC", ...); "" when it has none. */
export function systemCode(error: unknown): string {
  if (!(error instanceof Error) || !("code" in error)) return "";
  return typeof error.code === "string" ? error.code : "";
}

export function isDiskFull(error: unknown): boolean {
  return ["ENOSPC", "EDQUOT"].includes(systemCode(error));
}

/** Whether the system cannot give stored bytes back. File systems with checksums of their own use the last two codes. */
export function isUnreadable(error: unknown): boolean {
  return ["EIO", "ENOENT", "EBADMSG", "EUCLEAN"].includes(systemCode(error));
}

/** Whether a read failed because of the stored bytes, and not for a passing reason such as a lack of descriptors. */
export function isDamage(error: unknown): boolean {
  if (isUnreadable(error) || systemCode(error).endsWith("_corrupt")) return true;
  return systemCode(error) === "disk_failed" && isUnreadable(asError(error).cause);
}

/** Resolves with `null` when the read meets damage. */
export function unlessDamaged<T>(read: Promise<T>): Promise<T | null> {
  return read.catch((error: unknown) => {
    if (isDamage(error)) return null;
    throw error;
  });
}

/** A member must not return from a backup: the copy lacks votes and entries that the member acknowledged and that its peers rely on. */
export const DAMAGE_REMEDY =
  "in a cluster, remove the member and join again with a new --node-id and an empty --data-dir; for a single node, restore a backup";

/** The node cannot go on or cannot start (port taken, directory locked, log corrupt): exit code 1 and one line. */
export class FatalError extends Error {
  readonly code: string;

  constructor(code: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = "FatalError";
    this.code = code;
  }
}

/** Stays on in production: stopping is safer than serving wrong data. Throws `FatalError` with code `invariant`. */
export function assertInvariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw invariantError(message);
}

/** For checks that run for every entry: `assertInvariant` would build the message even when the check passes. */
export function invariantError(message: string): FatalError {
  return new FatalError("invariant", message);
}
