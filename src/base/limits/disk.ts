/** The limits that depend on the size of the disk. */

const MIB = 1024 * 1024;

export type DiskBounds = ReturnType<typeof diskBounds>;

/**
 * Returns the free space thresholds and file size limits for a disk of `totalBytes`. They scale down for
 * small disks.
 */
export function diskBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    Math.min(mibMax * MIB, Math.floor(totalBytes / divisor));
  const fileBytes = (divisor: number): number => Math.max(1, Math.floor(totalBytes / divisor / MIB)) * MIB;
  return {
    /**
     * The free disk space below which the node saves space at the cost of speed. For example, it compacts the
     * Raft log sooner and stops preallocating log files.
     */
    tight: part(512, 4),
    /** The free bytes above which a full disk accepts writes again. */
    resume: part(256, 8),
    /**
     * The free disk space below which the disk counts as full and publishes are rejected. The remainder is
     * enough to finish the publishes in flight, save the state, and rewrite one message file.
     */
    full: part(192, 10),
    /**
     * The disk space that the user who writes the most must leave for other users. As the disk fills up, that
     * user's writes are rejected this many bytes before everyone else's, which stop at the `full` threshold.
     */
    shared: part(128, 10),
    /**
     * The free disk space below which a Raft member stops accepting log entries, provided that the cluster
     * can continue without it.
     */
    pause: part(96, 20),
    /**
     * The lowest threshold of free disk space. Below it, the node releases the space that it set aside for
     * emergencies (`reserveBytes`), and accepts only commands that free space.
     */
    last: part(16, 40),
    /**
     * The disk space that a node sets aside so that it can recover from a full disk. It is enough to start,
     * replay the Raft log, and compact one message file. Compacting needs space before it frees any, because
     * it copies the file's remaining messages to a new file.
     */
    reserveBytes: part(48, 16),
    /**
     * The size at which the Raft log is compacted while disk space is low.
     *
     * Publishing stops when free space falls to `full`, and restarts when it rises to `resume`. This size is
     * less than the difference between the two. Otherwise publishing could keep stopping and restarting
     * merely because the log grows and is compacted.
     */
    tightLogBytes: part(16, 160),
    /**
     * On a small disk, these three values cap the default size of a message file, the default size of a Raft
     * log file, and the log's default growth between snapshots.
     *
     * Small files matter because the space of deleted messages is reclaimed by copying the rest of their
     * file. That copy must fit on a nearly full disk.
     */
    messageSegmentBytes: fileBytes(32),
    logSegmentBytes: fileBytes(64),
    snapshotLogBytes: fileBytes(16),
  };
}
