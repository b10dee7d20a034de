/** Admission checks for whether this process can currently get a command into the Raft log. */
import { GROWTH_QUOTA, limits, remainingQuota } from "../../base/limits/limits.ts";
import type { Failed } from "../../state-machine/effects.ts";
import { PUBLISH_RULES, rulesOf } from "../../state-machine/features.ts";
import type { Candidate, Resources } from "./check.ts";
import { THRESHOLDS } from "./thresholds.ts";

const STALLED: Failed = Object.freeze({
  kind: "failed",
  code: "not_ready",
  detail:
    "this node was just stalled for so long that the request may be out of date, so it was not applied; send it again",
});
const QUEUE_FULL: Failed = Object.freeze({ kind: "failed", code: "overloaded" });
const QUEUE_QUOTA_USED: Failed = Object.freeze({
  ...QUEUE_FULL,
  detail:
    "this user has reached its quota of uncommitted writes, where a patch counts as much as the message that it changes; send fewer at once",
});

/**
 * Rejects a command that the current cluster version does not support, because an older member could not
 * decode it.
 */
export function checkClusterVersion({ command }: Candidate, { machine }: Resources): Failed | null {
  return machine().supports(command) ? null : { kind: "failed", code: "upgrade_pending" };
}

/**
 * Rejects a request if this process was just frozen for longer than the request timeout. The request may have
 * been sitting in its socket all that time, and so be past its deadline.
 */
export function checkStall({ command, identity }: Candidate, { unreadMs }: Resources): Failed | null {
  const isExempt =
    command.kind === "publish"
      ? PUBLISH_RULES.outlivesStall?.(command)
      : rulesOf(command).outlivesStall?.(command);
  if (isExempt || (identity === undefined && command.kind !== "open-session")) return null;
  return unreadMs() > limits.submitTimeoutMs ? STALLED : null;
}

export function checkAvailability({ command }: Candidate, { unavailability }: Resources): Failed | null {
  const code = unavailability(command);
  return code === null ? null : { kind: "failed", code };
}

/**
 * Limits the commands that are waiting to be committed. When the queue fills up, the user that is filling it
 * is rejected first.
 */
export function checkQueue({ needs, reservation }: Candidate, resources: Resources): Failed | null {
  const { ledger } = resources;
  const { submitBytesMax, submitCommandsMax } = resources.queueLimits;
  const { user } = reservation;
  reservation.causedBytes = Math.min(needs.causedBytes, THRESHOLDS.queue.causedRatioMax * submitBytesMax);
  // Add up the size of the uncommitted commands, and of the data that they will generate (`causedBytes`). For
  // example, a small JSON patch generates a whole document.
  //
  // Without per-user quotas (`user === null`), patches could thus fill the queue and block ordinary
  // publishes. So generated data is then ignored when checking a command that generates none.
  const usedBytes = ledger.bytes + (user === null && needs.causedBytes === 0 ? 0 : ledger.causedBytes);
  const fullness = Math.max(usedBytes / submitBytesMax, ledger.commands / submitCommandsMax);
  if (user === null) return fullness < 1 ? null : QUEUE_FULL;
  const held = ledger.queueOf(user);
  if (held !== undefined) {
    const bytes = { max: submitBytesMax, used: usedBytes, held: held.bytes };
    const commands = { max: submitCommandsMax, used: ledger.commands, held: held.commands };
    if (remainingQuota(bytes, GROWTH_QUOTA) <= 0 || remainingQuota(commands, GROWTH_QUOTA) <= 0)
      return QUEUE_QUOTA_USED;
  }
  return fullness < THRESHOLDS.queue.sharedFactor ? null : QUEUE_FULL;
}
