/** The checks of memory. Every member holds the whole state, so the fullest member decides. */
import { formatBytes } from "../../config/units.js";
import type { Failed } from "../../state-machine/effects.js";
import type { Candidate, Resources } from "./check.js";
import { usedRatioOf } from "./memory-watch.js";
import { THRESHOLDS } from "./thresholds.js";

const { allowances, largeCommandBytes, inFlightRatio, quotaInFlightRatio, quotaBurstRatio } =
  THRESHOLDS.memory;

/** Refuses a session if this process has no memory for its connection. */
export function checkClientMemory({ command, user }: Candidate, { memory }: Resources): Failed | null {
  const detail = command.kind === "open-session" ? memory.lackFor(user) : null;
  return detail === null ? null : memoryFull(detail);
}

/** Refuses growth of the state beyond a member's memory or the user's quota of it. */
export function checkStateMemory(
  candidate: Candidate,
  { memory, ledger, machine }: Resources,
): Failed | null {
  const { needs, user, reservation } = candidate;
  if (needs.memory === null) return null;
  const { kind, bytes, leavesNothing } = needs.memory;
  if (leavesNothing === true && memory.hasFewClients) return null;

  // One member's many clients must not stop shared subscriptions and idempotent publishes in the whole
  // cluster.
  const uses = memory.uses(kind === "passing" ? allowances.session - allowances.passing : 0);
  const fullest = uses.reduce((one, other) => (usedRatioOf(other) > usedRatioOf(one) ? other : one));
  const isFull = usedRatioOf(fullest) >= allowances[kind];
  memory.logChange(fullest, isFull);
  if (isFull) return memoryFull(memory.fullDetail(fullest));
  if (
    bytes > largeCommandBytes &&
    uses.some((use) => use.usedBytes + bytes > allowances.session * use.limitBytes)
  )
    return memoryFull(
      `this request needs ${formatBytes(bytes)} of memory, more than is left; ask for less, or give the nodes more memory`,
    );

  const quotaBytes = leavesNothing ? Number.POSITIVE_INFINITY : memory.quotaLeft(uses, kind, user);
  // One user's large commands at all members at once must not fill the memory between them.
  const burstBytes = (quotaBytes + quotaBurstRatio * fullest.limitBytes) / uses.length;
  if (bytes > Math.min(quotaBytes, burstBytes)) return memoryFull(memory.quotaDetail(user));

  const clusterBytes = Math.min(
    quotaBytes + quotaInFlightRatio * fullest.limitBytes,
    ...uses.map((use) => (allowances[kind] + inFlightRatio) * use.limitBytes - use.usedBytes),
  );
  // Every member and every edge may have as much in flight as this process.
  const capacityBytes = clusterBytes / (uses.length + machine().nodes.edgeCount);
  // The code is not `memory_full`, because reservations are upper bounds and a retry may succeed.
  if (ledger.memoryBytes > capacityBytes || ledger.memoryBytes + bytes > burstBytes)
    return { kind: "failed", code: "overloaded" };
  reservation.memoryBytes = bytes;
  reservation.memoryCapacityBytes = capacityBytes;
  return null;
}

function memoryFull(detail: string): Failed {
  return { kind: "failed", code: "memory_full", detail };
}
