/**
 * The cluster version identifies the rules by which the state machine decides. A rule changes only with a new
 * version, which the cluster adopts once every member supports it (replica/maintenance/cluster-version-upgrader.ts).
 * Until then, nodes of different releases produce the same results.
 *
 * What each version added:
 *
 * 1. The first release.
 * 2. Auto-created topics are removed once they are empty. The limits are higher for retained messages, and
 *    for a session's subscriptions and unreleased QoS 2 messages.
 * 3. Persistent sessions have an in-flight table, so that a delivery can use any packet identifier.
 * 4. Users, grants, limits and token issuers. Sessions store their client's identity.
 * 5. Snapshots may contain message files with very sparse groups, and ranges of dropped segments.
 * 6. Logouts, delayed publishes, consumers, presence and edges. A command is rejected once its permission is
 *    revoked. A user can take over the client id that equals its name. A bridge's state is published to a
 *    topic. A shared subscription assigns a member only as many messages as the member's node reports
 *    capacity for, and takes back unsent ones.
 * 7. Retention rules, transactions, request-reply and schedules. A command has no effect after its deadline
 *    or the end of its connection. The leader timestamps log entries. Limits affect the largest user first. A
 *    persistent session's subscription can replay history. A login service turns access control on, and its
 *    identities carry their own grants. Hashes of removed empty topics are kept after their names are
 *    dropped. Jobs that must wait are set aside, a message uses up attempts only for its own failures, and
 *    time without a leader expires no lease.
 * 8. Alarms. A clock correction changes dates but not durations. Due messages wait for free disk space. Late
 *    occurrences of schedules keep their order. Every held job is eventually retried as a probe. The dead
 *    letters of a deleted topic are erased. A user's pins are stored in a topic. One group of a token issuer
 *    can be administrators. Idempotency key records are grouped by user.
 * 9. Durations are no longer extended while log time lags. Downtime that is detected late shortens older
 *    durations. A schedule stores its last occurrence. System topics are counted separately. A full disk
 *    quota restarts silence timers. Only a user's latest pins are stored. A deletion also erases the dead
 *    letters of removed empty topics. The tag of event ids changes after a crash with unsynced entries.
 *    Alarms ignore late readings. Readings can be imported. Webhooks can have a preset.
 *    Alarms detect missing fields.
 * 10. Wildcard schedules keep running after the clocks are set back. Messages record their publisher, which
 *    a new permission reveals. A token can carry its own grants. A session records the messages that it
 *    dropped. An alarm message gives the time of an old reading.
 * 11. `is missing` knows more words for no value, such as `UNDEF`.
 *    A late reading that is less than a minute old can raise an alarm. Deny rules. Tokens can be revoked,
 *    and an identity records its token's id and time. An issuer can forbid delayed messages. A shared
 *    subscription can keep the order of each topic.
 *    Traces know which deliveries of bridges and webhooks are unconfirmed, and where shared subscriptions ended.
 * 12. A connection that was taken over is remembered with its process, until that process closes it.
 *    Idle automatic topics can be evicted with their messages. A consumer whose backlog is full refuses
 *    publishes to its topics, unless it is set to drop. A shared subscription has a backlog on disk and dead
 *    letters, keeps what its workers may not read, and can be created and moved by an operator. A consumer's
 *    messages wait for a permission too. Topics can have schemas, and a batch that was checked against other
 *    schemas than the current ones is skipped. An alarm's duration can pass between the own times of readings.
 *    Alarms respect units, and `unavailable` clears none. A new webhook gets the alarms that are raised.
 */
import { FatalError } from "../base/errors.js";

/**
 * The lowest cluster version, which every release supports. A new cluster starts at this version, because it
 * does not know yet which releases its members run.
 */
export const FIRST_CLUSTER_VERSION = 1;
export const NEWEST_CLUSTER_VERSION = 12;
export const OLDEST_SERVING_VERSION = 11;
export const ENDING_TOPICS_SINCE = 2;
export const HIGHER_LIMITS_SINCE = 2;
export const INFLIGHT_TABLE_SINCE = 3;
export const ACCESS_SINCE = 4;
export const SPARSE_FILES_SINCE = 5;
export const BRIDGE_STATES_SINCE = 6;
export const DELAYS_SINCE = 6;
export const REVOCATIONS_SINCE = 6;
export const SHARED_WINDOWS_SINCE = 6;
export const CONSUMERS_SINCE = 6;
export const PRESENCE_SINCE = 6;
export const TICKETS_SINCE = 6;
export const EDGES_SINCE = 6;
export const HOLES_SINCE = 7;
export const RETENTION_RULES_SINCE = 7;
export const HISTORY_SINCE = 7;
export const TRANSACTIONS_SINCE = 7;
export const REQUESTS_SINCE = 7;
export const SCHEDULES_SINCE = 7;
export const FORGOTTEN_NAMES_SINCE = 7;
export const COMPRESSION_SINCE = 7;
export const DEADLINES_SINCE = 7;
export const FAIR_QUOTAS_SINCE = 7;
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
export const TOPIC_POOLS_SINCE = 9;
export const RESTARTED_SILENCES_SINCE = 9;
export const BACKLOG_FLOORS_SINCE = 9;
export const DEFERRED_SYNC_SINCE = 9;
export const LATE_READINGS_SINCE = 9;
export const IMPORTS_SINCE = 9;
export const PRESETS_SINCE = 9;
export const MISSING_FIELDS_SINCE = 9;
export const READING_TIMES_SINCE = 10;
export const WILDCARD_SCHEDULES_SINCE = 10;
export const PUBLISHERS_SINCE = 10;
export const DROPS_SINCE = 10;
export const PUBLISHER_PERMISSION_SINCE = 10;
export const TOKEN_GRANTS_SINCE = 10;
export const DISCONNECT_REASONS_SINCE = 10;
export const RECENT_READINGS_SINCE = 11;
export const NO_VALUE_WORDS_SINCE = 11;
export const DENY_RULES_SINCE = 11;
export const REVOKED_TOKENS_SINCE = 11;
export const ORDERED_SHARES_SINCE = 11;
export const UNCONFIRMED_SINCE = 11;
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
