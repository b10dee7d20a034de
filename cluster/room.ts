/** The room on the members' disks. */

/** "full": the member refuses publishes. "paused": it also takes no entries, and serves no clients. */
export type DiskState = "ok" | "full" | "paused";

export interface MemberDisk {
  readonly state: DiskState;
  /** Both 0 when the system does not say. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}
