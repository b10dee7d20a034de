/** Reads CPU and memory limits from Linux cgroups v1 and v2. The limits of all ancestor cgroups apply too. */
import { readFileSync } from "node:fs";
import { posix } from "node:path";

const ROOT = "/sys/fs/cgroup";
const UNLIMITED = Number.POSITIVE_INFINITY;

/** Returns a file's text, or "" if it is missing. */
type ReadFile = (path: string) => string;

/** The CPU quota in cores; `Infinity` without one. */
export function cpuQuota(read: ReadFile = readIfPresent): number {
  const ratio = (quota = "", period = ""): number =>
    Number(quota) > 0 && Number(period) > 0 ? Number(quota) / Number(period) : UNLIMITED;
  return Math.min(
    ...groupFolders("cpu", read).map((folder) =>
      ratio(read(`${folder}/cpu.cfs_quota_us`), read(`${folder}/cpu.cfs_period_us`)),
    ),
    ...groupFolders("", read).map((folder) => ratio(...read(`${folder}/cpu.max`).split(" "))),
  );
}

/**
 * Returns the memory in bytes above which the kernel kills or throttles the process, or `Infinity` without a
 * limit. The soft limit of cgroups v1 is ignored, because a process may exceed it.
 */
export function memoryLimit(read: ReadFile = readIfPresent): number {
  const limits = [
    ...groupFolders("memory", read).flatMap((folder) => [
      read(`${folder}/memory.limit_in_bytes`),
      // The hierarchical limit includes ancestor cgroups that are not visible from inside a container.
      /^hierarchical_memory_limit (\d+)$/m.exec(read(`${folder}/memory.stat`))?.[1],
    ]),
    ...groupFolders("", read).flatMap((folder) => [
      read(`${folder}/memory.max`),
      read(`${folder}/memory.high`),
    ]),
  ];
  return Math.min(...limits.map((text) => Number(text) || UNLIMITED));
}

/**
 * Returns the soft memory limits of cgroups v1, in bytes. Docker and ECS call such a limit a memory
 * reservation.
 */
export function memoryReservations(read: ReadFile = readIfPresent): number[] {
  return groupFolders("memory", read).map((folder) => Number(read(`${folder}/memory.soft_limit_in_bytes`)));
}

/**
 * Returns the directories of this process's cgroup and of all its ancestors. `controller` is "" for cgroups
 * v2.
 */
function groupFolders(controller: string, read: ReadFile): string[] {
  const lines = [...read("/proc/self/cgroup").matchAll(/^\d+:([^:]*):(\/.*)$/gm)];
  const own = lines.find(([, controllers = ""]) => controllers.split(",").includes(controller))?.[2] ?? "/";
  const folders = [posix.join(ROOT, controller)];
  for (let group = own; group !== "/"; group = posix.dirname(group))
    folders.push(posix.join(ROOT, controller, group));
  return folders;
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
