/**
 * The cluster version identifies the rules by which the state machine decides. A rule changes only with a new
 * version, which the cluster adopts once every member supports it (replica/maintenance/cluster-version-upgrader.ts).
 * Until then, nodes of different releases produce the same results.
 *
 * Below `OLDEST_SERVING_VERSION`, a member only replays its log and upgrades, and replay-rules.ts names the rules
 * that this needs. The later versions added:
 *
 * 12. A connection that was taken over is remembered with its process, until that process closes it.
 *    Idle automatic topics can be evicted with their messages. A consumer whose backlog is full refuses
 *    publishes to its topics, unless it is set to drop. A shared subscription has a backlog on disk and dead
 *    letters, keeps what its workers may not read, and can be created and moved by an operator. A consumer's
 *    messages wait for a permission too. Topics can have schemas, and a batch that was checked against other
 *    schemas than the current ones is skipped. An alarm's duration can pass between the own times of readings.
 *    Alarms respect units, and `unavailable` clears none. A new webhook gets the alarms that are raised.
 */
import { FatalError } from "../base/errors.ts";

/**
 * The lowest cluster version, which every release supports. A new cluster starts at this version, because it
 * does not know yet which releases its members run.
 */
export const FIRST_CLUSTER_VERSION = 1;
export const NEWEST_CLUSTER_VERSION = 12;
export const OLDEST_SERVING_VERSION = 11;
export const HANDOVERS_SINCE = 12;
export const RECORDED_EXPIRING_SINCE = 12;
export const IDLE_TOPICS_SINCE = 12;
export const FULL_BACKLOGS_SINCE = 12;
export const STORED_GROUPS_SINCE = 12;
export const SAFE_ACCESS_SINCE = 12;
export const REVOKED_CERTIFICATES_SINCE = 12;
export const CLOCK_LEADS_SINCE = 12;
export const SCHEMAS_SINCE = 12;
export const OWN_TIMES_SINCE = 12;
export const UNUSABLE_VALUES_SINCE = 12;
export const RAISED_ALARMS_SINCE = 12;

export function unknownClusterVersion(
  code: "command_version" | "store_version",
  clusterVersion: number,
): FatalError {
  return new FatalError(
    code,
    `the cluster was upgraded to a newer release than this node's (it uses cluster version ${clusterVersion}, and this node supports up to ${NEWEST_CLUSTER_VERSION}): start a newer release`,
  );
}
