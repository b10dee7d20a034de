/**
 * Admission checks for disk space. A failed append to the Raft log stops the node, so writes are rejected
 * before the disk is full.
 */
import { COPIES } from "../../../cluster/disk-pressure.ts";
import { freesDiskSpace, needsDiskSpace } from "../../state-machine/disk-space.ts";
import type { Failed } from "../../state-machine/effects.ts";
import { bodyBytes } from "../../state-machine/message.ts";
import type { Needs, ResourcePool } from "../../state-machine/needs.ts";
import type { Candidate, DiskStatus, Resources } from "./check.ts";
import { THRESHOLDS } from "./thresholds.ts";

const FULL: Failed = Object.freeze({ kind: "failed", code: "disk_full" });
const BUSY: Failed = Object.freeze({ kind: "failed", code: "overloaded" });
const QUOTA_USED: Failed = Object.freeze({
  ...FULL,
  detail:
    "the disk is nearly full, and the rest is for users that write less; delete topics, lower their retention, or give the nodes more disk",
});

/** Rejects a command if the data that it would write exceeds its user's remaining disk quota. */
export function checkDiskQuota(candidate: Candidate, { diskQuotas, ledger }: Resources): Failed | null {
  const { command, needs, user, reservation } = candidate;
  const { smallCommandBytes, connectMarginRatio } = THRESHOLDS.disk;
  const isShared = reservation.user !== null;
  if (!(isShared || needs.causedBytes > smallCommandBytes) || !needsDiskSpace(command)) return null;
  const bytes = storedBytesOf(needs);
  const isStoring =
    needs.memory?.kind === "lasting" ||
    needs.writes.some(({ isBrokerInitiated }) => isBrokerInitiated !== true);
  const freeBytes = diskQuotas.freeSpaceOf(user, isStoring ? 1 : connectMarginRatio);
  if (bytes > freeBytes) return isShared && (diskQuotas.freeSpace?.spareBytes ?? 0) > 0 ? QUOTA_USED : FULL;
  const inFlightBytes = isShared ? (ledger.queueOf(user)?.bytes ?? 0) : ledger.causedBytes;
  if (inFlightBytes <= smallCommandBytes) return null;
  // Estimate how many times the data of uncommitted commands will be stored on disk, assuming that they all
  // resemble this command. `COPIES` covers the usual places, such as the Raft log and the message store.
  // Retained, delayed and will messages need extra copies, which count only if per-user quotas apply
  // (`isShared`).
  const copies = COPIES + (isShared ? reservedCopiesOf(needs) : 0);
  return copies * (inFlightBytes + bytes) > COPIES * freeBytes ? BUSY : null;
}

/** Rejects a command if the disk is too full for it. Deletions are accepted for as long as possible. */
export function checkDiskSpace({ command }: Candidate, { disk, ledger }: Resources): Failed | null {
  const status = disk();
  if (diskAcceptsGrowth(status, ledger.bytes)) return null;
  const isRefused =
    status.isPaused || (status.refuses === "all" ? !freesDiskSpace(command) : needsDiskSpace(command));
  return isRefused ? FULL : null;
}

/** Returns whether the disk can accept more data in addition to `pendingBytes` of commands in flight. */
export function diskAcceptsGrowth({ refuses, spareBytes }: DiskStatus, pendingBytes: number): boolean {
  return refuses === "nothing" && COPIES * pendingBytes <= spareBytes;
}

export function storedBytesOf({ causedBytes, writes }: Needs): number {
  let bytes = causedBytes;
  for (const { messages } of writes) for (const message of messages) bytes += bodyBytes(message);
  return bytes;
}

function reservedCopiesOf({ demands }: Needs): number {
  const copies: Partial<Record<ResourcePool, number>> = THRESHOLDS.disk.reservedCopies;
  return demands.reduce((most, { pool, more }) => Math.max(most, more > 0 ? (copies[pool] ?? 0) : 0), 0);
}
