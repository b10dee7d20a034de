/**
 * The rules of the state machine that changed up to `OLDEST_SERVING_VERSION`, each with the cluster version from
 * which it holds. A member serves no clients at an earlier version, but it still replays log entries that were
 * committed then. It has to reach the same state as a member whose checkpoint already includes those entries.
 *
 * Other code must not depend on these versions, which test/tidy/cluster-versions.test.ts checks.
 */

/** A topic that was created or configured explicitly is marked, so that it is not removed once it is empty. */
export const ENDING_TOPICS_SINCE = 2;
/** The limits are higher for retained messages, and for a session's subscriptions and unreleased QoS 2 messages. */
export const HIGHER_LIMITS_SINCE = 2;

/** A new persistent session has an in-flight table, so that a delivery can use any packet identifier. */
export const INFLIGHT_TABLE_SINCE = 3;

/** A client may create the topic on which a mosquitto bridge reports its state. */
export const BRIDGE_STATES_SINCE = 6;
/**
 * The will message of a removed or blocked user is not published. Another user can take over such a user's client
 * id, or the client id that equals its own name.
 */
export const REVOCATIONS_SINCE = 6;
/** A shared subscription assigns a subscriber only as many messages as its node reports capacity for. */
export const SHARED_WINDOWS_SINCE = 6;

/**
 * A batch can have a deadline, and a connection that was taken over is remembered for its last publishes. The
 * clock correction of a delay is capped. After a restore, presences are released when the new cluster starts.
 */
export const DEADLINES_SINCE = 7;
/**
 * Data is charged to the user who created it, and limits affect the largest user first. Expired retained messages
 * are removed with every batch, and the permission to pull a consumer's jobs is stricter.
 */
export const FAIR_QUOTAS_SINCE = 7;
/** The hashes of removed empty topics are kept after their names are dropped. */
export const FORGOTTEN_NAMES_SINCE = 7;
/** Jobs that must wait are set aside, and time without a leader expires no lease. */
export const SET_ASIDE_SINCE = 7;

/**
 * Due messages and will messages wait for free disk space, users share what the patches of a batch may copy, and a
 * transaction whose writes contradict each other is rejected.
 */
export const ADMISSION_SINCE = 8;
/** Dates are kept apart from log time, so that a clock correction changes dates but not durations. */
export const CORRECTIONS_SINCE = 8;
/** Deleting a topic erases the dead letters that were made of its messages. */
export const ERASED_LETTERS_SINCE = 8;
/** The records of idempotency keys are grouped by user. */
export const GROUPED_KEYS_SINCE = 8;
/** Every job that a consumer holds back is eventually retried as a probe. */
export const LASTING_PROBES_SINCE = 8;
/** Late occurrences of schedules and late delayed messages keep their order, can expire, and say when they were due. */
export const LATE_OCCURRENCES_SINCE = 8;
/** The topics that store users' pins can be created. */
export const PINS_SINCE = 8;

/** More former tags of event ids are kept, because a crash with unsynced entries changes the tag too. */
export const DEFERRED_SYNC_SINCE = 9;
/** Deleting a topic that no longer exists still erases its dead letters. */
export const ENDED_TOPIC_ERASURE_SINCE = 9;
/** A schedule stores its last occurrence, and does not repeat it after the clocks are set back. */
export const LAST_OCCURRENCE_SINCE = 9;
/** Alarms ignore late readings. */
export const LATE_READINGS_SINCE = 9;
/** Only a user's latest pins are stored, and they are deleted with the user. */
export const LATEST_PINS_SINCE = 9;
/** Durations are no longer extended while log time lags, and intervals follow a small correction of the date. */
export const MAJORITY_TIME_SINCE = 9;
/** Alarms track the gaps in a topic's field, in order to detect that it is missing. */
export const MISSING_FIELDS_SINCE = 9;
/** The limit on the number of topics applies separately to ordinary topics and to system topics. */
export const TOPIC_POOLS_SINCE = 9;

/** Sessions, shared subscriptions and consumers record the messages that they drop, and what else a trace needs. */
export const DROPS_SINCE = 10;
/** Messages record their publisher. */
export const PUBLISHERS_SINCE = 10;
/** An alarm records the time of its reading, which its message gives if the reading is old. */
export const READING_TIMES_SINCE = 10;
/** Wildcard schedules and intervals keep running after the clocks are set back. */
export const WILDCARD_SCHEDULES_SINCE = 10;

/** A shared subscription counts the messages that it drops. */
export const DROP_COUNTS_SINCE = 11;
/** The alarm condition `is missing` knows more words for no value, such as `UNDEF`. */
export const NO_VALUE_WORDS_SINCE = 11;
/** A late reading that is less than a minute old can raise an alarm. */
export const RECENT_READINGS_SINCE = 11;
/** A presence records the tokens of its connections, so that a revocation can end it. */
export const REVOKED_TOKENS_SINCE = 11;
/** The unconfirmed deliveries of bridges and webhooks are recorded, and so are the ends of shared subscriptions. */
export const UNCONFIRMED_SINCE = 11;

/** The lead of an issuer's clock, and whether its tokens have ids, are recorded for revocations. */
export const CLOCK_LEADS_SINCE = 12;
/** A consumer whose backlog is full refuses publishes to its topics, unless it is set to drop. */
export const FULL_BACKLOGS_SINCE = 12;
/** A connection that was taken over is remembered with its process, until that process closes it. */
export const HANDOVERS_SINCE = 12;
/** Idle automatic topics can be evicted with their messages. */
export const IDLE_TOPICS_SINCE = 12;
/** An alarm's duration can pass between the own times of readings. */
export const OWN_TIMES_SINCE = 12;
/** A new webhook gets the alarms that are raised. */
export const RAISED_ALARMS_SINCE = 12;
/** Client certificates can be revoked, and an identity records its chain. */
export const REVOKED_CERTIFICATES_SINCE = 12;
/** Only named workers pull jobs, a reply needs a write grant, and a delayed message's key belongs to its user. */
export const SAFE_ACCESS_SINCE = 12;
/** Topics can have schemas, and a batch that was checked against other schemas than the current ones is skipped. */
export const SCHEMAS_SINCE = 12;
/**
 * A shared subscription has a backlog on disk and dead letters, keeps what its workers may not read, and can be
 * created and moved by an operator. A consumer's messages wait for a permission too.
 */
export const STORED_GROUPS_SINCE = 12;
/** Alarms respect units, and `unavailable` clears none. */
export const UNUSABLE_VALUES_SINCE = 12;
