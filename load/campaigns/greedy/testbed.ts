/** Runs each node in a memory cgroup, with a small disk on a loop device. A tmpfs disk would count against the node's memory limit. */

import { mkdirSync, mkdtempSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { missingPrograms, runCommand, UndoList } from "../../lib/commands.ts";
import { LoopbackTestbed, type Place } from "../../lib/testbed.ts";
import { hasMemoryGroups, MemoryGroups } from "../harness/memory-groups.ts";
import { OPERATOR } from "./user.ts";

const MIB = 1024 * 1024;

export interface Confines {
  readonly memoryMib: number;
  readonly diskMib: number;
  /** The built file that the nodes run. The default is this checkout's build. */
  readonly program: string | undefined;
}

/** Returns what this machine lacks for limiting a node's memory and disk, or `null` if it lacks nothing. */
export function confinesUnavailable(): string | null {
  if (!hasMemoryGroups()) return "memory groups (v1) and loop files need root on Linux";
  const missing = missingPrograms("mkfs.ext4", "mount", "umount");
  return missing.length === 0 ? null : `not installed: ${missing.join(", ")}`;
}

export class ConfinedTestbed extends LoopbackTestbed {
  /** The directory of the disk images. It is separate from the logs, which are kept after a violation. */
  readonly #directory = mkdtempSync(join(tmpdir(), "jangada-disks-"));
  readonly #confines: Confines;
  readonly groups = new MemoryGroups();
  readonly #undo = new UndoList();

  constructor(directory: string, confines: Confines) {
    super(directory);
    this.#undo.push("rm", "-rf", "--one-file-system", this.#directory);
    this.#confines = confines;
  }

  override async place(id: number): Promise<Place> {
    const { memoryMib, diskMib, program } = this.#confines;
    const disk = join(this.#directory, `disk-${id}`);
    const image = `${disk}.img`;
    writeFileSync(image, "");
    truncateSync(image, diskMib * MIB);
    mkdirSync(disk);
    await runCommand("mkfs.ext4", "-q", "-F", "-m", "0", "-b", "4096", image);
    await runCommand("mount", "-o", "loop", image, disk);
    this.#undo.push("umount", "-l", disk);
    const place = await super.place(id);
    return {
      ...place,
      http: { ...place.http, login: OPERATOR },
      dataDir: join(disk, "data"),
      launcher: this.groups.add(memoryMib),
      ...(program && { program }),
    };
  }

  /** Removes the disks and the cgroups. Call this only after the nodes have exited. */
  override async close(): Promise<void> {
    await this.groups.close();
    for (const complaint of await this.#undo.run()) console.error(complaint);
  }
}
