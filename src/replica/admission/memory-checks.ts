/**
 * Admission checks for memory. Every member holds the whole state, so the member with the fullest memory sets
 * the limit.
 */
import { formatExactBytes } from "../../../common/units.ts";
import type { MemoryUse } from "../../base/limits/limits.ts";
import type { Failed } from "../../state-machine/effects.ts";
import type { Growth } from "../../state-machine/needs.ts";
import type { Candidate, Resources } from "./check.ts";
import { usedRatioOf } from "./memory-watch.ts";
import { THRESHOLDS } from "./thresholds.ts";

const { allowances, largeCommandBytes, inFlightRatio, quotaInFlightRatio, quotaBurstRatio, crowdedRatio } =
  THRESHOLDS.memory;

/** Rejects a new session if this process has no memory for its connection. */
export function checkClientMemory(candidate: Candidate, { memory }: Resources): Failed | null {
  if (candidate.command.kind !== "open-session") return null;
  candidate.shortage = memory.clientShortage(candidate.user);
  return candidate.shortage === undefined ? null : memoryFull(memory.clientDetail(candidate.shortage));
}

/** Fails unless every member has memory for more long-lived state of the user, such as a topic. */
export function checkSpareMemory(candidate: Candidate, { memory }: Resources): Failed | null {
  const { user } = candidate;
  if (memory.hasCapacityFor(user)) return null;
  const spareBytes = memory.spareBytes();
  candidate.shortage =
    spareBytes <= 0
      ? { of: "memory", amount: 1 - spareBytes }
      : { of: "memory", amount: 1 - memory.quotaLeft(memory.uses(), "lasting", user), quotaOf: user };
  return { kind: "failed", code: "memory_full" };
}

/**
 * Rejects a command that would grow the state beyond any member's memory limit or the user's memory quota.
 */
export function checkStateMemory(candidate: Candidate, resources: Resources): Failed | null {
  const growth = candidate.needs.memory;
  return growth === null ? null : checkGrowth(growth, candidate, resources);
}

function checkGrowth(
  { kind, bytes, leavesNothing }: Growth,
  candidate: Candidate,
  { memory, ledger, machine }: Resources,
): Failed | null {
  const { user, reservation } = candidate;
  if (leavesNothing === true && memory.hasFewClients) return null;

  // Get each member's memory usage, since the command is rejected if any member is full. The argument is how
  // much of the connections' memory to ignore. Some is ignored for commands that add only short-lived
  // ("passing") state, such as an idempotency key. Otherwise one member with many clients would block those
  // commands for the whole cluster.
  const uses = memory.uses(kind === "passing" ? allowances.session - allowances.passing : 0);
  const fullest = uses.reduce((one, other) => (usedRatioOf(other) > usedRatioOf(one) ? other : one));
  if (usedRatioOf(fullest) >= allowances[kind]) {
    candidate.shortage = { of: "memory", amount: 1 + excessBytes(uses, allowances[kind]) };
    candidate.fullMember = fullest;
    return memoryFull(memory.fullDetail(fullest));
  }
  memory.logChange(fullest, false);
  const lackingBytes = bytes > largeCommandBytes ? bytes + excessBytes(uses, allowances.session) : 0;
  if (lackingBytes > 0) {
    candidate.shortage = { of: "memory", amount: lackingBytes };
    return memoryFull(
      `this request needs ${formatExactBytes(bytes)} of memory, more than is left; ask for less, or give the nodes more memory`,
    );
  }

  const quotaBytes = leavesNothing ? Number.POSITIVE_INFINITY : memory.quotaLeft(uses, kind, user);
  // A user could send large commands to all members at once, and each would see the same unused memory quota.
  // So this member may accept only its share of that quota, plus a margin.
  const burstBytes = (quotaBytes + quotaBurstRatio * fullest.limitBytes) / uses.length;
  if (bytes > Math.min(quotaBytes, burstBytes)) {
    const amount = Math.max(bytes - quotaBytes, (bytes - burstBytes) * uses.length);
    candidate.shortage = { of: "memory", amount, quotaOf: user };
    return memoryFull(memory.quotaDetail(user));
  }

  const clusterBytes = Math.min(
    quotaBytes + quotaInFlightRatio * fullest.limitBytes,
    ...uses.map((use) => (allowances[kind] + inFlightRatio) * use.limitBytes - use.usedBytes),
  );
  // Every member and edge server accepts commands without knowing what the others have accepted. So each may
  // reserve only an equal share of the remaining memory.
  const processes = uses.length + machine().nodes.edgeCount;
  const capacityBytes = clusterBytes / processes;
  // Uncommitted commands have reserved too much memory. Their reservations are worst-case estimates, so there
  // may be room once they are applied. Fail with `overloaded`, which invites a retry, rather than
  // `memory_full`.
  if (ledger.memoryBytes > capacityBytes || ledger.memoryBytes + bytes > burstBytes) {
    const amount =
      processes * Math.max(ledger.memoryBytes - capacityBytes, ledger.memoryBytes + bytes - burstBytes);
    if (usedRatioOf(fullest) >= crowdedRatio) candidate.shortage = { of: "memory", amount, quotaOf: user };
    return { kind: "failed", code: "overloaded" };
  }
  reservation.memoryBytes = bytes;
  reservation.memoryCapacityBytes = capacityBytes;
  return null;
}

/** Returns by how many bytes the worst of the members exceeds this fraction of its memory limit. */
function excessBytes(uses: readonly MemoryUse[], ratio: number): number {
  return Math.max(...uses.map((use) => use.usedBytes - ratio * use.limitBytes));
}

function memoryFull(detail: string): Failed {
  return { kind: "failed", code: "memory_full", detail };
}
