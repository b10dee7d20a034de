/** Builds admission control on a real state machine. It has plenty of disk and memory unless a test sets a limit. */
import { limits } from "../../src/base/limits/limits.ts";
import { silentLogger } from "../../src/base/runtime/logger.ts";
import { AdmissionControl } from "../../src/replica/admission/admission.ts";
import type { Resources } from "../../src/replica/admission/check.ts";
import { Ledger } from "../../src/replica/admission/ledger.ts";
import { MemoryWatch, type MemoryWatchOptions } from "../../src/replica/admission/memory-watch.ts";
import { DiskQuotas } from "../../src/replica/disk/disk-quotas.ts";

export interface TestAdmission extends Resources {
  readonly admission: AdmissionControl;
  /** Reserves capacity for a command and, if it is admitted, records it as in flight, as the submitter would. */
  readonly admit: AdmissionControl["reserve"];
}

export function admissionOf(
  machine: Resources["machine"],
  options: Partial<Resources & MemoryWatchOptions> = {},
): TestAdmission {
  const memory = { nodeId: "1", limitBytes: 1e15, peers: () => new Map(), logger: silentLogger };
  const resources: Resources = {
    machine,
    ledger: new Ledger(),
    memory: new MemoryWatch({ ...memory, ...options, machine }),
    diskQuotas: new DiskQuotas({ machine, freeSpace: () => undefined }),
    disk: () => ({ refuses: "nothing", isPaused: false, spareBytes: 1e15 }),
    unavailability: () => null,
    unreadMs: () => 0,
    fullSignal: { refused: () => undefined },
    topicsMax: 1e6,
    queueLimits: limits,
    ...options,
  };
  const admission = new AdmissionControl(resources);
  return {
    ...resources,
    admission,
    admit(command, login) {
      const result = admission.reserve(command, login);
      if (result.kind === "reserved") resources.ledger.add(result);
      return result;
    },
  };
}
