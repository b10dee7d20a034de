/** A simulated disk without faults or latency, for tests of what a power loss leaves. */
import type { Chance } from "./chance.js";
import { DiskFaults } from "./disk-faults.js";
import { Scope } from "./event-queue.js";
import type { Mount } from "./sim-file-ports.js";
import type { SimFiles } from "./sim-files.js";

export function soundMount(files: SimFiles, chance: Chance): Mount {
  const none = async (): Promise<void> => undefined;
  const faults = new DiskFaults(
    () => 0,
    chance,
    () => undefined,
  );
  return { files, faults, scope: new Scope(), wait: none, sleep: none, unit: chance.unit };
}
