/** Creates a simulated disk that never fails and has no latency. Tests use it to see which data survives a power loss. */

import { DiskFaults } from "../faults/disk-faults.ts";
import type { Chance } from "../world/chance.ts";
import { Scope } from "../world/event-queue.ts";
import type { Mount } from "./sim-file-ports.ts";
import type { SimFiles } from "./sim-files.ts";

export function soundMount(files: SimFiles, chance: Chance): Mount {
  const none = async (): Promise<void> => undefined;
  const faults = new DiskFaults(
    () => 0,
    chance,
    () => undefined,
  );
  return { files, faults, scope: new Scope(), wait: none, sleep: none, unit: chance.unit };
}
