/**
 * The default size limits, as docs/internals/state.md#the-default-size-limit gives them. Like removal-rules.ts, this
 * works with bounds, and objects only to what is wrong for every size between them.
 */
import type { DisksProfile } from "../profile.ts";

/** What the simulator knows of a member's disk during one round of retention under the default limits. */
export interface DiskRound {
  readonly profile: DisksProfile;
  readonly fileBytes: number;
  readonly totalBytes: number;
  /** The least space that other programs left for messages during the round. */
  availableBytes: number;
  /** Whether nothing was published, changed or removed in the member's last few rounds, and nothing is in this one. */
  isQuiet: boolean;
}

/** Upper bounds for the disk space of each kind of topic, before a round's removals. */
export interface Sizes {
  readonly ordinary: number;
  readonly ruled: number;
  readonly budgeted: number;
}

/** Returns a lower bound for the size limit. Any of the profile's disks may be that of the smallest member. */
function limitMin({ profile, fileBytes }: DiskRound): number {
  return Math.max(profile.limitBytesMin, (Math.min(...profile.sizes) - fileBytes) / 5);
}

/** Returns how large all messages together become before free space is short, on a disk with `availableBytes`. */
export function spaceLimit(totalBytes: number, availableBytes: number): number {
  return Math.max(availableBytes / 2, availableBytes - totalBytes / 10);
}

function spaceMin(disk: DiskRound, { budgeted }: Sizes): number {
  const { profile, fileBytes, totalBytes, availableBytes } = disk;
  const ofSmallest = 0.9 * (Math.min(...profile.sizes) - fileBytes);
  return Math.max(
    budgeted + profile.limitBytesMin,
    Math.min(spaceLimit(totalBytes, availableBytes), ofSmallest),
  );
}

function isShort(disk: DiskRound, sizes: Sizes): boolean {
  return sizes.ordinary + sizes.ruled + sizes.budgeted > spaceMin(disk, sizes);
}

/** Returns why a topic outside budgets may not lose messages to the size limits, or `null` if it may. */
export function objectionToEviction(disk: DiskRound, sizes: Sizes, hasRule: boolean): string | null {
  if (disk.isQuiet) return "the history shrinks although nothing was published";
  if (!hasRule && (sizes.ordinary > limitMin(disk) || isShort(disk, sizes))) return null;
  // Other topics and their backlogs take at most a tenth of the space from those with a rule.
  const space = spaceMin(disk, sizes) - sizes.budgeted;
  if (hasRule && sizes.ruled + Math.min(sizes.ordinary, space / 10) > space) return null;
  return `the ${hasRule ? "disk" : "default limit"} has room for ${JSON.stringify(sizes)}`;
}

/** Returns a lower bound for the limit on backlogs. */
export function backlogLimitMin(disk: DiskRound, sizes: Sizes): number {
  const sharedBytes = spaceMin(disk, sizes) - sizes.ruled - sizes.budgeted;
  return Math.min(Math.max(disk.profile.limitBytesMin, limitMin(disk) / 2), Math.max(0, sharedBytes / 2));
}
