/** The store's disk over a file system that keeps of names and bytes only what was synced, as POSIX allows it to. Nothing fails on it. */
import type { Disk } from "../../../common/disk.js";
import type { Chance } from "../../sim/chance.js";
import { MountedDisk } from "../../sim/sim-file-ports.js";
import type { SimFiles } from "../../sim/sim-files.js";
import { soundMount } from "../../sim/sound-mount.js";

export function namesDisk(files: SimFiles, chance: Chance): Disk {
  return new MountedDisk(soundMount(files, chance));
}
