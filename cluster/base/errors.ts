/** The stable codes of all replication errors. Callers match on the code, never on the message text. */
import { asError, FatalError, isDiskFull } from "../../common/errors.ts";

export type ClusterErrorCode =
  | "no_leader"
  | "member_exists"
  | "change_pending"
  | "quorum_at_risk"
  | "transfer_failed"
  | "call_timeout"
  | "call_failed"
  | "log_compacted"
  | "log_unavailable"
  | "log_corrupt"
  | "log_diverged"
  | "log_version"
  | "snapshot_corrupt"
  | "directory_locked"
  | "disk_full"
  | "disk_failed"
  | "peer_frame"
  | "peer_port_taken"
  | "peer_listen_failed"
  | "peer_unauthorized"
  | "peer_version"
  | "wrong_cluster"
  | "wrong_node_id"
  | "member_unknown"
  | "member_removed"
  | "member_wiped"
  | "member_outdated"
  | "member_duplicate"
  | "shutdown";

/**
 * An error from the Raft replication layer. `code` is a stable identifier for programs to check, and the
 * message tells an operator how to fix the problem.
 */
export class ClusterError extends Error {
  readonly code: ClusterErrorCode;

  constructor(code: ClusterErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = "ClusterError";
    this.code = code;
  }
}

/** Returns whether `error` means that a snapshot is corrupt, as opposed to a read having failed. */
export function isSnapshotDamage(error: unknown): error is ClusterError {
  return error instanceof ClusterError && error.code === "snapshot_corrupt";
}

/**
 * Converts a file system error to a `ClusterError` with the code `disk_full` or `disk_failed`. `doing`
 * describes the failed operation, for the error message. An existing `ClusterError` or `FatalError` is
 * returned unchanged.
 */
export function toDiskError(error: unknown, doing: string): Error {
  if (error instanceof ClusterError || error instanceof FatalError) return error;
  const detail = asError(error).message;
  if (isDiskFull(error)) {
    return new ClusterError(
      "disk_full",
      `the disk is full (${doing}): free some space and start again: ${detail}`,
      {
        cause: error,
      },
    );
  }
  return new ClusterError("disk_failed", `the disk failed (${doing}): ${detail}`, { cause: error });
}
