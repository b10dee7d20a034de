/**
 * The cluster version identifies the rules by which the state machine decides. A rule changes only with a new
 * version, which the cluster adopts once every member supports it (replica/maintenance/cluster-version-upgrader.ts).
 * Until then, nodes of different releases produce the same results.
 *
 * Below `OLDEST_SERVING_VERSION`, a member only replays its log and upgrades, and replay-rules.ts names the rules
 * that this needs.
 */
import { FatalError } from "../base/errors.ts";

/**
 * The lowest cluster version, which every release supports. A new cluster starts at this version, because it
 * does not know yet which releases its members run.
 */
export const FIRST_CLUSTER_VERSION = 1;
export const NEWEST_CLUSTER_VERSION = 13;
export const OLDEST_SERVING_VERSION = 12;
/** The format version of a batch of commands, unless its contents need a later one (`CommandRules.since`). */
export const BASE_FORMAT_VERSION = 11;

/**
 * A write whose publisher cannot be told of a refusal passes a full backlog, and becomes a dead letter if it cannot
 * be stored. Such letters can be redriven and discarded.
 */
export const REFUSED_LETTERS_SINCE = 13;
/** A shared subscription disconnects a worker that hangs, and does not blame one that leaves properly. */
export const WORKER_TIMEOUTS_SINCE = 13;
/** A shared subscription that an operator has created collects QoS 0 messages too. */
export const QOS0_BACKLOGS_SINCE = 13;
/** Shared subscriptions and consumers count the waiting messages that an operator skips. */
export const SKIP_COUNTS_SINCE = 13;
/** A full backlog keeps only the jobs that it has, and its consumer counts the later ones that retention removes. */
export const LATER_JOBS_SINCE = 13;
/** A consumer that may read its new filters tracks their permissions at once, so a later grant repeats no job. */
export const TRACKED_FILTERS_SINCE = 13;
/** A schema that is set is strict: its formats are enforced, and its patterns have JavaScript's meaning. */
export const STRICT_SCHEMAS_SINCE = 13;

export function unknownClusterVersion(
  code: "command_version" | "store_version",
  clusterVersion: number,
): FatalError {
  return new FatalError(
    code,
    `the cluster was upgraded to a newer release than this node's (it uses cluster version ${clusterVersion}, and this node supports up to ${NEWEST_CLUSTER_VERSION}): start a newer release`,
  );
}
