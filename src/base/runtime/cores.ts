import { availableParallelism } from "node:os";
import { cpuQuota } from "./cgroups.js";

/** Node 20 counts the cores that the process may run on, but not the quota of its container or service. */
export function usableCores(): number {
  return Math.max(1, Math.min(availableParallelism(), Math.floor(cpuQuota())));
}
