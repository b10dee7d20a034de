/** Limits a process's total memory with a cgroup (v1). */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isRoot, UndoList } from "../../lib/commands.ts";
import { waitUntil } from "../../lib/support.ts";
import { afterShell } from "../faults/tool-testbed.ts";

const ROOT = "/sys/fs/cgroup/memory";
const MIB = 1024 * 1024;

export function hasMemoryGroups(): boolean {
  return isRoot() && existsSync(join(ROOT, "memory.limit_in_bytes"));
}

export class MemoryGroups {
  readonly #groups: string[] = [];
  readonly #undo = new UndoList();

  /** Creates a cgroup, and returns the launcher command that runs a program in it. */
  add(limitMib: number): readonly string[] {
    const group = join(ROOT, `jangada-${process.pid}-${this.#groups.length}`);
    mkdirSync(group);
    this.#groups.push(group);
    this.#undo.push("rmdir", group);
    const withSwap = [join(group, "memory.memsw.limit_in_bytes")].filter(existsSync);
    for (const file of [join(group, "memory.limit_in_bytes"), ...withSwap])
      writeFileSync(file, String(limitMib * MIB));
    return afterShell(`echo $$ > ${join(group, "cgroup.procs")}`);
  }

  /** The resident memory of the fullest cgroup. It excludes the page cache, which the kernel can reclaim. */
  get usedMib(): number {
    return Math.max(0, ...this.eachUsedMib);
  }

  /** The resident memory of each cgroup, in the order in which the cgroups were added. */
  get eachUsedMib(): number[] {
    return this.#read("memory.stat").map((text) => Number(/^rss (\d+)/m.exec(text)?.[1]) / MIB);
  }

  get hasKilled(): boolean {
    return this.#read("memory.oom_control").some((text) => /^oom_kill [1-9]/m.test(text));
  }

  async close(): Promise<void> {
    // Wait until the cgroup is empty, because a process that was just killed may still be in it.
    await waitUntil(() => this.#read("cgroup.procs").join("") === "", 30_000);
    for (const complaint of await this.#undo.run()) console.error(complaint);
  }

  #read(file: string): string[] {
    return this.#groups.map((group) => readFileSync(join(group, file), "utf8"));
  }
}
