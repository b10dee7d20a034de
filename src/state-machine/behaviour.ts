/**
 * The behaviour is the version of the machine's rules. A rule changes only with the next behaviour, which the group adopts when
 * every member knows it (replica/behaviour-keeper.ts). Until then nodes of two releases give the same results.
 *
 *     1   the first release
 *     2   topics that a publish made end when nothing of them is left; retained messages have more room, and so have sessions for subscriptions and
 *         for messages of QoS 2 that are not released
 *     3   kept sessions have an in-flight table, so that a delivery can have any packet identifier
 *     4   users, grants, limits and issuers; sessions have a login
 *     5   snapshots may have message files with very sparse groups, and ranges of dropped segments
 *     6   a command does nothing after the revocation of its right; logouts; delayed publishes; consumers; presence; edges; a user can take the client id that is its name; a bridge's state
 *         is a topic; a share gives a member only as many messages as its node reports room for, and takes back those that were not sent
 *     7   a command does nothing after its deadline or its connection; the leader dates the entries; the user who takes most loses first;
 *         retention rules; transactions; replies to requests; delays that repeat;
 *         a subscription of a kept session can begin in the past; a login service closes the cluster, and its logins have grants of their own;
 *         the hashes of ended topics outlast their names;
 *         jobs that must wait are set aside, a message is blamed only for its own failures, and time without a leader ends no lease
 *     8   a correction of the clocks changes dates and no duration; what becomes due waits for room; late occurrences keep their order;
 *         every held job gets its probe; the dead letters of a deleted topic are erased; a user's pins are a topic; alarms;
 *         one group of an issuer can be administrators; the records of idempotency keys are grouped by user
 *     9   no duration is stretched for a lag; missed downtime shortens older durations; a schedule remembers its last occurrence;
 *         system topics count separately; a full disk quota restarts silences; only a user's latest pins are stored;
 *         a deletion erases the dead letters of ended topics
 */
import { FatalError } from "../base/errors.js";

/** A new group starts here, because its members may run any release. */
export const FIRST_BEHAVIOUR = 1;
export const NEWEST_BEHAVIOUR = 9;
export const ENDING_TOPICS_SINCE = 2;
export const ROOM_SINCE = 2;
export const INFLIGHT_TABLE_SINCE = 3;
export const ACCESS_SINCE = 4;
export const SPARSE_FILES_SINCE = 5;
export const BRIDGE_STATES_SINCE = 6;
export const DELAYS_SINCE = 6;
export const REVOCATIONS_SINCE = 6;
export const SHARE_WINDOWS_SINCE = 6;
export const CONSUMERS_SINCE = 6;
export const PRESENCE_SINCE = 6;
export const TICKETS_SINCE = 6;
export const EDGES_SINCE = 6;
export const HOLES_SINCE = 7;
export const RETENTION_RULES_SINCE = 7;
export const PAST_SINCE = 7;
export const TRANSACTIONS_SINCE = 7;
export const REQUESTS_SINCE = 7;
export const SCHEDULES_SINCE = 7;
export const FORGOTTEN_NAMES_SINCE = 7;
export const PACKING_SINCE = 7;
export const DEADLINES_SINCE = 7;
export const FAIR_SHARES_SINCE = 7;
export const SET_ASIDE_SINCE = 7;
export const LOGIN_SERVICES_SINCE = 7;
export const CORRECTIONS_SINCE = 8;
export const ADMISSION_SINCE = 8;
export const LATE_OCCURRENCES_SINCE = 8;
export const LASTING_PROBES_SINCE = 8;
export const ERASED_LETTERS_SINCE = 8;
export const PINS_SINCE = 8;
export const ALARMS_SINCE = 8;
export const ADMIN_GROUPS_SINCE = 8;
export const GROUPED_KEYS_SINCE = 8;
export const LATEST_PINS_SINCE = 9;
export const ENDED_TOPIC_ERASURE_SINCE = 9;
export const MAJORITY_TIME_SINCE = 9;
export const LAST_OCCURRENCE_SINCE = 9;
export const ALARM_TOPICS_SINCE = 9;
export const RESTARTED_SILENCES_SINCE = 9;

export function unknownBehaviour(code: "command_version" | "store_version", behaviour: number): FatalError {
  return new FatalError(
    code,
    `the cluster was upgraded to a newer release than this node's (it uses behaviour ${behaviour}, and this node supports up to ${NEWEST_BEHAVIOUR}): start a newer release`,
  );
}
