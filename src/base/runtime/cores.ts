/** The number of cores that this process may use. */
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { posix } from "node:path";

const CGROUPS = "/sys/fs/cgroup";

/** Node 20 counts the cores that the process may run on, but not the quota of its container or service. */
export function usableCores(): number {
  return Math.max(1, Math.min(availableParallelism(), Math.floor(cpuQuota(readOrNothing))));
}

/** In cores, by version 2 or 1 of Linux's control groups; `Infinity` without a quota. `read` gives "" for a missing file. */
export function cpuQuota(read: (path: string) => string): number {
  const ratio = (quota = "", period = ""): number =>
    Number(quota) > 0 && Number(period) > 0 ? Number(quota) / Number(period) : Number.POSITIVE_INFINITY;
  let least = ratio(read(`${CGROUPS}/cpu/cpu.cfs_quota_us`), read(`${CGROUPS}/cpu/cpu.cfs_period_us`));
  // The quota of every group above this process's own applies too.
  for (
    let group = /^0::(\/.*)$/m.exec(read("/proc/self/cgroup"))?.[1] ?? "/";
    ;
    group = posix.dirname(group)
  ) {
    least = Math.min(least, ratio(...read(posix.join(CGROUPS, group, "cpu.max")).split(" ")));
    if (group === "/") return least;
  }
}

function readOrNothing(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
