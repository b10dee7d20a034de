/** The requests that surround a backup: asking for its size, and telling the cluster how it ended. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { asError } from "../../../common/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { BACKUP_CAUSE_LENGTH_MAX } from "../../services/backup/backup-file.ts";
import { noteWarning } from "../base/output.ts";
import { call } from "../remote/api.ts";
import { requestOnce, SILENCE_MS_MAX, withRetryAfter } from "../remote/http.ts";

export function estimateAt(base: URL): Promise<Wire.BackupEstimate> {
  const shape = { bytes: "number", eventId: "string", disks: "array" } as const;
  return withRetryAfter(() =>
    call<Wire.BackupEstimate>(base, "GET backup/estimate", shape, { responseMsMax: limits.backupStallMs }),
  );
}

/** Has the cluster record the time of the backup. A failure is only a warning, because the backup is good. */
export async function confirm(base: URL): Promise<void> {
  try {
    await withRetryAfter(() => requestOnce(base, { method: "POST", path: "backup/confirm" }));
  } catch (failure) {
    noteWarning(`the backup is good, but the node has not recorded its time: ${asError(failure).message}`);
  }
}

/**
 * Has the cluster list the failure as a problem, since nobody watches a scheduled backup. It never rejects,
 * because the command is about to fail with the original error.
 */
export async function reportFailure(base: URL, failure: unknown): Promise<void> {
  const body = { cause: asError(failure).message.slice(0, BACKUP_CAUSE_LENGTH_MAX) };
  await call(base, "POST backup/failure", {}, { body, responseMsMax: SILENCE_MS_MAX }).catch(() => undefined);
}
