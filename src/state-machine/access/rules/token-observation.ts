/** Applies the command with which a node reports what it has observed of an issuer's tokens. */

import { type CommandResult, DONE, UPGRADE_PENDING } from "../../effects.ts";
import { CLOCK_LEADS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { ObserveTokenCommand } from "../commands.ts";

/** A longer lead is stored as a year, so that the observation ends. */
export const LEAD_MS_MAX = 365 * 86_400_000;

/** Stores an observation. It changes nobody's access, so the revision of the access rules stays the same. */
export function applyObserveToken(
  { access, accessRecords, clusterVersion, timeMs }: State,
  { issuer, observation }: ObserveTokenCommand,
): CommandResult {
  if (clusterVersion < CLOCK_LEADS_SINCE) return UPGRADE_PENDING;
  if (observation.leadMs > LEAD_MS_MAX)
    return { kind: "failed", code: "invalid_request", detail: "a clock's lead is at most a year" };
  const { observations } = access.revocations;
  if (access.issuer(issuer) === undefined || observations.covers(issuer, observation, timeMs)) return DONE;
  // The observations of a removed issuer are dropped here, which keeps the table as small as the list of issuers.
  for (const name of observations.issuers()) {
    if (access.issuer(name) !== undefined) continue;
    observations.set(name, []);
    accessRecords.touchObservations(name);
  }
  observations.add(issuer, observation, timeMs);
  accessRecords.touchObservations(issuer);
  return DONE;
}
