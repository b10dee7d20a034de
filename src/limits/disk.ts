/** Bounds on free space and sizes of files, which shrink with a small disk. */
const MIB = 1024 * 1024;

export type DiskBounds = ReturnType<typeof diskBounds>;

export function diskBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    Math.min(mibMax * MIB, Math.floor(totalBytes / divisor));
  const fileBytes = (divisor: number): number => Math.max(1, Math.floor(totalBytes / divisor / MIB)) * MIB;
  return {
    /** Free bytes below which the log and the snapshots give back the room that only makes them faster. */
    tight: part(512, 4),
    /** Free bytes above which a full disk counts as having room again. */
    resume: part(256, 8),
    /** Free bytes below which publishes are refused: those in flight, a checkpoint and a rewritten segment still fit. */
    full: part(192, 10),
    /** Free bytes below which a member takes no entries, if the group can do without it. */
    pause: part(96, 20),
    /** Free bytes below which the reserve is spent, and only commands that free room are taken. */
    last: part(16, 40),
    /** Enough to start, to replay the log and to rewrite a segment whose messages are mostly deleted. */
    reserveBytes: part(48, 16),
    /** The log's size on a tight disk: cutting it must not lift a full disk above `resume`. */
    tightLogBytes: part(16, 160),
    /** Ceilings for the defaults of these settings. A full disk has room to rewrite any message segment. */
    messageSegmentBytes: fileBytes(32),
    logSegmentBytes: fileBytes(64),
    snapshotLogBytes: fileBytes(16),
  };
}
