/** Limits the CPU time of running processes with cgroups (v1). */
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isRoot, UndoList } from "../../lib/commands.ts";

const ROOT = "/sys/fs/cgroup/cpu";
const QUOTA = "cpu.cfs_quota_us";
const PERIOD_US = 100_000;
/** Removes the cgroup in `$0`. It lifts the limit and retries, because a killed process needs CPU time to leave its cgroup. */
const REMOVE = `echo -1 > "$0/${QUOTA}"; for _ in $(seq 50); do rmdir "$0" && exit; sleep 0.1; done; exit 1`;

export class CpuGroups {
  readonly #groups: string[] = [];
  readonly #undo = new UndoList();

  /** Limits a process, with all its threads, to this fraction of one core. The kernel's minimum is 0.01. */
  limit(pid: number, share: number): void {
    if (!isRoot() || !existsSync(join(ROOT, QUOTA))) throw new Error("a CPU limit needs root and cgroups v1");
    const group = mkdtempSync(join(ROOT, `jangada-${process.pid}-`));
    this.#groups.push(group);
    this.#undo.push("sh", "-c", REMOVE, group);
    writeFileSync(join(group, "cpu.cfs_period_us"), String(PERIOD_US));
    writeFileSync(join(group, QUOTA), String(Math.round(share * PERIOD_US)));
    writeFileSync(join(group, "cgroup.procs"), String(pid));
  }

  /** Lifts all limits. */
  release(): void {
    for (const group of this.#groups) writeFileSync(join(group, QUOTA), "-1");
  }

  /** Removes the cgroups. Call it after their processes have exited. */
  async close(): Promise<void> {
    for (const complaint of await this.#undo.run()) console.error(complaint);
  }
}
