/**
 * Decides which optional file formats the message store may write. A snapshot can send a member's files to
 * any other member, so a format is written only once the cluster version says that all of them can read it.
 */

import {
  BACKLOG_FLOORS_SINCE,
  COMPRESSION_SINCE,
  HOLES_SINCE,
  SPARSE_FILES_SINCE,
} from "../state-machine/cluster-version.js";

export interface WritableFormats {
  /** Segments with very large gaps between message positions, and lists of deleted segments as ranges. */
  readonly sparseFiles: boolean;
  /** Compressed segments. */
  readonly compression: boolean;
  /** The record of messages that a repair could not recover. Without it, the file stays damaged. */
  readonly holes: boolean;
  /**
   * The record that some removed messages all had QoS 0, which offline sessions do not receive. Without it, a
   * restarted node reports them to such sessions as lost.
   */
  readonly backlogFloors: boolean;
}

export function writableFormats(clusterVersion: number): WritableFormats {
  return {
    sparseFiles: clusterVersion >= SPARSE_FILES_SINCE,
    compression: clusterVersion >= COMPRESSION_SINCE,
    holes: clusterVersion >= HOLES_SINCE,
    backlogFloors: clusterVersion >= BACKLOG_FLOORS_SINCE,
  };
}
