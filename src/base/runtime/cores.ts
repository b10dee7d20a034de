import { availableParallelism } from "node:os";
import { cpuQuota } from "./cgroups.ts";

/**
 * Returns the number of CPU cores that the process can use. It also applies the CPU quotas of ancestor cgroups,
 * which `availableParallelism` can miss.
 */
export function usableCores(): number {
  return Math.max(1, Math.min(availableParallelism(), Math.floor(cpuQuota())));
}
