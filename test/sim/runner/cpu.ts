/** Measures a run's CPU time, which does not depend on how busy the machine is. */

/** Returns the milliseconds of CPU time that this process has used since `begun`. */
export function cpuMsSince(begun: NodeJS.CpuUsage): number {
  const { user, system } = process.cpuUsage(begun);
  return (user + system) / 1_000;
}
