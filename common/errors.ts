/** Helpers for thrown values, and the remedy that every report of damaged data ends with. */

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

/** A member must not return from a backup: the copy lacks votes and entries that the member acknowledged and that its peers rely on. */
export const DAMAGE_REMEDY =
  "in a cluster remove the member and join with a new --node-id and an empty --data-dir, alone restore the directory from a backup";
