/**
 * The named schemas of /openapi.json, by openapi-typescript. `npm run suite snippets -- wire --update` writes this file.
 * Hash of the schemas and these types: 0d0fc56e0ab6b4561154561961a0641dd73317fd4cbcfb7d01a1a8ce4602dbe5
 */
export interface components {
    schemas: {
        /** The message payload. */
        readonly JsonPayload: unknown;
        readonly Published: {
            readonly topic: string;
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly id: string;
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly offset: number;
            /** A Unix timestamp in milliseconds. */
            readonly timestamp: number;
        };
        readonly PublishedBatch: {
            readonly topic: string;
            readonly count: number;
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly firstId: string;
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly lastId: string;
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly firstOffset: number;
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly lastOffset: number;
        };
        readonly Delayed: {
            readonly topic: string;
            /** The key that identifies the delayed message among its user's in the topic. Use it to replace or cancel the message. */
            readonly key: string;
            /** When the message will next be published, in milliseconds since 1970. */
            readonly due: number;
            /** The schedule's repeat interval, such as `10m`. */
            readonly every?: string;
            /** The schedule's cron expression. */
            readonly cron?: string;
            /** The time zone in which `cron` is evaluated. */
            readonly zone?: string;
        };
        readonly PublishedRecords: {
            readonly topic: string;
            readonly ids: readonly string[];
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly firstOffset: number;
            readonly timestamp: number;
            /** The user's rate limits, if there are any, for sizing the next batch. Zero means unlimited. */
            readonly rateLimit?: {
                readonly publishesPerSecond: number;
                readonly bytesPerSecond: number;
            };
        };
        readonly PublishedSeparately: {
            /** The result of each line. If there are fewer results than lines, send the other lines again. */
            readonly results: readonly (components["schemas"]["Published"] | components["schemas"]["Problem"])[];
            /** The user's rate limits, if there are any, for sizing the next batch. Zero means unlimited. */
            readonly rateLimit?: {
                readonly publishesPerSecond: number;
                readonly bytesPerSecond: number;
            };
        };
        readonly Problem: {
            readonly type: string;
            readonly title: string;
            readonly status: number;
            readonly code: "invalid_topic" | "invalid_filter" | "invalid_request" | "invalid_cursor" | "forbidden" | "login_required" | "login_failed" | "not_authorized" | "user_exists" | "last_administrator" | "user_not_found" | "grant_not_found" | "deny_rule_not_found" | "issuer_not_found" | "revocation_not_found" | "revocations_full" | "access_full" | "upgrade_pending" | "quota_exceeded" | "rate_limited" | "misdirected_request" | "topic_not_found" | "topic_exists" | "session_not_found" | "session_displaced" | "too_many_sessions" | "consumer_not_found" | "consumer_exists" | "consumer_changed" | "consumer_pushed" | "job_not_found" | "job_queued" | "job_undeliverable" | "too_many_consumers" | "share_not_found" | "alarm_not_found" | "too_many_alarms" | "rule_not_found" | "too_many_rules" | "invalid_payload" | "invalid_schema" | "schema_conflict" | "schema_not_found" | "too_many_schemas" | "message_not_found" | "retained_not_found" | "retained_not_json" | "precondition_failed" | "lease_lost" | "delayed_not_found" | "no_reply" | "client_not_connected" | "not_found" | "method_not_allowed" | "upgrade_required" | "payload_too_large" | "batch_too_large" | "too_many_topics" | "too_many_connections" | "too_many_subscriptions" | "retained_full" | "delayed_full" | "retention_full" | "idempotency_conflict" | "unsupported_media_type" | "not_acceptable" | "member_unknown" | "member_exists" | "member_removed" | "change_pending" | "quorum_at_risk" | "give_up_refused" | "transfer_failed" | "no_leader" | "outcome_unknown" | "not_ready" | "overloaded" | "disk_full" | "memory_full" | "shutting_down" | "internal";
            readonly detail: string;
            /** For status 412, the part of the transaction that failed, such as `if[0]`. */
            readonly part?: string;
            /** For `precondition_failed`, the topic whose condition was not met. */
            readonly topic?: string;
            /** For `precondition_failed`, the current version of the retained message, or null if there is none. */
            readonly version?: string | null;
        };
        readonly RetainedPage: {
            readonly messages: readonly components["schemas"]["Envelope"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly Envelope: {
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly id: string;
            readonly topic: string;
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly offset: number;
            /** A Unix timestamp in milliseconds. */
            readonly timestamp: number;
            /** The payload as a string, if it is valid UTF-8. JSON payloads are not parsed. */
            readonly payload?: string;
            /** The payload in base64, if it is not valid UTF-8. */
            readonly payloadBase64?: string;
            readonly contentType?: string;
            /** True if the publisher set the retain flag, and otherwise omitted. */
            readonly retain?: boolean;
            /** Who published the message. Present only with `publisher=true`, and null if none was recorded. */
            readonly publisher?: components["schemas"]["Publisher"] | null;
            /** The user who published this retained message, if its topic or its payload's `user` has that name, and otherwise empty. Present only with `presenceUser=true`, and only if a publisher was recorded. */
            readonly presenceUser?: string;
            /** When the message expires, in milliseconds since 1970. Omitted if it has no TTL, which a publish sets with `expires`. */
            readonly expiresAt?: number;
            /** The event name, set with `?event=` or the user property `jangada-event`. */
            readonly event?: string;
            /** True if the message marks the end of a stream, set with `?end=true` or the user property `jangada-end`. */
            readonly end?: boolean;
            /** The MQTT 5 user properties, as ordered `[name, value]` pairs. Names may repeat. */
            readonly userProperties?: readonly (readonly [
                string,
                string
            ])[];
            readonly responseTopic?: string;
            readonly correlationData?: string;
        };
        readonly Publisher: {
            /** The authenticated user. Absent unless a logged-in client published. */
            readonly user?: string;
            /** The MQTT client id, which the client chose. Absent over HTTP. */
            readonly clientId?: string;
            /** The name of the bridge through which the message came in. */
            readonly bridge?: string;
            /** Present if the broker itself published the message. */
            readonly broker?: true;
        };
        readonly StreamRequest: {
            /** Up to 1000 topic filters, each as text or with its own start. */
            readonly topics: readonly (string | components["schemas"]["StreamFilter"])[];
        };
        readonly StreamFilter: {
            /** A topic or topic filter. */
            readonly topic: string;
            /** Starts this filter after this event id, or after the stream's event id if that is later. Without it or a date, a reconnect starts the filter at the stream's event id, even if that precedes its first start. */
            readonly from?: string;
            /** Starts this filter at this time, unless an event id is later. It is a duration with a unit, such as 30s, 10m or 1h30m, or a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970. Any event id overrides a duration. */
            readonly since?: string;
            /** False exempts this filter from `?retained=true`, unless `since` makes it skip messages after its event id. */
            readonly retained?: boolean;
        };
        readonly SharedStreamsRequest: {
            readonly streams: readonly {
                /** The stream's topic filters. */
                readonly topics: readonly string[];
                /** The other parameters of `GET /stream`, such as `retained=true&latest=1s`, except `event` and `format`. */
                readonly query?: string;
            }[];
        };
        readonly StreamKey: {
            readonly key: string;
        };
        readonly NewTopic: {
            readonly name: string;
            readonly retention?: components["schemas"]["Retention"];
        };
        readonly Retention: {
            readonly ageMs?: number;
            readonly bytes?: number;
        };
        readonly Topic: {
            readonly name: string;
            /** The number of stored messages. */
            readonly messages: number;
            /** The size of the stored messages in bytes. */
            readonly bytes: number;
            /** The number of imported readings, which `messages` does not include. Absent if there are none. */
            readonly imported?: number;
            /** The offset of the next message, which equals the number of messages published so far. */
            readonly nextOffset: number;
            /** The event id of the newest message. Null if none has been published. */
            readonly newestId: string | null;
            /** A Unix timestamp in milliseconds. */
            readonly createdAt: number;
            readonly retention: components["schemas"]["Retention"];
            readonly retentionInForce: components["schemas"]["RetentionInForce"];
            readonly rates: {
                /** The rate per second, averaged over the last 5 to 10 seconds. */
                readonly messagesIn: number;
                /** The rate per second, averaged over the last 5 to 10 seconds. */
                readonly bytesIn: number;
            };
        };
        readonly RetentionInForce: {
            /** The maximum age of messages, such as "30d" or "forever". */
            readonly age: string;
            /** The maximum age in milliseconds. Null for no limit. */
            readonly ageMs: number | null;
            readonly ageFrom: "topic" | "rule" | "node";
            /** The topic's own limit on its total payload size. Null for no limit. */
            readonly bytes: number | null;
            /** The number of newest messages kept. It comes from the rule, unless the topic has its own retention. Null for no limit. */
            readonly last: number | null;
            /** The most specific retention rule that matches the topic. */
            readonly rule: components["schemas"]["RetentionRule"] | null;
            /** The node's storage limit in bytes. The topic counts against it unless its rule sets `bytes`. */
            readonly nodeBytes: number;
            /** Whether new messages are being refused because the rule's disk budget is full. */
            readonly refusing: boolean;
        };
        readonly RetentionRule: {
            readonly filter: string;
            /** The maximum age of messages, such as "30d" or "forever". Null if the rule sets none. */
            readonly age: string | null;
            /** The maximum age in milliseconds. Null for no limit. */
            readonly ageMs: number | null;
            /** The disk budget shared by all of the rule's topics. Null for no limit. */
            readonly bytes: number | null;
            /** The number of newest messages kept per topic. Null for no limit. */
            readonly last: number | null;
            /** Whether to drop the oldest messages or refuse new ones when the rule's disk budget is full. */
            readonly whenFull: "drop" | "refuse";
        };
        readonly TopicPage: {
            readonly topics: readonly components["schemas"]["Topic"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly TopicChange: {
            readonly retention: {
                readonly ageMs?: number | null;
                readonly bytes?: number | null;
            };
        };
        readonly Removals: {
            /** The number of topics that are deleted or lose messages. */
            readonly topics: number;
            /** The number of stored messages, including imported readings. */
            readonly messages: number;
            /** The total payload size of `messages` in bytes. */
            readonly bytes: number;
            /** How many of `messages` are imported readings, if any. */
            readonly imported?: number;
            /** The number of retained messages, if any. Each may also be one of `messages`. */
            readonly retained?: number;
            /** The number of dead letters that lose their payload with the topic that they came from, if any. */
            readonly deadLetters?: number;
            /** The number of delayed messages that are cancelled, if any. */
            readonly delayed?: number;
            /** True if more may be removed, because the member could not read its stored messages. */
            readonly incomplete?: boolean;
            /** The number of waiting messages that a session, consumer or group will not get, if any. */
            readonly skipped?: number;
            /** The shared subscriptions that end with their last worker's session and skip messages, if any. */
            readonly endedGroups?: readonly string[];
        };
        readonly Erasure: {
            readonly through: number;
            readonly done: boolean;
            readonly members: readonly {
                readonly node: string;
                /** What the member is doing; null once it is done. */
                readonly pending: string | null;
            }[];
            /** The members that did not respond, because they are down or busy. */
            readonly unanswered: readonly string[];
        };
        readonly TreePage: {
            readonly rows: readonly components["schemas"]["TreeRow"][];
            /** The index of the first row of this page. */
            readonly offset: number;
            /** The total number of rows in all pages. */
            readonly total: number;
            /** The number of topics in the branch, or in the search results. */
            readonly topics: number;
            /** A Unix timestamp in milliseconds. */
            readonly now: number;
        };
        readonly TreeRow: {
            readonly name: string;
            /** The name relative to the parent row. Levels with a single child are merged into one row. */
            readonly label: string;
            /** The row's nesting depth: the number of its ancestor rows. */
            readonly depth: number;
            /** The row's index among its siblings, from 0. */
            readonly index: number;
            /** The number of children of the row's parent. */
            readonly siblings: number;
            readonly isTopic: boolean;
            /** The number of topics under this row. It is greater than 0 for a branch. */
            readonly topics: number;
            readonly open: boolean;
            /** The number of messages ever published to this topic and the topics under it. */
            readonly published: number;
            /** Whether the topic has a retained message. */
            readonly retained: boolean;
            /** The number of imported readings. Absent if there are none. */
            readonly imported?: number;
            /** A preview of the newest stored message, or else of the retained message. */
            readonly value: components["schemas"]["Preview"] | null;
        };
        readonly Preview: {
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly id: string;
            /** A Unix timestamp in milliseconds. */
            readonly timestamp: number;
            /** The `jangada-time` of a reading that was sent with a delay. */
            readonly takenAt?: number;
            /** The size of the whole payload in bytes. */
            readonly bytes: number;
            /** Up to the first 160 bytes of the payload, if they are text. ANSI colour codes are removed. */
            readonly text?: string;
            /** Up to the first 16 bytes of the payload in hexadecimal, if it is not text. */
            readonly hex?: string;
            readonly truncated: boolean;
            /** Up to 6 fields of the payload, if it is a JSON object of at most 4096 bytes. Fields whose values change come first. */
            readonly fields?: readonly {
                readonly path: string;
                /** The field's value as JSON. A long value is truncated and ends with an ellipsis. */
                readonly value: string;
                /** Whether the field had a different value in a recent message. */
                readonly changes: boolean;
            }[];
            /** The image format, if the payload is a raster image (binary or base64). */
            readonly image?: "jpeg" | "png" | "gif" | "webp" | "avif" | "bmp";
        };
        readonly DeletedTopics: {
            /** The number of topics that are deleted or lose messages. */
            readonly topics: number;
            /** The number of stored messages, including imported readings. */
            readonly messages: number;
            /** The total payload size of `messages` in bytes. */
            readonly bytes: number;
            /** How many of `messages` are imported readings, if any. */
            readonly imported?: number;
            /** The number of retained messages, if any. Each may also be one of `messages`. */
            readonly retained?: number;
            /** The number of dead letters that lose their payload with the topic that they came from, if any. */
            readonly deadLetters?: number;
            /** The number of delayed messages that are cancelled, if any. */
            readonly delayed?: number;
            /** True if more may be removed, because the member could not read its stored messages. */
            readonly incomplete?: boolean;
            /** The names of the first ten topics. */
            readonly first: readonly string[];
        };
        readonly RemovingAction: {
            /** Counts for deleting this topic. */
            readonly topic?: string;
            /** Counts for removing the imported readings of this filter. */
            readonly imported?: string;
            /** Counts for removing this user. */
            readonly user?: string;
            /** Counts for deleting the session with this client id. */
            readonly session?: string;
            /** Counts for disconnecting the MQTT client with this id. */
            readonly connection?: string;
            /** Counts for deleting this consumer, or for changing it if `patch` or `put` is given. */
            readonly consumer?: string;
            readonly patch?: components["schemas"]["ConsumerChange"];
            readonly put?: components["schemas"]["ConsumerSettings"];
            /** Counts for removing this shared subscription, `$share/NAME/FILTER`, or for moving it if `seek` is given. */
            readonly group?: string;
            /** Where `group` would continue. */
            readonly seek?: string;
        };
        readonly ConsumerChange: {
            /** The topic filters to consume. For a bridge, they select the outgoing messages. Only a bridge may have none. */
            readonly filters?: readonly string[];
            /** The URL of a webhook (http, https) or of a bridge's remote broker (mqtt, mqtts, ws, wss). Without it, workers pull the messages. */
            readonly to?: string | null;
            /** What a webhook sends: the JSON record (the default), or the raw payload. */
            readonly body?: "record" | "payload";
            /** Whether a webhook sends each message's publisher: in the record, or else in the header `Jangada-Publisher`. The `as` user needs the `publisher` permission. */
            readonly publisher?: boolean | null;
            /** The notification service at `to`. The webhook then ignores `body`, and sends the waiting changes of each alarm rule as one text. `to` may also be an ntfy topic or a Telegram bot token. */
            readonly preset?: ("ntfy" | "slack" | "discord" | "telegram") | null;
            /** The chat id or `@channel` for the preset `telegram`. */
            readonly chat?: string | null;
            /** The complete set of custom headers for a webhook's requests. Responses show each value as `***`; send that to keep the current value. */
            readonly headers?: {
                readonly [key: string]: string;
            } | null;
            /** The maximum number of messages per second that a webhook or bridge sends. */
            readonly maxRate?: number | null;
            /** The user whose permissions the consumer reads with. This user may also pull from it. Without a user, the consumer may read all topics. Only null removes it. */
            readonly as?: string | null;
            /** The users and @groups that may pull, in addition to the `as` user and administrators. They need no grant. Only null removes them. */
            readonly workers?: readonly string[] | null;
            /** The ordering guarantee. With `topic`, only one message per topic is in progress at a time. Defaults to `topic` for a webhook, and to `none` otherwise. */
            readonly order?: "none" | "topic";
            /** The maximum number of messages in progress at a time. Defaults to 1000 for a pull consumer, 16 for a webhook and 2000 for a bridge. */
            readonly maxOpen?: number;
            /** The duration of a worker's lease, or the timeout for an endpoint's response. Defaults to 30 seconds. */
            readonly ackWaitSeconds?: number;
            /** What happens when the backlog of a pull consumer is full: publishes to its topics are refused (the default), or it loses its oldest messages. A webhook or a bridge always drops. */
            readonly whenFull?: "refuse" | "drop";
            /** The number of failed attempts after which a message goes to the dead-letter topic `$dead/NAME`. Defaults to 5. */
            readonly maxAttempts?: number | null;
            /** The delay before each retry. The last value applies to all further retries. Defaults to [1, 5, 30, 120]. */
            readonly backoffSeconds?: readonly number[] | null;
            /** Whether `maxAttempts` or `backoffSeconds` was set explicitly. If so, a webhook counts a 500 response as a failed attempt even during an outage. When writing settings back, send this field unchanged so that defaults are not mistaken for explicit values. */
            readonly ownRetries?: boolean;
            /** How long a webhook or bridge may deliver nothing before one repeatedly failing message becomes a dead letter. Defaults to 259200 seconds. */
            readonly giveUpSeconds?: number | null;
            readonly prefix?: string | null;
            readonly localPrefix?: string | null;
            readonly in?: readonly string[] | null;
            readonly mappings?: readonly components["schemas"]["BridgeMapping"][] | null;
            readonly fallbacks?: readonly string[] | null;
            readonly clientId?: string | null;
            readonly username?: string | null;
            readonly password?: string | null;
            readonly ca?: string | null;
            readonly cert?: string | null;
            readonly key?: string | null;
            readonly verifyHostname?: boolean | null;
            readonly alpn?: string | null;
            readonly protocol?: ("auto" | "5.0" | "3.1.1") | null;
            readonly keepAliveSeconds?: number | null;
            readonly cleanSession?: boolean | null;
            readonly outgoingRetain?: boolean | null;
            readonly notifications?: ("off" | "local" | "both") | null;
            readonly notificationTopic?: string | null;
            readonly roundRobin?: boolean | null;
            readonly paused?: boolean;
            /** Where the consumer continues: `earliest`, `latest`, after an event id, or at a time such as `1d` (ago) or `2030-01-31T18:00:00Z`. Outstanding receipts become stale. */
            readonly seek?: string;
        };
        readonly BridgeMapping: {
            /** A topic filter that is appended to each prefix. If it is empty, the prefixes are complete topic names. */
            readonly pattern: string;
            readonly direction: "out" | "in" | "both";
            readonly localPrefix?: string;
            readonly prefix?: string;
            /** What happens to this mapping's messages while the bridge is disconnected: `keep` delivers them later, and `drop` discards them. The default is `keep`. With `cleanSession`, the default is `drop` and only outgoing messages can be kept. */
            readonly outage?: "keep" | "drop";
        };
        readonly ConsumerSettings: {
            /** The topic filters to consume. For a bridge, they select the outgoing messages. Only a bridge may have none. */
            readonly filters?: readonly string[];
            /** Where a new consumer starts: `earliest`, `latest`, after an event id, or at a time such as `1d` (ago) or `2030-01-31T18:00:00Z`. Defaults to `latest`. Ignored if the consumer exists. */
            readonly from?: string;
            /** The URL of a webhook (http, https) or of a bridge's remote broker (mqtt, mqtts, ws, wss). Without it, workers pull the messages. */
            readonly to?: string | null;
            /** What a webhook sends: the JSON record (the default), or the raw payload. */
            readonly body?: "record" | "payload";
            /** Whether a webhook sends each message's publisher: in the record, or else in the header `Jangada-Publisher`. The `as` user needs the `publisher` permission. */
            readonly publisher?: boolean | null;
            /** The notification service at `to`. The webhook then ignores `body`, and sends the waiting changes of each alarm rule as one text. `to` may also be an ntfy topic or a Telegram bot token. */
            readonly preset?: ("ntfy" | "slack" | "discord" | "telegram") | null;
            /** The chat id or `@channel` for the preset `telegram`. */
            readonly chat?: string | null;
            /** The complete set of custom headers for a webhook's requests. Responses show each value as `***`; send that to keep the current value. */
            readonly headers?: {
                readonly [key: string]: string;
            } | null;
            /** The maximum number of messages per second that a webhook or bridge sends. */
            readonly maxRate?: number | null;
            /** The user whose permissions the consumer reads with. This user may also pull from it. Without a user, the consumer may read all topics. Only null removes it. */
            readonly as?: string | null;
            /** The users and @groups that may pull, in addition to the `as` user and administrators. They need no grant. Only null removes them. */
            readonly workers?: readonly string[] | null;
            /** The ordering guarantee. With `topic`, only one message per topic is in progress at a time. Defaults to `topic` for a webhook, and to `none` otherwise. */
            readonly order?: "none" | "topic";
            /** The maximum number of messages in progress at a time. Defaults to 1000 for a pull consumer, 16 for a webhook and 2000 for a bridge. */
            readonly maxOpen?: number;
            /** The duration of a worker's lease, or the timeout for an endpoint's response. Defaults to 30 seconds. */
            readonly ackWaitSeconds?: number;
            /** What happens when the backlog of a pull consumer is full: publishes to its topics are refused (the default), or it loses its oldest messages. A webhook or a bridge always drops. */
            readonly whenFull?: "refuse" | "drop";
            /** The number of failed attempts after which a message goes to the dead-letter topic `$dead/NAME`. Defaults to 5. */
            readonly maxAttempts?: number | null;
            /** The delay before each retry. The last value applies to all further retries. Defaults to [1, 5, 30, 120]. */
            readonly backoffSeconds?: readonly number[] | null;
            /** Whether `maxAttempts` or `backoffSeconds` was set explicitly. If so, a webhook counts a 500 response as a failed attempt even during an outage. When writing settings back, send this field unchanged so that defaults are not mistaken for explicit values. */
            readonly ownRetries?: boolean;
            /** How long a webhook or bridge may deliver nothing before one repeatedly failing message becomes a dead letter. Defaults to 259200 seconds. */
            readonly giveUpSeconds?: number | null;
            readonly prefix?: string | null;
            readonly localPrefix?: string | null;
            readonly in?: readonly string[] | null;
            readonly mappings?: readonly components["schemas"]["BridgeMapping"][] | null;
            readonly fallbacks?: readonly string[] | null;
            readonly clientId?: string | null;
            readonly username?: string | null;
            readonly password?: string | null;
            readonly ca?: string | null;
            readonly cert?: string | null;
            readonly key?: string | null;
            readonly verifyHostname?: boolean | null;
            readonly alpn?: string | null;
            readonly protocol?: ("auto" | "5.0" | "3.1.1") | null;
            readonly keepAliveSeconds?: number | null;
            readonly cleanSession?: boolean | null;
            readonly outgoingRetain?: boolean | null;
            readonly notifications?: ("off" | "local" | "both") | null;
            readonly notificationTopic?: string | null;
            readonly roundRobin?: boolean | null;
        };
        readonly RetentionRules: {
            readonly rules: readonly components["schemas"]["ListedRetentionRule"][];
            /** The node's limits for topics without a rule. */
            readonly defaults: {
                /** The maximum age in milliseconds. Null for no limit. */
                readonly ageMs: number | null;
                /** The size limit. */
                readonly bytes: number;
                /** Whether `bytes` is derived from the disk. Topics with a rule then do not count against it. */
                readonly automatic?: boolean;
            };
            /** It can be absent during a rolling upgrade. */
            readonly history?: components["schemas"]["HistorySize"];
        };
        readonly ListedRetentionRule: {
            readonly filter: string;
            /** The maximum age of messages, such as "30d" or "forever". Null if the rule sets none. */
            readonly age: string | null;
            /** The maximum age in milliseconds. Null for no limit. */
            readonly ageMs: number | null;
            /** The disk budget shared by all of the rule's topics. Null for no limit. */
            readonly bytes: number | null;
            /** The number of newest messages kept per topic. Null for no limit. */
            readonly last: number | null;
            /** Whether to drop the oldest messages or refuse new ones when the rule's disk budget is full. */
            readonly whenFull: "drop" | "refuse";
            readonly state: "ok" | "filling" | "cut_short" | "refusing";
            /** The number of the rule's topics that have messages. */
            readonly topics: number;
            readonly messages: number;
            /** The disk space that the rule's topics use on this member. */
            readonly usedBytes: number;
            /** The age of the oldest message. Null if there are no messages. */
            readonly reachMs: number | null;
            /** The time span of history that the disk budget would hold at the publish rate so far. */
            readonly budgetReachMs: number | null;
        };
        /** How much history a member has, and how long its space lasts. */
        readonly HistorySize: {
            /** The size of all message files. */
            readonly storedBytes: number;
            /** The disk space that the topics without a rule use. */
            readonly usedBytes: number;
            /** The size at which their new messages begin to replace the oldest. */
            readonly limitBytes: number;
            /** Whether too little free space keeps `limitBytes` below the size limit. */
            readonly shortOfSpace: boolean;
            /** The age of their oldest message, or null if there is none. */
            readonly reachMs: number | null;
            /** The disk space that their new messages take in a day, averaged over up to a day. Null just after startup. */
            readonly bytesPerDay: number | null;
            /** The time until they reach `limitBytes` at that rate, or null if they never do. */
            readonly fullInMs: number | null;
            /** How far back they reach once they are full, or null if they never are. */
            readonly limitReachMs: number | null;
        };
        /** The limits of a retention rule. A limit that is omitted or null does not apply. */
        readonly RetentionLimits: {
            /** The maximum age of messages: a duration with a unit, such as "12h", "30d" or "1y", or "forever". */
            readonly age?: string | null;
            /** The maximum age in milliseconds, as an alternative to `age`. */
            readonly ageMs?: number | null;
            /** The disk budget shared by all of the rule's topics: a size, such as "500MiB" or "20GiB", or a whole number of bytes. */
            readonly bytes?: (string | number) | null;
            /** The number of newest messages to keep per topic. */
            readonly last?: number | null;
            /**
             * Whether to drop the oldest messages or refuse new ones when the rule's disk budget is full.
             * @default drop
             */
            readonly whenFull?: "drop" | "refuse";
        };
        readonly RetentionChange: {
            readonly dryRun: boolean;
            /** The new rule. Null if the request removes the rule. */
            readonly rule: components["schemas"]["RetentionRule"] | null;
            /** The rule that is replaced or removed. */
            readonly previous: components["schemas"]["RetentionRule"] | null;
            /** The number of existing topics to which the rule applies, or applied before its removal. */
            readonly topics: number;
            /** The number of messages in the rule's topics before the change. */
            readonly messages: number;
            /** What an action removes for good, or skips. */
            readonly removes: components["schemas"]["Removals"];
            readonly warnings: readonly string[];
        };
        readonly RetentionPreview: {
            /** What an action removes for good, or skips. */
            readonly removes: components["schemas"]["Removals"];
        };
        readonly PostponedRemovals: {
            readonly dryRun: boolean;
            readonly members: readonly {
                readonly node: string;
                readonly messages: number;
                /** The total payload size in bytes. */
                readonly bytes: number;
                /** The remaining grace period, counted in the member's running time. */
                readonly leftMs: number;
                readonly cause: string;
            }[];
            /** The members that did not respond, because they are down or busy. */
            readonly unanswered: readonly string[];
        };
        readonly RetentionReason: {
            /** The maximum age of messages, such as "30d" or "forever". */
            readonly age: string;
            /** The maximum age in milliseconds. Null for no limit. */
            readonly ageMs: number | null;
            readonly ageFrom: "topic" | "rule" | "node";
            /** The topic's own limit on its total payload size. Null for no limit. */
            readonly bytes: number | null;
            /** The number of newest messages kept. It comes from the rule, unless the topic has its own retention. Null for no limit. */
            readonly last: number | null;
            /** The most specific retention rule that matches the topic. */
            readonly rule: components["schemas"]["RetentionRule"] | null;
            /** The node's storage limit in bytes. The topic counts against it unless its rule sets `bytes`. */
            readonly nodeBytes: number;
            /** Whether new messages are being refused because the rule's disk budget is full. */
            readonly refusing: boolean;
            readonly topic: string;
            /** The other rules that match, the most specific first. */
            readonly overridden: readonly components["schemas"]["RetentionRule"][];
        };
        readonly TopicSchemas: {
            readonly schemas: readonly components["schemas"]["TopicSchema"][];
        };
        readonly TopicSchema: {
            readonly filter: string;
            readonly schema: components["schemas"]["JsonSchema"];
            /** The number of invalid publishes and wills since this schema was set. */
            readonly refused: number;
            /** Null if there was none, or if its topic is denied to the client. */
            readonly lastRefusal: components["schemas"]["SchemaRefusal"] | null;
        };
        /** A JSON Schema of draft 2020-12, or of the draft that its `$schema` names: 2019-09, 7, 6 or 4. */
        readonly JsonSchema: unknown;
        readonly SchemaRefusal: {
            /** A Unix timestamp in milliseconds. */
            readonly at: number;
            readonly topic: string;
            /** Names the field and what is wrong with it. */
            readonly reason: string;
            readonly user?: string;
            /** The MQTT client id. */
            readonly clientId?: string;
            readonly bridge?: string;
        };
        readonly SchemaChange: {
            /** The filters whose schemas are new or different. */
            readonly changed: readonly string[];
            /** The parts of a schema that have no effect, such as an unknown keyword. */
            readonly warnings: readonly string[];
        };
        readonly NewSchemas: {
            readonly schemas: readonly {
                readonly filter: string;
                readonly schema: components["schemas"]["JsonSchema"];
            }[];
        };
        readonly SchemaTrial: {
            readonly checked: number;
            readonly invalid: number;
            /** The first invalid message for each reason, up to 20. */
            readonly examples: readonly {
                readonly kind: "message" | "retained" | "delayed" | "will";
                readonly topic: string;
                /** The event id, the key of a delayed message, or the client id of a will. */
                readonly id: string;
                readonly reason: string;
            }[];
            /** The `from` with which to check the rest of the history. Null at the end. */
            readonly next: string | null;
            /** The parts of a schema that have no effect, such as an unknown keyword. */
            readonly warnings: readonly string[];
        };
        readonly Alarms: {
            readonly alarms: readonly components["schemas"]["Alarm"][];
        };
        readonly Alarm: {
            readonly name: string;
            readonly filter: string;
            readonly silent: string | null;
            readonly when: string | null;
            readonly for: string | null;
            readonly until: string | null;
            readonly where: readonly string[];
            readonly mutedUntil: number | null;
            /** False if setting the rule was interrupted before all existing topics were watched. In that case, set the rule again. */
            readonly complete: boolean;
            readonly watched: number;
            readonly raised: number;
            readonly waiting: number;
            readonly unreadable: number;
            /** Up to `limit` topics: first those with a raised alarm, then unreadable ones, then waiting ones. */
            readonly topics: readonly components["schemas"]["AlarmTopic"][];
        };
        readonly AlarmTopic: {
            readonly topic: string;
            /** The topic's alarm state. `waiting` means that `when` is true, but not yet for long enough. */
            readonly state: "raised" | "waiting" | "normal";
            /** When the silence or the condition began. */
            readonly since: number | null;
            /** The topic's current value, or what it has sent instead, such as `unavailable`. */
            readonly value: number | string | null;
            /** Describes a raised alarm as it is now. It is absent during a rolling upgrade. */
            readonly text?: string;
            /** Whether the topic's last message had no value that the rule can compare. */
            readonly unreadable: boolean;
        };
        readonly AlarmSettings: {
            readonly filter: string;
            /** Raises an alarm when a topic receives no message for this duration. */
            readonly silent?: string | null;
            /** Raises an alarm while this condition is true. It is a comparison, or `FIELD is missing`, which needs `for`. A rule has either `when` or `silent`. */
            readonly when?: string | null;
            /** How long the `when` condition must be true before the alarm is raised. */
            readonly for?: string | null;
            /** The condition that clears the alarm. By default, the alarm clears when `when` is no longer true. */
            readonly until?: string | null;
            /** Restricts the rule to messages that meet all of these conditions. */
            readonly where?: (string | readonly string[]) | null;
        };
        readonly AlarmChange: {
            readonly dryRun: boolean;
            readonly rule: components["schemas"]["AlarmRule"];
            /** The rule that this request replaces, if any. */
            readonly previous: components["schemas"]["AlarmRule"] | null;
            /** The number of existing topics that the rule watches. */
            readonly topics: number;
            /** The number of topics whose alarm is raised now, unless the rule is muted. */
            readonly raised: number;
            /** The number of topics for which `when` is true, but not yet for long enough. */
            readonly waiting: number;
            /** The number of topics whose last message has no value that the rule can compare. */
            readonly unreadable: number;
            /** The first 100 topics with a raised alarm. */
            readonly raisedTopics: readonly string[];
            readonly warnings: readonly string[];
        };
        readonly AlarmRule: {
            readonly name: string;
            readonly filter: string;
            readonly silent: string | null;
            readonly when: string | null;
            readonly for: string | null;
            readonly until: string | null;
            readonly where: readonly string[];
        };
        readonly AlarmMuting: {
            /** How long to mute the rule, such as "8h". "0" unmutes it. */
            readonly for: string;
        };
        readonly ForgottenTopic: {
            readonly topic: string;
        };
        readonly HistoryPage: {
            readonly messages: readonly components["schemas"]["Envelope"][];
            readonly next: string | null;
            /** The `before` value for the page of older messages. Present only if the request has `before`. Null on the oldest page, and when a range is read forwards. */
            readonly previous?: string | null;
            readonly gap?: components["schemas"]["Gap"];
        };
        readonly Gap: {
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly after: string;
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly resumedAt: string;
        };
        /** The fields to set; null removes one (RFC 7396). */
        readonly MergePatch: {
            readonly [key: string]: unknown;
        };
        readonly Transaction: {
            /** Conditions that must all be true before any change is made. */
            readonly if?: readonly (components["schemas"]["VersionCondition"] | components["schemas"]["AbsenceCondition"] | components["schemas"]["Receipt"])[] | null;
            /** The messages to publish, in this order and with no other message between them. */
            readonly publish?: readonly components["schemas"]["TransactionMessage"][] | null;
            /** The jobs to acknowledge as completed. Their leases must still be valid. */
            readonly done?: readonly components["schemas"]["Receipt"][] | null;
        };
        readonly VersionCondition: {
            readonly topic: string;
            /** The expected version of the retained message (compare-and-swap). Null requires that there is none. */
            readonly version: string | null;
        };
        readonly AbsenceCondition: {
            readonly topic: string;
            readonly absent: boolean;
        };
        readonly Receipt: {
            /** The consumer's name: 1 to 128 letters, digits, `.`, `_` and `-`, beginning with a letter or a digit. */
            readonly consumer: string;
            readonly receipt: string;
        };
        readonly TransactionMessage: {
            readonly topic: string;
            readonly payload?: string;
            /** The payload in base64, if it is not valid UTF-8. */
            readonly payloadBase64?: string;
            readonly contentType?: string;
            /** Whether to retain the message. With an empty payload, this clears the retained message. */
            readonly retain?: boolean;
            /** Accepted so that a received record can be republished. The broker records the real publisher. */
            readonly publisher?: unknown;
            /** The user who published this retained message, if its topic or its payload's `user` has that name, and otherwise empty. Present only with `presenceUser=true`, and only if a publisher was recorded. */
            readonly presenceUser?: string;
            /** Accepted so that a received record can be republished. It sets no expiry; use `expires` for that. */
            readonly expiresAt?: number;
            /** The SSE event name, used by streams with `event=name`. In a batch, it applies to every message without its own name. The names gap, deleted, binary, position, end, error and open are reserved. */
            readonly event?: string;
            /** Marks the message as final, which closes streams that have `until=end`. */
            readonly end?: boolean;
            /** The MQTT 5 user properties, as ordered `[name, value]` pairs. Names may repeat. */
            readonly userProperties?: readonly (readonly [
                string,
                string
            ])[];
            readonly responseTopic?: string;
            readonly correlationData?: string;
            readonly qos?: 0 | 1 | 2;
            /** The message's time to live (TTL), in seconds. */
            readonly expires?: number;
            /** Publishes the message after a delay, given as a number of seconds or a time with a unit, such as 600, 10m or 1h30m, up to 3660 days. */
            readonly delay?: string | number;
            /** When to publish the message: a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970. If that time has passed, it is published immediately. */
            readonly at?: string | number;
            /** Identifies a delayed message or schedule, and replaces the user's pending one with the same topic and key. Required with `every` and `cron`. With only `delay` or `at`, a key is generated by default. */
            readonly key?: string;
            /** Repeats the publish at a fixed interval, given as a number of seconds or a time with a unit, such as 600, 10m or 1h30m, up to 3660 days, and at least 1s. */
            readonly every?: string;
            /** Repeats the publish on a cron schedule. The expression is minute, hour, day, month and weekday, such as 0 3 * * MON-FRI, with optional seconds before them, or a name such as @daily. */
            readonly cron?: string;
            /** The time zone for `cron`: UTC or the IANA name of a time zone, such as Europe/Berlin. Defaults to UTC. */
            readonly zone?: string;
        };
        readonly Committed: {
            /** A Unix timestamp in milliseconds. */
            readonly timestamp: number;
            /** The result for each message, in the order of `publish`. */
            readonly published: readonly (components["schemas"]["CommittedMessage"] | components["schemas"]["Delayed"])[];
        };
        readonly CommittedMessage: {
            readonly topic: string;
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly id: string;
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly offset: number;
        };
        readonly Series: {
            /** The nominal length of a step. Calendar days, months and years may be longer or shorter. */
            readonly stepMs: number;
            /** How the values were interpreted. May be absent if the request has only a field, a range and a step. */
            readonly kind?: "reading" | "counter" | "state";
            /** The `meter` of the request. Nodes that ignore it omit it. */
            readonly meter?: "rising" | "resetting" | "net";
            /** The `maxIncrease` of the request. Nodes that ignore it omit it. */
            readonly maxIncrease?: number;
            /** The data points, oldest first. */
            readonly points: readonly components["schemas"]["SeriesPoint"][];
            /** The unit of the points. Present only if the readings have one, as in `950 W`. */
            readonly unit?: string;
            /** The number of messages in the range that have no numeric value in the field, or one in a unit that cannot be converted. */
            readonly skipped: number;
            /** Describes the content of the newest message. Present only if every message was skipped. */
            readonly hint?: string;
            /** The number of messages omitted because they have expired. */
            readonly expired?: number;
            /** The number of messages omitted because they do not meet `where`. */
            readonly unselected?: number;
            /** The number of readings omitted because their timestamp could not be parsed. */
            readonly badTimes?: number;
            /** When the oldest remaining message was stored. Present only if retention has removed part of the range. */
            readonly keptSince?: number;
            /** The readings at which a counter restarted or rolled over. */
            readonly resets?: components["schemas"]["CounterEvents"];
            /** A counter's false values, which jumped and came back. They add nothing to `increase`. */
            readonly glitches?: components["schemas"]["CounterEvents"];
            /** A counter's unexplained rises and falls, which may make `increase` wrong. */
            readonly jumps?: components["schemas"]["CounterEvents"];
            /** Human-readable explanations of missing or doubtful data. CSV has them in `Jangada-Warning`. */
            readonly warnings?: readonly string[];
        };
        readonly SeriesPoint: {
            /** The start of the step, in milliseconds since 1970. */
            readonly time: number;
            /** The number of readings in the step. It can be 0 only with `kind=state` or `kind=counter`. */
            readonly count: number;
            readonly min: number;
            readonly max: number;
            /** The mean value. With `kind=state`, it is weighted by time. */
            readonly mean: number;
            readonly last: number;
            /** The sum of the readings. Present only with `sum=true`. */
            readonly sum?: number;
            /** What the counter has counted during the step. Present only with `kind=counter`. */
            readonly increase?: number;
            /** True if `increase` includes a share of an increase that was spread evenly between two readings. */
            readonly estimated?: boolean;
            /** The value integrated over time, in hours. Present only with `kind=state`. */
            readonly integral?: number;
        };
        readonly CounterEvents: {
            /** The number of such readings in the range. */
            readonly count: number;
            /** The last 20 of them, oldest first. */
            readonly latest: readonly components["schemas"]["CounterEvent"][];
        };
        readonly CounterEvent: {
            /** The time of the reading, in milliseconds since 1970. */
            readonly time: number;
            /** The counter's value before the reading. */
            readonly from: number;
            /** The value of the reading. */
            readonly to: number;
            /** The increase that was counted for the reading. */
            readonly increase: number;
        };
        readonly SeriesList: {
            /** The nominal length of a step. Calendar days, months and years may be longer or shorter. */
            readonly stepMs: number;
            /** How the values were interpreted. May be absent if the request has only a field, a range and a step. */
            readonly kind?: "reading" | "counter" | "state";
            /** The `meter` of the request. Nodes that ignore it omit it. */
            readonly meter?: "rising" | "resetting" | "net";
            /** The `maxIncrease` of the request. Nodes that ignore it omit it. */
            readonly maxIncrease?: number;
            /** One time series per topic and field, sorted by topic. */
            readonly series: readonly components["schemas"]["SeriesLine"][];
        };
        readonly SeriesLine: {
            readonly topic: string;
            readonly field: string;
            /** The data points, oldest first. */
            readonly points: readonly components["schemas"]["SeriesPoint"][];
            /** The unit of the points. Present only if the readings have one, as in `950 W`. */
            readonly unit?: string;
            /** The number of messages in the range that have no numeric value in the field, or one in a unit that cannot be converted. */
            readonly skipped: number;
            /** Describes the content of the newest message. Present only if every message was skipped. */
            readonly hint?: string;
            /** The number of messages omitted because they have expired. */
            readonly expired?: number;
            /** The number of messages omitted because they do not meet `where`. */
            readonly unselected?: number;
            /** The number of readings omitted because their timestamp could not be parsed. */
            readonly badTimes?: number;
            /** When the oldest remaining message was stored. Present only if retention has removed part of the range. */
            readonly keptSince?: number;
            /** The readings at which a counter restarted or rolled over. */
            readonly resets?: components["schemas"]["CounterEvents"];
            /** A counter's false values, which jumped and came back. They add nothing to `increase`. */
            readonly glitches?: components["schemas"]["CounterEvents"];
            /** A counter's unexplained rises and falls, which may make `increase` wrong. */
            readonly jumps?: components["schemas"]["CounterEvents"];
            /** Human-readable explanations of missing or doubtful data. CSV has them in `Jangada-Warning`. */
            readonly warnings?: readonly string[];
        };
        readonly ImportBatch: {
            readonly readings: readonly components["schemas"]["ImportedReading"][];
        };
        readonly ImportedReading: {
            /** Milliseconds since 1970. */
            readonly time: number;
            /** The JSON payload as the device would send it: an object of fields, or a single value. */
            readonly value: unknown;
        };
        readonly ImportResult: {
            /** The number of readings of which at least one value was stored. */
            readonly readings: number;
            /** The number of values stored. A value is one field of one reading. */
            readonly added: number;
            /** The number of values skipped because they were already imported. */
            readonly duplicates: number;
            /** The number of values skipped because another value was imported for the same time and field. */
            readonly conflicts: number;
            /** The number of values skipped because live readings of the field cover their time. */
            readonly overlapping: number;
            readonly firstConflict?: {
                /** A Unix timestamp in milliseconds. */
                readonly time: number;
                readonly field: string;
            };
            /** A previously imported value whose time lies between those of the request. Sums may count that period twice. */
            readonly firstInterleaved?: {
                /** A Unix timestamp in milliseconds. */
                readonly time: number;
                readonly field: string;
            };
            /** How long the topic keeps its live messages. Absent if they have no age limit. */
            readonly liveRetentionMs?: number;
        };
        readonly ImportedReadingPage: {
            readonly readings: readonly components["schemas"]["ImportedReading"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly ImportedTopicPage: {
            readonly topics: readonly components["schemas"]["ImportedTopic"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly ImportedTopic: {
            readonly topic: string;
            readonly readings: number;
            /** The uncompressed size of the readings in bytes. */
            readonly bytes: number;
        };
        readonly DelayedPage: {
            readonly delayed: readonly components["schemas"]["DelayedMessage"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly DelayedMessage: {
            readonly topic: string;
            /** The key that identifies the delayed message among its user's in the topic. Use it to replace or cancel the message. */
            readonly key: string;
            /** When the message will next be published, in milliseconds since 1970. */
            readonly due: number;
            /** The schedule's repeat interval, such as `10m`. */
            readonly every?: string;
            /** The schedule's cron expression. */
            readonly cron?: string;
            /** The time zone in which `cron` is evaluated. */
            readonly zone?: string;
            /** Why the message will be dropped when it is due, unless the cause is fixed: its publisher may not write the topic, or the topic does not exist and is not created automatically. */
            readonly stopped?: "not_authorized" | "topic_not_found";
            /** The number of messages, which is more than 1 for a batch. */
            readonly count: number;
            /** The total payload size in bytes. */
            readonly bytes: number;
            /** The publisher's user name, or empty if it was unauthenticated. During a rolling upgrade, null if it is another user and the client may not read $SYS/#. */
            readonly user: string | null;
        };
        readonly ClearedDelayed: {
            readonly messages: number;
            readonly bytes: number;
        };
        readonly ConsumerPage: {
            readonly consumers: readonly components["schemas"]["Consumer"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly Consumer: {
            readonly name: string;
            /** The consumer's topic filters. Its workers see those that are not denied to them; other clients see only those that they may read in full. */
            readonly filters: readonly string[];
            /** The URL of the webhook or bridge, with possible secrets masked. Non-administrators see `***`. Null for a pull consumer. */
            readonly to: string | null;
            /** What a webhook sends: the JSON record, or the raw payload. */
            readonly body: "record" | "payload";
            /** The webhook's notification service, if it has one. Shown only to administrators. */
            readonly preset?: "ntfy" | "slack" | "discord" | "telegram";
            /** The Telegram chat. Shown only to administrators. */
            readonly chat?: string;
            /** True if the webhook sends each message's publisher. Shown only to administrators. */
            readonly publisher?: boolean;
            /** The webhook's custom headers, shown only to administrators. Each value is masked as `***`. */
            readonly headers?: {
                readonly [key: string]: string;
            };
            /** The rate limit in messages per second, if one is set. Shown only to administrators. */
            readonly maxRate?: number | null;
            /** The user whose permissions the consumer reads with. If null, it may read all topics. */
            readonly as: string | null;
            /** The users and groups that may pull, if the consumer has such a list. */
            readonly workers?: readonly string[];
            /** The ordering guarantee. With `topic`, the messages of each topic are processed one at a time. */
            readonly order: "none" | "topic";
            /** The maximum number of messages that are leased or being pushed at a time. */
            readonly maxOpen: number;
            /** The duration of a worker's lease, or the timeout for an endpoint's response. */
            readonly ackWaitSeconds: number;
            /** The number of failed attempts after which a job becomes a dead letter. */
            readonly maxAttempts: number;
            /** The delay before each retry. The last value applies to all further retries. */
            readonly backoffSeconds: readonly number[];
            /** Whether `maxAttempts` or `backoffSeconds` was set explicitly. If so, a webhook counts a 500 response as a failed attempt even during an outage. When writing settings back, send this field unchanged so that defaults are not mistaken for explicit values. */
            readonly ownRetries?: boolean;
            /** How long a webhook or bridge may deliver nothing before one repeatedly failing message becomes a dead letter. Absent for a pull consumer. */
            readonly giveUpSeconds?: number;
            /** Whether a full backlog refuses publishes to the consumer's topics, or loses its oldest messages. Absent for a webhook or a bridge, which always drops. */
            readonly whenFull?: "refuse" | "drop";
            /** Whether publishes are being refused because the backlog is full. Absent unless it is true. */
            readonly refusing?: boolean;
            readonly paused: boolean;
            /** The consumer's state. `down`: the webhook does not respond, or the bridge cannot connect. `unauthorized`: the consumer's user may read none of its filters. */
            readonly state: "active" | "paused" | "down" | "unauthorized";
            /** The node that runs the webhook or bridge. */
            readonly node: string | null;
            /** The number of messages that are not yet completed, including those in progress. */
            readonly lag: number;
            /** Whether `lag` is exact rather than an estimate. */
            readonly lagExact: boolean;
            /** The number of messages that wait until the consumer's user or its workers may read them. They count as `lag` only in the state `unauthorized`. Absent if there are none. */
            readonly withheld?: number;
            /** The number of messages that are leased to a worker or being pushed. */
            readonly open: number;
            readonly waitingPulls: number;
            readonly done: number;
            /** The number of failed attempts that were retried. */
            readonly retried: number;
            /** The number of messages that retention removed while they were waiting for delivery. */
            readonly lost: number;
            /** The number of waiting messages that a seek or a change of the filters skipped. */
            readonly skipped: number;
            /** The number of dead letters that have not been redriven or discarded. */
            readonly dead: number;
            /** The most recent error. Its message is masked as `***`, except for administrators and the workers of a pull consumer that have no deny rule on its topics. */
            readonly lastError: {
                readonly message: string;
                /** A Unix timestamp in milliseconds. */
                readonly at: number;
            } | null;
            /** A Unix timestamp in milliseconds. */
            readonly createdAt: number;
            /** The connection state, present only for a bridge. A bridge's settings are shown only to administrators. */
            readonly link?: {
                readonly connected: boolean;
                /** When the bridge last connected or disconnected. Null before the first attempt. */
                readonly since: number | null;
                /** The MQTT version in use, `5.0` or `3.1.1`. Null while disconnected. */
                readonly protocol: string | null;
            };
            /** The number of messages that the bridge has received. */
            readonly received?: number;
            /** The number of messages that the bridge received but could not store. */
            readonly refused?: number;
            readonly prefix?: string | null;
            readonly localPrefix?: string | null;
            readonly in?: readonly string[] | null;
            readonly mappings?: readonly components["schemas"]["BridgeMapping"][] | null;
            readonly fallbacks?: readonly string[] | null;
            readonly clientId?: string | null;
            readonly username?: string | null;
            readonly password?: string | null;
            readonly ca?: string | null;
            readonly cert?: string | null;
            readonly key?: string | null;
            readonly verifyHostname?: boolean | null;
            readonly alpn?: string | null;
            readonly protocol?: ("auto" | "5.0" | "3.1.1") | null;
            readonly keepAliveSeconds?: number | null;
            readonly cleanSession?: boolean | null;
            readonly outgoingRetain?: boolean | null;
            readonly notifications?: ("off" | "local" | "both") | null;
            readonly notificationTopic?: string | null;
            readonly roundRobin?: boolean | null;
            /** The webhook's signing secret. It is returned only by the request that generated it. */
            readonly secret?: string;
        };
        readonly Redriven: {
            readonly redriven: number;
        };
        readonly WebhookTest: {
            /** The URL of a webhook (http, https) or of a bridge's remote broker (mqtt, mqtts, ws, wss). Without it, workers pull the messages. */
            readonly to?: string | null;
            /** The notification service at `to`. The webhook then ignores `body`, and sends the waiting changes of each alarm rule as one text. `to` may also be an ntfy topic or a Telegram bot token. */
            readonly preset?: ("ntfy" | "slack" | "discord" | "telegram") | null;
            /** The chat id or `@channel` for the preset `telegram`. */
            readonly chat?: string | null;
            /** What a webhook sends: the JSON record (the default), or the raw payload. */
            readonly body?: "record" | "payload";
            /** The complete set of custom headers for a webhook's requests. Responses show each value as `***`; send that to keep the current value. */
            readonly headers?: {
                readonly [key: string]: string;
            } | null;
            /** Whether a webhook sends each message's publisher: in the record, or else in the header `Jangada-Publisher`. The `as` user needs the `publisher` permission. */
            readonly publisher?: boolean | null;
        };
        readonly WebhookTestResult: {
            /** Whether the endpoint accepted the message. */
            readonly delivered: boolean;
            /** Why the message was not delivered. */
            readonly error: string | null;
        };
        readonly SecretRotation: {
            /** How long requests are also signed with the old secret. Defaults to 86400 seconds. */
            readonly graceSeconds?: number;
        };
        readonly FailedJobPage: {
            readonly jobs: readonly components["schemas"]["FailedJob"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly FailedJob: {
            /** The message's event id, as delivered to workers and webhooks. */
            readonly id: string;
            /** The event id of the dead letter, if the job is one or was redriven from one. */
            readonly letterId: string | null;
            readonly topic: string;
            /** The job's state. `open`: an attempt is in progress. `held`: the destination, or the workers of a shared subscription, have accepted no message since this job last failed, so they may be down. */
            readonly state: "waiting" | "open" | "held" | "dead";
            /** The number of attempts that count towards `maxAttempts`. */
            readonly attempts: number;
            /** For a webhook's failing job, all attempts, including those during an outage. Repeats while the endpoint is unreachable or returns 429 count as one. */
            readonly tries?: number;
            /** While a webhook's endpoint rejects every message, the earliest time at which that makes this job a dead letter. */
            readonly giveUpAt?: number;
            /** The reason for the job's most recent failure. */
            readonly reason: string;
            /** When the job's retry backoff ends. */
            readonly nextAttemptAt: number | null;
            readonly diedAt: number | null;
            /** The size of the payload in bytes. */
            readonly bytes: number;
            /** The first 2000 bytes of the payload, if they are text. */
            readonly preview: string | null;
            /** Who published the message. Present only with `publisher=true`, and null if none was recorded. */
            readonly publisher?: components["schemas"]["Publisher"] | null;
        };
        readonly JobWithMessage: {
            /** The message's event id, as delivered to workers and webhooks. */
            readonly id: string;
            /** The event id of the dead letter, if the job is one or was redriven from one. */
            readonly letterId: string | null;
            readonly topic: string;
            /** The job's state. `open`: an attempt is in progress. `held`: the destination, or the workers of a shared subscription, have accepted no message since this job last failed, so they may be down. */
            readonly state: "waiting" | "open" | "held" | "dead";
            /** The number of attempts that count towards `maxAttempts`. */
            readonly attempts: number;
            /** For a webhook's failing job, all attempts, including those during an outage. Repeats while the endpoint is unreachable or returns 429 count as one. */
            readonly tries?: number;
            /** While a webhook's endpoint rejects every message, the earliest time at which that makes this job a dead letter. */
            readonly giveUpAt?: number;
            /** The reason for the job's most recent failure. */
            readonly reason: string;
            /** When the job's retry backoff ends. */
            readonly nextAttemptAt: number | null;
            readonly diedAt: number | null;
            /** The size of the payload in bytes. */
            readonly bytes: number;
            /** The first 2000 bytes of the payload, if they are text. */
            readonly preview: string | null;
            /** Who published the message. Present only with `publisher=true`, and null if none was recorded. */
            readonly publisher?: components["schemas"]["Publisher"] | null;
            readonly message: components["schemas"]["Envelope"];
        };
        readonly Discarded: {
            readonly discarded: number;
        };
        readonly ClientPresence: {
            readonly enabled: boolean;
        };
        readonly Pulled: {
            readonly messages: readonly components["schemas"]["PulledJob"][];
            /** The duration of each message's lease. */
            readonly ackWaitSeconds: number;
        };
        readonly PulledJob: {
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly id: string;
            readonly topic: string;
            /** The message's sequence number within its topic, contiguous from 0. */
            readonly offset: number;
            /** A Unix timestamp in milliseconds. */
            readonly timestamp: number;
            /** The payload as a string, if it is valid UTF-8. JSON payloads are not parsed. */
            readonly payload?: string;
            /** The payload in base64, if it is not valid UTF-8. */
            readonly payloadBase64?: string;
            readonly contentType?: string;
            /** True if the publisher set the retain flag, and otherwise omitted. */
            readonly retain?: boolean;
            /** Who published the message. Present only with `publisher=true`, and null if none was recorded. */
            readonly publisher?: components["schemas"]["Publisher"] | null;
            /** The user who published this retained message, if its topic or its payload's `user` has that name, and otherwise empty. Present only with `presenceUser=true`, and only if a publisher was recorded. */
            readonly presenceUser?: string;
            /** When the message expires, in milliseconds since 1970. Omitted if it has no TTL, which a publish sets with `expires`. */
            readonly expiresAt?: number;
            /** The event name, set with `?event=` or the user property `jangada-event`. */
            readonly event?: string;
            /** True if the message marks the end of a stream, set with `?end=true` or the user property `jangada-end`. */
            readonly end?: boolean;
            /** The MQTT 5 user properties, as ordered `[name, value]` pairs. Names may repeat. */
            readonly userProperties?: readonly (readonly [
                string,
                string
            ])[];
            readonly responseTopic?: string;
            readonly correlationData?: string;
            /** An opaque token for acknowledging the message. It is valid on every node. */
            readonly receipt: string;
            readonly attempt: number;
            /** Present if the message is delivered alone because its last lease expired, which suggests that it may crash workers. */
            readonly alone?: true;
        };
        readonly Acknowledgement: {
            /** Receipts of completed messages, which are not delivered again. */
            readonly done?: readonly string[] | null;
            /** Receipts of failed messages, which are redelivered until `maxAttempts` is reached. */
            readonly retry?: readonly (string | components["schemas"]["JobFailure"])[] | null;
            /** Receipts of messages whose leases should be renewed. */
            readonly extend?: readonly string[] | null;
            /** Receipts of messages to send to the dead-letter topic `$dead/NAME` immediately. */
            readonly dead?: readonly (string | components["schemas"]["JobFailure"])[] | null;
            /** Receipts of unprocessed messages, which are redelivered immediately without using up an attempt. */
            readonly release?: readonly string[] | null;
        };
        readonly JobFailure: {
            readonly receipt: string;
            /** The delay before a `retry`. It overrides the consumer's backoff. */
            readonly afterSeconds?: number | null;
            /** The failure reason, recorded in the consumer's last error and in the dead letter. Truncated to 500 characters. */
            readonly reason?: string | null;
        };
        readonly Acknowledged: {
            /** Receipts that had no effect, because the message was already completed or its lease had ended. */
            readonly stale: readonly string[];
        };
        readonly Overview: {
            readonly nodeId: string;
            readonly at: number;
            /** The current cluster version. */
            readonly behaviour: number;
            /** The current problems, most severe first. */
            readonly problems: readonly {
                readonly kind: string;
                readonly severity: "critical" | "warning";
                /** The affected node, or null for a cluster-wide problem. */
                readonly node: string | null;
                /** The affected client, shared subscription, consumer, user or limit. May be empty. */
                readonly subject: string;
                /** The protocol of the client, if the subject is one. */
                readonly edge?: "mqtt" | "sse" | "http";
                readonly cause: string;
                readonly remedy: string;
                /** The affected topics that the caller may read. */
                readonly topics: readonly string[];
            }[];
            readonly tolerance: components["schemas"]["Tolerance"];
            /** When the last good backup was completed, in milliseconds since 1970, or null if none is known. */
            readonly lastBackupAt: number | null;
            readonly now: components["schemas"]["OverviewPoint"];
            readonly history: {
                readonly stepMs: number;
                readonly points: readonly components["schemas"]["OverviewPoint"][];
            };
            readonly nodes: readonly {
                readonly id: string;
                readonly role: string;
                readonly alive: boolean;
                /** The node's software version. Omitted if the node did not respond. */
                readonly build?: {
                    readonly version: string;
                    /** The highest cluster version that this build supports. */
                    readonly behaviour: number;
                };
                /** The member's base URL, without regard to proxies and port mappings. Omitted until the member has reported it to this node. */
                readonly url?: string;
                /** The node's current statistics. Null if it did not respond, in which case its clients are omitted. */
                readonly now: components["schemas"]["OverviewPoint"] | null;
            }[];
            /** The cluster's edges, identified by name. */
            readonly edges: readonly {
                readonly id: string;
                /** The node's software version. Omitted if the node did not respond. */
                readonly build?: {
                    readonly version: string;
                    /** The highest cluster version that this build supports. */
                    readonly behaviour: number;
                };
                /** The edge's current statistics, or null if it did not respond. */
                readonly now: components["schemas"]["OverviewPoint"] | null;
            }[];
            readonly publishers: readonly components["schemas"]["OverviewClient"][];
            readonly subscribers: readonly components["schemas"]["OverviewClient"][];
            readonly slow: readonly components["schemas"]["OverviewClient"][];
            /** The publishers that send more than their share of a busy node. It can be absent during a rolling upgrade. */
            readonly slowed?: readonly components["schemas"]["OverviewClient"][];
            /** The shared subscriptions with the highest lag. */
            readonly shares: readonly {
                readonly name: string;
                /** The number of matching stored messages that are not yet sent or acknowledged. */
                readonly lag: number;
                /** Whether `lag` is exact. If false, it is an estimate. */
                readonly lagExact: boolean;
                /** The change in lag, in messages per second, or null if unknown. */
                readonly lagTrend: number | null;
            }[];
            /** The consumers that most need attention: those that are inactive or have dead letters first, then by lag. */
            readonly consumers: readonly {
                readonly name: string;
                /** The consumer's state: one of active, paused, down, unauthorized. */
                readonly state: string;
                /** The number of matching stored messages that are not yet sent or acknowledged. */
                readonly lag: number;
                /** Whether `lag` is exact. If false, it is an estimate. */
                readonly lagExact: boolean;
                /** The change in lag, in messages per second, or null if unknown. */
                readonly lagTrend: number | null;
                readonly open: number;
                /** The number of dead letters that have not been redriven. */
                readonly dead: number;
            }[];
            /** The retention rules whose filters the caller may read, starting with those that have problems. */
            readonly retention: readonly {
                readonly filter: string;
                /** The maximum message age. Null means no limit, as it does for `bytes` and `last`. */
                readonly ageMs: number | null;
                readonly bytes: number | null;
                readonly last: number | null;
                /** What happens when the budget is full: `drop` the oldest messages, or `refuse` new ones. */
                readonly whenFull: string;
                /** The rule's state: one of ok, filling, cut_short, refusing. */
                readonly state: string;
                readonly topics: number;
                readonly messages: number;
                /** The disk space that the rule's messages use on this node. */
                readonly usedBytes: number;
                /** The age of the rule's oldest message, or null if it has none. */
                readonly reachMs: number | null;
                /** How much history the rule's budget can hold at the publish rate so far. */
                readonly budgetReachMs: number | null;
            }[];
            readonly topics: readonly {
                readonly name: string;
                readonly rates: {
                    readonly messagesIn: number;
                    readonly bytesIn: number;
                };
            }[];
        };
        /** The cluster's fault tolerance. It counts only voters that can store a write and are connected to each other. */
        readonly Tolerance: {
            /** How many more members may fail, whichever they are, without stopping writes. -1 if there is no quorum. */
            readonly failures: number;
            /** The ids of the members whose failure alone would stop writes. */
            readonly needed: readonly string[];
            /** The same in one sentence. */
            readonly summary: string;
        };
        readonly OverviewPoint: {
            readonly at: number;
            /** Messages published per second in the whole cluster. All other fields describe a single node. */
            readonly published: number;
            readonly messagesIn: number;
            readonly bytesIn: number;
            readonly messagesOut: number;
            readonly bytesOut: number;
            readonly refused: number;
            readonly clients: number;
            readonly memoryBytes: number;
            readonly heapBytes: number;
            readonly publishP50Ms: number | null;
            readonly publishP99Ms: number | null;
            readonly deliveryP99Ms: number | null;
            readonly diskP50Ms: number | null;
            readonly diskP99Ms: number | null;
        };
        readonly OverviewClient: {
            readonly node: string;
            readonly id: string;
            readonly edge: "mqtt" | "sse" | "http";
            readonly user: string;
            readonly address: string;
            /** Rates per second, averaged over the last 5 to 10 seconds. `In` counts publishes, and `Out` deliveries. */
            readonly rates: {
                readonly messagesIn: number;
                readonly bytesIn: number;
                readonly messagesOut: number;
                readonly bytesOut: number;
            };
            /** The number of matching stored messages that are not yet sent or acknowledged. */
            readonly lag: number;
            /** Whether `lag` is exact. If false, it is an estimate. */
            readonly lagExact: boolean;
            /** The change in lag, in messages per second, or null if unknown. */
            readonly lagTrend: number | null;
            /** The fraction of the last 5 to 10 seconds for which a busy node has made its writes wait. It can be absent during a rolling upgrade. */
            readonly slowedRatio?: number;
        };
        readonly Status: {
            readonly status: string;
        };
        readonly Readiness: {
            readonly status: string;
            readonly disk?: {
                readonly state: "ok" | "low" | "full" | "paused";
                readonly freeBytes: number;
                readonly totalBytes: number;
                readonly takesPublishes: boolean;
                /** The bytes that cannot be freed, by reason. */
                readonly heldBytes: {
                    readonly [key: string]: number;
                };
                readonly removedEarly: {
                    readonly node: number;
                    readonly topic: number;
                };
            };
            /** The number of damaged files awaiting repair, if any. */
            readonly damagedFiles?: number;
        };
        readonly Node: {
            readonly nodeId: string;
            readonly version: string;
            /** The port that the node listens on for MQTT. */
            readonly mqttPort: number;
            /** The port for MQTT over TLS, if the node has a certificate. */
            readonly mqttsPort?: number;
            /** The port for HTTPS and WSS, if the node has a certificate. */
            readonly httpsPort?: number;
            /** The MQTT `host:port` set with `--mqtt-advertise`. */
            readonly mqttAdvertise: string | null;
            readonly durability: "fsync" | "acked" | "os";
            /** The interval between updates of the `$SYS` topics. 0 if they are disabled. */
            readonly sysIntervalMs: number;
            /** Whether writes are being refused with `disk_full`. */
            readonly diskFull: boolean;
        };
        readonly SessionPage: {
            readonly sessions: readonly components["schemas"]["Session"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly Session: {
            readonly clientId: string;
            /** The user name. Empty for an unauthenticated client. */
            readonly user: string;
            readonly connected: boolean;
            /** The node or edge that the client is connected to. */
            readonly node: string | null;
            /** Whether this is a persistent session. Its subscriptions and progress are then replicated, so it can resume on any node. */
            readonly kept: boolean;
            /** The session expiry interval: how long the session lasts after a disconnect. Null if it never expires. */
            readonly expirySeconds: number | null;
            /** When the session expires unless its client reconnects. */
            readonly endsAt: number | null;
            /** A Unix timestamp in milliseconds. */
            readonly createdAt: number;
            /** When the current connection began, or the last one ended. */
            readonly since: number;
            /** The number of subscriptions. Those of a non-persistent session are local to its node, so a list of sessions counts only its shared ones. */
            readonly subscriptions: number;
            /** The number of matching stored messages that are not yet sent or acknowledged. */
            readonly lag: number;
            /** Whether `lag` is exact rather than an estimate. */
            readonly lagExact: boolean;
            /** The growth of `lag` in messages per second. Null while unknown. */
            readonly lagTrend: number | null;
            /** The number of in-flight messages from shared subscriptions, plus QoS 2 messages between PUBREC and PUBCOMP. */
            readonly inFlight: number;
            readonly will: boolean;
        };
        readonly SessionDetails: {
            readonly clientId: string;
            /** The user name. Empty for an unauthenticated client. */
            readonly user: string;
            readonly connected: boolean;
            /** The node or edge that the client is connected to. */
            readonly node: string | null;
            /** Whether this is a persistent session. Its subscriptions and progress are then replicated, so it can resume on any node. */
            readonly kept: boolean;
            /** The session expiry interval: how long the session lasts after a disconnect. Null if it never expires. */
            readonly expirySeconds: number | null;
            /** When the session expires unless its client reconnects. */
            readonly endsAt: number | null;
            /** A Unix timestamp in milliseconds. */
            readonly createdAt: number;
            /** When the current connection began, or the last one ended. */
            readonly since: number;
            /** The number of subscriptions. Those of a non-persistent session are local to its node, so a list of sessions counts only its shared ones. */
            readonly subscriptions: number;
            /** The number of matching stored messages that are not yet sent or acknowledged. */
            readonly lag: number;
            /** Whether `lag` is exact rather than an estimate. */
            readonly lagExact: boolean;
            /** The growth of `lag` in messages per second. Null while unknown. */
            readonly lagTrend: number | null;
            /** The number of in-flight messages from shared subscriptions, plus QoS 2 messages between PUBREC and PUBCOMP. */
            readonly inFlight: number;
            readonly will: boolean;
            /** The subscriptions, limited to the filters that the caller may read in full. */
            readonly filters: readonly components["schemas"]["SessionFilter"][];
            /** Contains the node of a non-persistent session if it did not respond. Only shared subscriptions are then known. */
            readonly unanswered?: readonly string[];
        };
        readonly SessionFilter: {
            /** The topic filter, prefixed with `$share/name/` for a shared subscription. */
            readonly filter: string;
            readonly qos: number;
            readonly noLocal: boolean;
            readonly retainAsPublished: boolean;
            readonly retainHandling: number;
            readonly subscriptionId: number | null;
        };
        readonly SharePage: {
            readonly shares: readonly components["schemas"]["Share"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly Share: {
            /** With `topic`, the messages of each key go to one worker, in order. With `none`, the workers take turns. */
            readonly order: "none" | "topic";
            /** The number of leading topic levels that form a key. Null for the whole topic name. */
            readonly levels: number | null;
            /** The share name, as in `$share/NAME/FILTER`. */
            readonly name: string;
            /** The name's shared subscriptions, one for each filter, with the longest backlog first. */
            readonly groups: readonly components["schemas"]["ShareGroup"][];
            /** The number of groups that are left out, because the client may not read their filter or there are more than 100. */
            readonly unlistedGroups: number;
            /** What weakens the order of an ordered name, with the remedy. */
            readonly warnings: readonly string[];
        };
        readonly ShareGroup: {
            /** The topic filter, without `$share/NAME/`. */
            readonly filter: string;
            /** The number of connected workers. */
            readonly connected: number;
            /** The number of workers that are offline and have a persistent session. */
            readonly offline: number;
            /** The number of connected workers that may read only some of the topics. */
            readonly restricted: number;
            /** The number of connected workers that may read none of the topics, or are not among `namedWorkers`. */
            readonly unauthorized: number;
            /** Up to 100 workers, those with the most unacknowledged messages first. */
            readonly workers: readonly components["schemas"]["ShareWorker"][];
            /** The users and @groups that may be workers, besides administrators. If empty, any reader may. */
            readonly namedWorkers: readonly string[];
            /** How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle. Null for no limit. */
            readonly timeoutSeconds: number | null;
            /** Whether an operator has created the group, so that it lasts without workers. */
            readonly permanent: boolean;
            /** When and why the group ended. Null while it collects messages. */
            readonly ended: components["schemas"]["ShareEnd"] | null;
            /** The number of messages that wait for a worker. */
            readonly backlog: number;
            /** False while `backlog` is an estimate, which it is during a replay. */
            readonly backlogExact: boolean;
            /** How many messages of `backlog` are known to wait because no connected worker may read them. */
            readonly withheld: number;
            /** The number of messages that workers have not acknowledged. */
            readonly inFlight: number;
            /** The number of unfinished messages at which workers have repeatedly disconnected. */
            readonly failing: number;
            /** The number of dead letters that have not been redriven or discarded. */
            readonly dead: number;
            /** The topic of the group's dead letters. */
            readonly deadTopic: string;
            /** The messages that the group has dropped since it began. A message that was passed to a worker at QoS 0 is not tracked. */
            readonly drops: components["schemas"]["ShareDrops"];
        };
        readonly ShareWorker: {
            readonly clientId: string;
            readonly connected: boolean;
            readonly qos: number;
            /** The number of messages that are assigned to the worker. It may not have been sent all of them yet. */
            readonly inFlight: number;
            /** How many of the group's topics the worker may get. Null while it is offline. */
            readonly mayRead: ("all" | "some" | "none") | null;
        };
        readonly ShareEnd: {
            /** A Unix timestamp in milliseconds. */
            readonly at: number;
            /** The last worker unsubscribed, its session expired, it connected with a clean start, or its session was removed; or an operator `removed` the group. */
            readonly reason: "unsubscribed" | "session_expired" | "clean_start" | "session_removed" | "removed";
        };
        readonly ShareDrops: {
            readonly total: number;
            /** Messages that were dropped because the backlog was full, so that retention removed them. */
            readonly backlogFull: number;
            /** Messages that no worker could take, and that were not queued because they or all workers had QoS 0. */
            readonly noWorker: number;
            /** The backlog that the group had when it ended, and unacknowledged messages that could not go to another worker. */
            readonly workerLeft: number;
            /** Messages that had expired or been deleted, that their worker could not receive, or that an operator discarded while they were failing. */
            readonly undeliverable: number;
            /** Waiting messages that an operator skipped with a seek. */
            readonly skipped: number;
        };
        readonly NewShareSettings: {
            /** With `topic`, the messages of each key go to one worker, in order. With `none`, the workers take turns. */
            readonly order: "none" | "topic";
            /** The number of leading topic levels that form a key. By default, the whole name does. */
            readonly levels?: number | null;
        };
        readonly ShareChange: {
            /** With `topic`, the messages of each key go to one worker, in order. With `none`, the workers take turns. */
            readonly order: "none" | "topic";
            /** The number of leading topic levels that form a key. Null for the whole topic name. */
            readonly levels: number | null;
            /** The share name, as in `$share/NAME/FILTER`. */
            readonly name: string;
            /** The name's shared subscriptions, one for each filter, with the longest backlog first. */
            readonly groups: readonly components["schemas"]["ShareGroup"][];
            /** The number of groups that are left out, because the client may not read their filter or there are more than 100. */
            readonly unlistedGroups: number;
            /** What weakens the order of an ordered name, with the remedy. */
            readonly warnings: readonly string[];
            readonly previous: components["schemas"]["ShareSettings"];
        };
        readonly ShareSettings: {
            /** With `topic`, the messages of each key go to one worker, in order. With `none`, the workers take turns. */
            readonly order: "none" | "topic";
            /** The number of leading topic levels that form a key. Null for the whole topic name. */
            readonly levels: number | null;
        };
        readonly ShareGroupDetails: {
            /** The group, as in `$share/NAME/FILTER`. */
            readonly name: string;
            /** With `topic`, the messages of each key go to one worker, in order. With `none`, the workers take turns. */
            readonly order: "none" | "topic";
            /** The number of leading topic levels that form a key. Null for the whole topic name. */
            readonly levels: number | null;
            /** The topic filter, without `$share/NAME/`. */
            readonly filter: string;
            /** The number of connected workers. */
            readonly connected: number;
            /** The number of workers that are offline and have a persistent session. */
            readonly offline: number;
            /** The number of connected workers that may read only some of the topics. */
            readonly restricted: number;
            /** The number of connected workers that may read none of the topics, or are not among `namedWorkers`. */
            readonly unauthorized: number;
            /** Up to 100 workers, those with the most unacknowledged messages first. */
            readonly workers: readonly components["schemas"]["ShareWorker"][];
            /** The users and @groups that may be workers, besides administrators. If empty, any reader may. */
            readonly namedWorkers: readonly string[];
            /** How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle. Null for no limit. */
            readonly timeoutSeconds: number | null;
            /** Whether an operator has created the group, so that it lasts without workers. */
            readonly permanent: boolean;
            /** When and why the group ended. Null while it collects messages. */
            readonly ended: components["schemas"]["ShareEnd"] | null;
            /** The number of messages that wait for a worker. */
            readonly backlog: number;
            /** False while `backlog` is an estimate, which it is during a replay. */
            readonly backlogExact: boolean;
            /** How many messages of `backlog` are known to wait because no connected worker may read them. */
            readonly withheld: number;
            /** The number of messages that workers have not acknowledged. */
            readonly inFlight: number;
            /** The number of unfinished messages at which workers have repeatedly disconnected. */
            readonly failing: number;
            /** The number of dead letters that have not been redriven or discarded. */
            readonly dead: number;
            /** The topic of the group's dead letters. */
            readonly deadTopic: string;
            /** The messages that the group has dropped since it began. A message that was passed to a worker at QoS 0 is not tracked. */
            readonly drops: components["schemas"]["ShareDrops"];
        };
        readonly NewShareGroup: {
            /** Where a group starts that is new or has ended: `earliest`, `latest`, after an event id, or at a time such as `1d` (ago) or `2030-01-31T18:00:00Z`. Defaults to `latest`. */
            readonly from?: string;
            /** The users and @groups that may be workers, besides administrators. They still need a grant for the filter. With null or an empty list, any client with that grant may. */
            readonly workers?: readonly string[] | null;
            /** How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle. Null for no limit. A new group has 1800. */
            readonly timeoutSeconds?: number | null;
        };
        readonly ShareGroupChange: {
            /** Where the group continues: `earliest`, `latest`, after an event id, or at a time such as `1d` (ago) or `2030-01-31T18:00:00Z`. A replay includes messages with QoS 0. */
            readonly seek?: string;
            /** The users and @groups that may be workers, besides administrators. They still need a grant for the filter. With null or an empty list, any client with that grant may. */
            readonly workers?: readonly string[] | null;
            /** How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle. Null for no limit. A new group has 1800. */
            readonly timeoutSeconds?: number | null;
        };
        readonly ShareGroupRemoval: {
            /** The group if it still has workers, or has ended and has drops or dead letters to show. */
            readonly group: components["schemas"]["ShareGroupDetails"] | null;
        };
        readonly ShareRedriven: {
            readonly redriven: number;
        };
        readonly ClientPage: {
            readonly clients: readonly components["schemas"]["Client"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
            /** Contains this node's id if one of its worker processes did not respond. That worker's clients are then missing from the list. */
            readonly unanswered?: readonly string[];
        };
        readonly Client: {
            readonly id: string;
            /** The client's protocol. HTTP publishers (`http`) are listed only if `sort` is given. */
            readonly edge: "mqtt" | "sse" | "http";
            /** The MQTT version, or the HTTP version for a stream. */
            readonly protocol?: "3.1" | "3.1.1" | "5.0" | "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
            /** The user name. Empty for an unauthenticated client. */
            readonly user: string;
            readonly address: string;
            /** A Unix timestamp in milliseconds. */
            readonly connectedAt: number;
            /** The subscriptions, limited to the filters that the caller may read in full. */
            readonly subscriptions: readonly string[];
            readonly rates: {
                /** The rate per second, averaged over the last 5 to 10 seconds. */
                readonly messagesIn: number;
                /** The rate per second, averaged over the last 5 to 10 seconds. */
                readonly bytesIn: number;
                /** The rate per second, averaged over the last 5 to 10 seconds. */
                readonly messagesOut: number;
                /** The rate per second, averaged over the last 5 to 10 seconds. */
                readonly bytesOut: number;
            };
            /** The number of matching stored messages that are not yet sent or acknowledged. */
            readonly lag: number;
            /** Whether `lag` is exact rather than an estimate. */
            readonly lagExact: boolean;
            /** The growth of `lag` in messages per second. Null while unknown. */
            readonly lagTrend: number | null;
            readonly behind: boolean;
        };
        readonly ClientList: {
            readonly clients: readonly {
                readonly id: string;
                readonly edge: "mqtt" | "sse" | "http";
                readonly user: string;
                readonly address: string;
                /** Whether the client id is known. If false, `id` is the client's address or user@address. */
                readonly named: boolean;
                /** The client's state. `away`: offline with a persistent session. `left`: offline without a session. `refused`: its last attempt was rejected. */
                readonly state: "connected" | "refused" | "away" | "left";
                /** The node where the client is connected or was last seen. */
                readonly node: string | null;
                /** A timestamp in milliseconds since 1970. */
                readonly since: number;
                /** The client's first few topic filters, omitting those that the caller may not read. */
                readonly subscriptions: readonly string[];
                /** Rates per second, averaged over the last 5 to 10 seconds. `In` counts publishes, and `Out` deliveries. */
                readonly rates: {
                    readonly messagesIn: number;
                    readonly bytesIn: number;
                    readonly messagesOut: number;
                    readonly bytesOut: number;
                };
                /** The number of matching stored messages that are not yet sent or acknowledged. */
                readonly lag: number;
                /** Whether `lag` is exact. If false, it is an estimate. */
                readonly lagExact: boolean;
                /** The change in lag, in messages per second, or null if unknown. */
                readonly lagTrend: number | null;
                readonly hasSession: boolean;
                /** The event that explains why the client is not connected, or its latest rejection since it connected. */
                readonly event: {
                    /** The type of the event. */
                    readonly kind: "connected" | "disconnected" | "connect_refused" | "publish_refused" | "subscribe_refused" | "will_refused" | "request_refused";
                    /** The reason code, as used in the node's log and in docs/reference/errors.md. Empty for `connected`. */
                    readonly code: string;
                    /** The same as `code`, or a more specific cause of `login_failed`, such as `wrong_password`. */
                    readonly cause: string;
                    /** The details of the event, as written to the node's log. */
                    readonly detail: string;
                    /** The topic or filter that was rejected. Empty unless the caller has permission to read it. */
                    readonly topic: string;
                    /** The client's user name. Empty if it sent no credentials or an unknown name. */
                    readonly user: string;
                    /** The remote address of the most recent occurrence. Empty if the event is known only from `$clients/`. */
                    readonly address: string;
                    /** The number of times a refusal occurred between `firstAt` and `lastAt`. Each connect and disconnect is listed separately. */
                    readonly count: number;
                    /** A timestamp in milliseconds since 1970. */
                    readonly firstAt: number;
                    /** A timestamp in milliseconds since 1970. */
                    readonly lastAt: number;
                    /** The Reason Code of an MQTT 5 client's DISCONNECT. Omitted if it is 0 and there is no Reason String. */
                    readonly reasonCode?: number;
                    /** The start of that packet's Reason String. The client chose this text. */
                    readonly reasonString?: string;
                    readonly node: string;
                    /** An explanation of what happened, in complete sentences. */
                    readonly reason: string;
                    /** How to fix the problem. Empty if no action is needed. */
                    readonly remedy: string;
                    /** For a disconnect in a client report, when the client next connected. */
                    readonly reconnectedAt?: number;
                } | null;
                /** Whether several devices are using this client id. */
                readonly sharedId: boolean;
            }[];
            /** Whether more than `limit` clients match. */
            readonly more: boolean;
            /** The node that served this request. */
            readonly nodeId: string;
            /** The nodes and edges that did not respond because they, or one of their workers, are down or timed out. Only session data is available for their clients. */
            readonly unanswered: readonly string[];
        };
        readonly ClientReport: {
            readonly id: string;
            readonly edge: "mqtt" | "sse" | "http";
            /** The client's state. `unknown` means that no responding node has a record of the client id. */
            readonly state: "connected" | "refused" | "away" | "left" | "unknown";
            readonly diagnosis: {
                /** An explanation of what happened, in complete sentences. */
                readonly reason: string;
                /** How to fix the problem. Empty if no action is needed. */
                readonly remedy: string;
                readonly isProblem: boolean;
            };
            readonly connection: {
                readonly node: string;
                /** The MQTT version, or the HTTP version for an SSE stream. */
                readonly protocol: string | null;
                /** Whether the connection to the node uses TLS. Null for non-MQTT clients. */
                readonly encrypted: boolean | null;
                /** The MQTT Keep Alive interval, or 0 if it is disabled. Null for non-MQTT clients. */
                readonly keepAliveSeconds: number | null;
                readonly user: string;
                /** The client certificate with which it has authenticated. */
                readonly certificate?: {
                    /** The name of the CA that issued it. */
                    readonly issuer: string;
                    /** Its serial number in hexadecimal. */
                    readonly serial: string;
                };
                readonly address: string;
                /** A timestamp in milliseconds since 1970. */
                readonly connectedAt: number;
                /** Rates per second, averaged over the last 5 to 10 seconds. `In` counts publishes, and `Out` deliveries. */
                readonly rates: {
                    readonly messagesIn: number;
                    readonly bytesIn: number;
                    readonly messagesOut: number;
                    readonly bytesOut: number;
                };
                /** The number of matching stored messages that are not yet sent or acknowledged. */
                readonly lag: number;
                /** Whether `lag` is exact. If false, it is an estimate. */
                readonly lagExact: boolean;
                /** The change in lag, in messages per second, or null if unknown. */
                readonly lagTrend: number | null;
            } | null;
            readonly session: {
                readonly user: string;
                /** The node that the client is connected to, or null if it is offline. */
                readonly node: string | null;
                /** The client certificate with which the session was last opened. */
                readonly certificate?: {
                    /** The name of the CA that issued it. */
                    readonly issuer: string;
                    /** Its serial number in hexadecimal. */
                    readonly serial: string;
                };
                /** Whether this is a persistent session. */
                readonly kept: boolean;
                /** A timestamp in milliseconds since 1970. */
                readonly since: number;
                /** How long the session persists after its connection closes, or null if it never expires. */
                readonly expirySeconds: number | null;
                readonly endsAt: number | null;
                readonly inFlight: number;
                /** The number of matching stored messages that are not yet sent or acknowledged. */
                readonly lag: number;
                /** Whether `lag` is exact. If false, it is an estimate. */
                readonly lagExact: boolean;
                /** The change in lag, in messages per second, or null if unknown. */
                readonly lagTrend: number | null;
            } | null;
            /** The client's first 1,000 subscriptions, omitting filters that the caller may not read in full. */
            readonly subscriptions: readonly {
                readonly filter: string;
                /** The subscription's QoS level, or null for an SSE stream. */
                readonly qos: number | null;
            }[];
            /** The total number of subscriptions if the caller may read `#`, otherwise the number listed. */
            readonly subscriptionCount: number;
            readonly will: {
                /** The will message's topic. Both this and `payload` are null unless the caller may read the topic. */
                readonly topic: string | null;
                /** The first 256 bytes of the will message, decoded as UTF-8. */
                readonly payload: string | null;
                readonly qos: number;
                readonly retain: boolean;
                readonly delaySeconds: number;
            } | null;
            /** The client's recent events from all nodes, newest first. */
            readonly events: readonly {
                /** The type of the event. */
                readonly kind: "connected" | "disconnected" | "connect_refused" | "publish_refused" | "subscribe_refused" | "will_refused" | "request_refused";
                /** The reason code, as used in the node's log and in docs/reference/errors.md. Empty for `connected`. */
                readonly code: string;
                /** The same as `code`, or a more specific cause of `login_failed`, such as `wrong_password`. */
                readonly cause: string;
                /** The details of the event, as written to the node's log. */
                readonly detail: string;
                /** The topic or filter that was rejected. Empty unless the caller has permission to read it. */
                readonly topic: string;
                /** The client's user name. Empty if it sent no credentials or an unknown name. */
                readonly user: string;
                /** The remote address of the most recent occurrence. Empty if the event is known only from `$clients/`. */
                readonly address: string;
                /** The number of times a refusal occurred between `firstAt` and `lastAt`. Each connect and disconnect is listed separately. */
                readonly count: number;
                /** A timestamp in milliseconds since 1970. */
                readonly firstAt: number;
                /** A timestamp in milliseconds since 1970. */
                readonly lastAt: number;
                /** The Reason Code of an MQTT 5 client's DISCONNECT. Omitted if it is 0 and there is no Reason String. */
                readonly reasonCode?: number;
                /** The start of that packet's Reason String. The client chose this text. */
                readonly reasonString?: string;
                readonly node: string;
                /** An explanation of what happened, in complete sentences. */
                readonly reason: string;
                /** How to fix the problem. Empty if no action is needed. */
                readonly remedy: string;
                /** For a disconnect in a client report, when the client next connected. */
                readonly reconnectedAt?: number;
            }[];
            /** An MQTT client's recent pending and missed messages, newest first, with one item for each topic and reason. It omits what is pending or lost in shared subscriptions, and topics that the caller may not read. */
            readonly messages?: readonly {
                /** The event id of the newest message. Null, like `topic`, if none is stored any more. */
                readonly id: string | null;
                readonly topic: string | null;
                /** When the newest message was published or, if none is stored, dropped. */
                readonly timestamp: number;
                /** The state in a trace. It is never `acknowledged` here. */
                readonly state: "pending" | "acknowledged" | "dropped" | "not_subscribed" | "unknown";
                /** The number of messages. */
                readonly count: number;
                /** Whether all of them were counted. If false, there may be more. */
                readonly countExact: boolean;
                readonly reason: "acknowledged" | "offline" | "unacknowledged" | "queued" | "retrying" | "paused" | "expired" | "packet_too_large" | "not_authorized" | "rejected" | "removed" | "backlog_full" | "session_ended" | "skipped" | "discarded" | "dead_letter" | "qos0_publish" | "qos0_subscription" | "session_expired" | "clean_start" | "session_removed" | "clean_session" | "no_session_expiry" | "no_session" | "event_stream" | "no_subscription" | "subscribed_later" | "no_local" | "subscription_changed" | "shared_subscription" | "retained" | "aged_out" | "not_recorded";
                readonly explanation: string;
                readonly remedy: string | null;
            }[];
            /** Its recent sessions that ended with a backlog, newest first. */
            readonly discardedSessions?: readonly {
                /** A timestamp in milliseconds since 1970. */
                readonly endedAt: number;
                /** The number of messages. */
                readonly count: number;
                /** Whether all of them were counted. If false, there may be more. */
                readonly countExact: boolean;
                readonly reason: "acknowledged" | "offline" | "unacknowledged" | "queued" | "retrying" | "paused" | "expired" | "packet_too_large" | "not_authorized" | "rejected" | "removed" | "backlog_full" | "session_ended" | "skipped" | "discarded" | "dead_letter" | "qos0_publish" | "qos0_subscription" | "session_expired" | "clean_start" | "session_removed" | "clean_session" | "no_session_expiry" | "no_session" | "event_stream" | "no_subscription" | "subscribed_later" | "no_local" | "subscription_changed" | "shared_subscription" | "retained" | "aged_out" | "not_recorded";
                readonly explanation: string;
                readonly remedy: string | null;
            }[];
            /** Present if the client's session or subscriptions keep no messages while it is offline. */
            readonly deliveryWarning?: {
                /** An explanation of what happened, in complete sentences. */
                readonly reason: string;
                /** How to fix the problem. Empty if no action is needed. */
                readonly remedy: string;
            };
            /** Present for an MQTT client. */
            readonly history?: {
                /** Whether `events` includes the connects and disconnects stored under `$clients/`. */
                readonly durable: boolean;
                /** How to make the history durable. Empty if it is. */
                readonly remedy: string;
            };
            /** The node that served this request. */
            readonly nodeId: string;
            /** The nodes and edges that did not respond because they, or one of their workers, are down or timed out. Only session data is available for their clients. */
            readonly unanswered: readonly string[];
        };
        readonly Trace: {
            readonly message: components["schemas"]["TracedMessage"];
            /** The id of the topic's previous message, or null if none is stored. */
            readonly previous: string | null;
            readonly deliveries: readonly components["schemas"]["TracedDelivery"][];
            /** The connected MQTT clients without a persistent session that are subscribed to the topic now. Their acknowledgements are not recorded. Present on the first page of a trace without `client`. */
            readonly cleanSessions?: {
                /** The first `limit` of them, by client id. */
                readonly clients: readonly components["schemas"]["TracedDelivery"][];
                /** Whether there are more. Name a client with `client` to trace it. */
                readonly more: boolean;
                /** The nodes and edges that did not respond, and whose clean sessions are missing. */
                readonly unanswered: readonly string[];
            };
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly TracedMessage: {
            /** An opaque event id, which identifies a message's position across all topics. */
            readonly id: string;
            readonly topic: string;
            /** A Unix timestamp in milliseconds. */
            readonly timestamp: number;
            readonly qos: number;
            readonly retain: boolean;
            /** The size of the payload. */
            readonly bytes: number;
            /** The start of the payload. Omitted if it is not valid UTF-8, or if the message has expired. */
            readonly preview?: string;
            /** A Unix timestamp in milliseconds. */
            readonly expiresAt?: number;
            readonly expired: boolean;
            /** Who published the message, or null if that was not recorded. Omitted without the `publisher` permission. */
            readonly publisher?: components["schemas"]["Publisher"] | null;
        };
        readonly TracedDelivery: {
            readonly kind: "session" | "shared" | "consumer";
            /** The client id. For a shared subscription, it is the subscriber that holds the message now. */
            readonly client?: string;
            /** The share name of a shared subscription. */
            readonly share?: string;
            /** Its topic filter, if the caller may read all that it matches. */
            readonly filter?: string;
            /** The name of a consumer, webhook or bridge. */
            readonly consumer?: string;
            /** `unknown` means that the cluster's state proves none of the others. An acknowledgement is recorded within a second, and the state is `pending` until then. */
            readonly state: "pending" | "acknowledged" | "dropped" | "not_subscribed" | "unknown";
            readonly reason: "acknowledged" | "offline" | "unacknowledged" | "queued" | "retrying" | "paused" | "expired" | "packet_too_large" | "not_authorized" | "rejected" | "removed" | "backlog_full" | "session_ended" | "skipped" | "discarded" | "dead_letter" | "qos0_publish" | "qos0_subscription" | "session_expired" | "clean_start" | "session_removed" | "clean_session" | "no_session_expiry" | "no_session" | "event_stream" | "no_subscription" | "subscribed_later" | "no_local" | "subscription_changed" | "shared_subscription" | "retained" | "aged_out" | "not_recorded";
            readonly explanation: string;
            readonly remedy: string | null;
            /** When the message was dropped, or the client's session ended. */
            readonly time?: number;
        };
        readonly Cluster: {
            /** The same on all members. A cluster that is restored or recovered gets a new id. */
            readonly clusterId: string;
            readonly nodeId: string;
            readonly leaderId: string;
            readonly term: number;
            readonly commitIndex: number;
            readonly appliedIndex: number;
            readonly members: readonly components["schemas"]["Member"][];
            /** The edges of all members that responded, sorted by name. */
            readonly edges: readonly components["schemas"]["Edge"][];
            readonly tolerance?: components["schemas"]["Tolerance"];
        };
        readonly Member: {
            readonly id: string;
            readonly role: "leader" | "voter" | "learner";
            readonly peer: string | null;
            readonly alive: boolean;
            readonly matchIndex: number;
            /** The number of running worker processes. 0 if the member does not respond. */
            readonly workers: number;
            readonly catchUp?: {
                readonly by: "log" | "snapshot";
                readonly bytesLeft: number;
                readonly bytesTotal: number;
                /** The estimated time to catch up. Null while the member is not gaining on the leader. */
                readonly secondsLeft: number | null;
            };
        };
        readonly Edge: {
            /** The edge's name, which changes at each startup. */
            readonly name: string;
            /** The id of the member that the edge replicates from. */
            readonly member: string;
            readonly version: string;
            /** The `host:port` on which the edge listens for MQTT. Empty during startup. */
            readonly mqtt: string;
            readonly http: string;
            readonly clients: number;
            /** The number of log entries that the member has applied but the edge has not. */
            readonly lag: number;
            /** When the edge connected to its member. */
            readonly since: number;
        };
        readonly ClusterCheck: Record<string, never>;
        readonly CheckedCluster: {
            /** The current cluster version. */
            readonly behaviour: number;
            /** The version to which the cluster is about to rise, because all members allow it. Otherwise the current one. */
            readonly nextBehaviour: number;
            readonly voters: number;
            readonly tolerance?: components["schemas"]["Tolerance"];
        };
        readonly NewMember: {
            /** The member's id. Ids are never reused. */
            readonly id: string;
            /** The address that other members connect to: `host:port`, with IPv6 in brackets. */
            readonly peer: string;
            /** The tag that identifies the node's data directory. Omit it if the node does not exist yet. */
            readonly tag?: string;
            /**
             * If true, the node remains a non-voting learner.
             * @default false
             */
            readonly learner?: boolean;
        };
        readonly JoinTicket: {
            readonly clusterId: string;
            readonly members: readonly {
                /** The member's id. Ids are never reused. */
                readonly id: string;
                /** The address that other members connect to: `host:port`, with IPv6 in brackets. */
                readonly peer: string;
                readonly role: string;
            }[];
            /** The retention settings that the new node uses unless it has its own. */
            readonly retention?: {
                readonly retentionAgeMs: number;
                readonly retentionBytes: number;
                readonly sessionBacklogBytes: number;
                readonly automatic?: readonly string[];
            };
        };
        readonly MemberId: {
            /** The member's id. Ids are never reused. */
            readonly id: string;
        };
        readonly NewLeader: {
            /** The member's id. Ids are never reused. */
            readonly id?: string;
        };
        readonly LeaderId: {
            /** The member's id. Ids are never reused. */
            readonly leaderId: string;
        };
        readonly BackupEstimate: {
            /** The approximate size of the backup. */
            readonly bytes: number;
            /** The newest event id that it would have. */
            readonly eventId: string;
            /** The tag that would identify its cluster. */
            readonly streamTag: string;
            /** The tag that would identify the member's data directory. */
            readonly directoryTag: string;
            /** The disks of the members that are up. Both sizes are 0 if they are unknown. */
            readonly disks: readonly {
                readonly freeBytes: number;
                readonly totalBytes: number;
            }[];
        };
        readonly BackupFailure: {
            /** Why the backup failed. */
            readonly cause: string;
        };
        readonly DamageReport: {
            readonly nodeId: string;
            readonly files: readonly {
                /** The file's path, relative to the data directory. */
                readonly path: string;
                readonly state: "repairing" | "unanswered" | "no-room" | "no-copy" | "beyond-repair";
                /** An upper bound on the number of unreadable messages in the file. */
                readonly messages: number;
                /** The first 100 ranges of unreadable messages. */
                readonly holes: readonly {
                    /** The topic of the unreadable messages, or null if it is unknown because the index is lost too. */
                    readonly topic: string | null;
                    /** The number of unreadable messages. An upper bound if `topic` is null. */
                    readonly messages: number;
                    readonly firstId: string;
                    readonly lastId: string;
                }[];
            }[];
            /** Whether a requested check of the files is still in progress. */
            readonly checking: boolean;
            /** When the node last finished checking its files for corruption. */
            readonly checkedAt: number | null;
            /** When the node last replaced a damaged file, or null if it has not done so since startup. */
            readonly repairedAt: number | null;
        };
        /** The node, file and message count, as reported by GET /damage. */
        readonly GiveUp: {
            readonly nodeId: string;
            readonly path: string;
            /** The maximum number of messages to give up as lost. */
            readonly messages: number;
        };
        readonly GivenUp: {
            /** An upper bound on the number of unreadable messages in the file. */
            readonly messages: number;
            /** The first 100 ranges of unreadable messages. */
            readonly holes: readonly {
                /** The topic of the unreadable messages, or null if it is unknown because the index is lost too. */
                readonly topic: string | null;
                /** The number of unreadable messages. An upper bound if `topic` is null. */
                readonly messages: number;
                readonly firstId: string;
                readonly lastId: string;
            }[];
        };
        readonly Pins: {
            readonly pins: readonly string[] | null;
        };
        readonly NewPins: {
            readonly pins: readonly string[];
        };
        readonly Identity: {
            /** Whether authentication is off, so that every client may do everything. */
            readonly open: boolean;
            /** The user name. Null for an unauthenticated client. */
            readonly user: string | null;
            readonly groups: readonly string[];
            readonly admin: boolean;
            /** The topic filters that the caller may read. */
            readonly read: readonly string[];
            /** The topic filters that the caller may write. */
            readonly write: readonly string[];
            /** The topic filters on which the caller may see publishers. Absent if there are none, and for an administrator, who may see all. */
            readonly publisher?: readonly string[];
            /** The topic filters that deny rules exclude from `read`, `write` and `publisher`. Absent if there are none. */
            readonly denied?: {
                readonly read: readonly string[];
                readonly write: readonly string[];
                readonly publisher: readonly string[];
            };
            /** Warns a cross-site page that the browser will not send the login cookie. */
            readonly warning?: string;
        };
        readonly Credentials: {
            readonly user: string;
            readonly password: string;
        };
        readonly TicketRequest: {
            /**
             * The topic filters to subscribe to. Required unless the ticket has a `presence`.
             * @default []
             */
            readonly topics?: readonly string[];
            /** The presence that the stream announces, as an object or just a topic name. If `info` or `grace` is omitted, the ticket's holder may supply it. */
            readonly presence?: components["schemas"]["TicketPresence"] | null;
            /** Whether the stream has each message's `publisher`. Requires the `publisher` permission. The ticket's holder cannot add it. */
            readonly publisher?: boolean | null;
            /** Hides the messages that were stored before this time, including retained ones. It is a duration with a unit, such as 30s, 10m or 1h30m, or a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970. A duration counts back from the ticket's creation. */
            readonly since?: string | number;
            /** The ticket's lifetime. Defaults to one day. A ticket never outlasts the credentials that created it. */
            readonly expiresSeconds?: number | null;
        };
        readonly TicketPresence: {
            readonly topic: string;
            readonly info?: string | null;
            readonly grace?: number | string | null;
        };
        readonly Ticket: {
            /** The URL to pass to `new EventSource(url)`. Keep it as secret as a password. */
            readonly url: string;
            /** When the ticket expires, in milliseconds since 1970. */
            readonly expires: number;
        };
        readonly UserPage: {
            readonly users: readonly components["schemas"]["User"][];
            readonly next: string | null;
        };
        readonly User: {
            readonly name: string;
            readonly hasPassword: boolean;
            /** The group names, each starting with `@`. */
            readonly groups: readonly string[];
            readonly blocked: boolean;
        };
        readonly NewUser: {
            readonly name: string;
            /** The password. If omitted, one is generated. Use null for a user who authenticates with tokens. */
            readonly password?: string | null;
            /** The group names, each starting with `@`. */
            readonly groups?: readonly string[];
        };
        readonly AddedUser: {
            readonly name: string;
            readonly groups: readonly string[];
            /** The password, if it was generated. It is never shown again. */
            readonly password?: string;
            /** Whether this request turned on authentication for the cluster. */
            readonly closed: boolean;
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly UserChange: {
            /** The new password. Use null for a user who authenticates only with a token or a certificate. */
            readonly password?: string | null;
            /** Generates a new password, which is shown only in this response. */
            readonly generatePassword?: boolean;
            /** With a new password: also cancels the user's delayed messages and schedules. For an administrator, it pauses all webhooks and bridges. Sessions keep their messages. */
            readonly leaked?: boolean;
            /** The complete list of the user's groups, each starting with `@`. Groups do not have to be created first. */
            readonly groups?: readonly string[];
            /** If true, closes the user's connections and rejects further authentication. This also works for users who exist only in tokens. */
            readonly blocked?: boolean;
        };
        readonly ChangedUser: {
            readonly name: string;
            readonly hasPassword: boolean;
            /** The group names, each starting with `@`. */
            readonly groups: readonly string[];
            readonly blocked: boolean;
            /** The password, if it was generated. It is never shown again. */
            readonly password?: string;
            /** Whether this request turned on authentication for the cluster. */
            readonly closed: boolean;
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly AccessDocument: {
            readonly users: readonly components["schemas"]["DocumentUser"][];
            readonly grants: readonly components["schemas"]["Grant"][];
            /** The deny rules. Omit the key to keep the stored rules, or send an empty list to remove them. An export has the key only if there are deny rules. */
            readonly deny?: readonly components["schemas"]["DenyRule"][];
            readonly limits?: readonly components["schemas"]["DocumentLimits"][];
            /** @default [] */
            readonly issuers?: readonly components["schemas"]["DocumentIssuer"][];
        };
        readonly DocumentUser: {
            readonly name: string;
            /** The password hash, for a new user and only with `?withHashes=true`. A stored password is never replaced, but null removes it. */
            readonly passwordHash?: string | null;
            /** If true, a new user gets a password that nobody knows, so that no token can use its name. */
            readonly hasPassword?: boolean;
            /**
             * The group names, each starting with `@`.
             * @default []
             */
            readonly groups?: readonly string[];
            /** If true, blocks the user. A document never lifts a block. */
            readonly blocked?: boolean;
        };
        readonly Grant: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            readonly right: "read" | "write" | "publisher";
            /** A topic filter, in which `%u` is replaced by the user name and `%c` by the MQTT client id. */
            readonly filter: string;
        };
        readonly DenyRule: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            readonly right: "read" | "write" | "publisher";
            /** A topic filter, in which `%u` is replaced by the user name and `%c` by the MQTT client id. */
            readonly filter: string;
        };
        readonly DocumentLimits: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            /** The limit per user on each node, or 0 for no limit. */
            readonly connections?: number;
            /** The limit per user on each node, or 0 for no limit. */
            readonly subscriptions?: number;
            /** The limit per user on each node, or 0 for no limit. */
            readonly publishesPerSecond?: number;
            /** The limit per user on each node, or 0 for no limit. */
            readonly bytesPerSecond?: number;
        };
        /** A token issuer, with the same fields as `Issuer`. */
        readonly DocumentIssuer: {
            readonly name: string;
        } & {
            readonly [key: string]: unknown;
        };
        readonly AccessChanges: {
            readonly changes: readonly string[];
            /** Whether this request turned on authentication for the cluster. */
            readonly closed: boolean;
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
            /** The messages that would go with the removed users. Present only in a dry run that finds some. */
            readonly removes?: components["schemas"]["Removals"];
        };
        readonly AccessImport: {
            /** The text of a mosquitto password file. */
            readonly passwords?: string;
            /** The text of a mosquitto ACL file. */
            readonly acl?: string;
            /**
             * The value of mosquitto's `allow_anonymous` option.
             * @default false
             */
            readonly anonymous?: boolean;
            /**
             * Reports the counts and differences, without changing anything.
             * @default false
             */
            readonly dryRun?: boolean;
        };
        readonly ImportedAccess: {
            readonly users: number;
            readonly grants: number;
            readonly denyRules: number;
            /** Whether this request turned on authentication for the cluster. */
            readonly closed: boolean;
            readonly differenceCount?: number;
            readonly differences?: readonly components["schemas"]["ImportDifference"][];
        };
        readonly ImportDifference: {
            readonly line: number;
            readonly detail: string;
            readonly offers: readonly {
                readonly effect: string;
                readonly to: string;
                readonly rights: readonly string[];
                readonly filter: string;
            }[];
        };
        readonly GrantList: {
            readonly grants: readonly components["schemas"]["Grant"][];
        };
        readonly NewGrant: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            readonly rights: readonly ("read" | "write" | "publisher")[];
            /** A topic filter, in which `%u` is replaced by the user name and `%c` by the MQTT client id. */
            readonly filter: string;
        };
        readonly Granted: {
            readonly grants: readonly components["schemas"]["Grant"][];
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly GrantReason: {
            readonly allowed: boolean;
            readonly reason: string;
            /** The grants that allow the access or, if it is denied, all of the user's grants of this permission. */
            readonly grants: readonly components["schemas"]["Grant"][];
            /** A deny rule that forbids the topic, or a part of the filter. Absent if there is none. */
            readonly deniedBy?: components["schemas"]["DenyRule"];
        };
        readonly LimitsList: {
            readonly limits: readonly components["schemas"]["ListedLimits"][];
        };
        readonly ListedLimits: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            /** The limit per user on each node. 0 means no limit. */
            readonly connections: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly subscriptions: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly publishesPerSecond: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly bytesPerSecond: number;
        };
        readonly LimitsChange: {
            /** The limit per user on each node, or 0 for no limit. */
            readonly connections?: number;
            /** The limit per user on each node, or 0 for no limit. */
            readonly subscriptions?: number;
            /** The limit per user on each node, or 0 for no limit. */
            readonly publishesPerSecond?: number;
            /** The limit per user on each node, or 0 for no limit. */
            readonly bytesPerSecond?: number;
        };
        readonly ChangedLimits: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            /** The limit per user on each node. 0 means no limit. */
            readonly connections: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly subscriptions: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly publishesPerSecond: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly bytesPerSecond: number;
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly UsageList: {
            readonly users: readonly components["schemas"]["Usage"][];
        };
        readonly Usage: {
            readonly user: string;
            readonly connections: number;
            readonly subscriptions: number;
            readonly slowed: number;
            readonly refused: number;
            readonly limits: components["schemas"]["UserLimits"];
        };
        readonly UserLimits: {
            /** The limit per user on each node. 0 means no limit. */
            readonly connections: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly subscriptions: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly publishesPerSecond: number;
            /** The limit per user on each node. 0 means no limit. */
            readonly bytesPerSecond: number;
        };
        readonly IssuerList: {
            readonly issuers: readonly components["schemas"]["Issuer"][];
            /** The issuers whose `jwksUrl` gave this node no usable key at the last fetch. */
            readonly keyFailures?: readonly {
                readonly issuer: string;
                readonly reason: string;
                /** Whether the node still uses the keys of an earlier fetch. */
                readonly hasKeys: boolean;
            }[];
        };
        readonly Issuer: {
            /** The issuer's name, as in the `iss` claim of its tokens. */
            readonly name: string;
            /** The value that a token's `aud` claim must contain. */
            readonly audience: string;
            /** The accepted signature algorithms, such as `["RS256"]`. */
            readonly algorithms: readonly string[];
            /** The JSON Web Keys that verify tokens, as an alternative to `jwksUrl`. Responses omit shared secrets. */
            readonly keys?: readonly {
                readonly [key: string]: unknown;
            }[];
            readonly jwksUrl?: string;
            /** The claim that contains the user name. Defaults to `sub`. */
            readonly userClaim?: string;
            /** The claim that contains the user's groups. Without it, tokens assign no groups. */
            readonly groupsClaim?: string;
            /** The claim that lists a token's own grants, such as `read,write:rooms/7`. Without it, tokens carry none. */
            readonly grantsClaim?: string;
            /** A prefix added to user names, to distinguish the users of different issuers. */
            readonly userPrefix?: string;
            /** The group in `groupsClaim` that makes a token's user an administrator. Without it, no token does. */
            readonly adminGroup?: string;
            /** If true, tokens cannot create, list or cancel delayed messages and schedules, unless they are an administrator's. */
            readonly forbidDelayed?: boolean;
            /** If true, tokens can create schedules, and delayed messages that are due after they expire. */
            readonly allowDelayed?: boolean;
            /** If true, its users are the same as those with the same names from other issuers or the login service. Otherwise their prefixes must keep them apart. */
            readonly sharedUsers?: boolean;
            /** The user or `@group` that may revoke this issuer's tokens without being an administrator. It must authenticate with a password or with a token of this issuer. */
            readonly revoker?: string;
        };
        /** The issuer's settings. Required: `audience`, `algorithms`, and either `keys` (JWKs) or `jwksUrl`. Optional: `userClaim`, `groupsClaim`, `grantsClaim`, `userPrefix`, `adminGroup`, `forbidDelayed`, `allowDelayed`, `sharedUsers` and `revoker`. An existing issuer keeps the restrictions that are omitted: `forbidDelayed`, `userPrefix`, `userClaim`, and `groupsClaim` if a group has deny rules or limits. */
        readonly IssuerSettings: {
            readonly [key: string]: unknown;
        };
        readonly TrustedIssuer: {
            /** Whether this request turned on authentication for the cluster. */
            readonly closed: boolean;
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        /** The settings to change. `null` removes an optional one. */
        readonly IssuerChange: {
            /** The value that a token's `aud` claim must contain. */
            readonly audience?: string;
            /** The accepted signature algorithms, such as `["RS256"]`. */
            readonly algorithms?: readonly string[];
            /** The JSON Web Keys that verify tokens, as an alternative to `jwksUrl`. Responses omit shared secrets. */
            readonly keys?: readonly {
                readonly [key: string]: unknown;
            }[];
            readonly jwksUrl?: string;
            readonly userClaim?: string | null;
            readonly groupsClaim?: string | null;
            readonly grantsClaim?: string | null;
            readonly userPrefix?: string | null;
            readonly adminGroup?: string | null;
            readonly forbidDelayed?: boolean | null;
            readonly allowDelayed?: boolean | null;
            readonly sharedUsers?: boolean | null;
            readonly revoker?: string | null;
        };
        readonly DenyRuleList: {
            readonly deny: readonly components["schemas"]["DenyRule"][];
        };
        readonly NewDenyRules: {
            /** A user name, or a group name starting with `@`. */
            readonly to: string;
            readonly rights: readonly ("read" | "write" | "publisher")[];
            /** A topic filter, in which `%u` is replaced by the user name and `%c` by the MQTT client id. */
            readonly filter: string;
        };
        readonly AddedDenyRules: {
            readonly deny: readonly components["schemas"]["DenyRule"][];
            /** Warnings about changes that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly RevokedCertificatePage: {
            readonly certificates: readonly components["schemas"]["RevokedCertificate"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly RevokedCertificate: {
            /** The name of the CA that issued the certificate, such as `O=Acme, CN=Device CA`. Absent if the revocation applies to every CA. */
            readonly issuer?: string;
            /** The certificate's serial number in hexadecimal. */
            readonly serial: string;
            /** When it was revoked, in milliseconds since 1970. */
            readonly revokedAt: number;
        };
        readonly CertificatesToRevoke: {
            /** The certificates to revoke. Those that are revoked already are skipped. */
            readonly certificates: readonly {
                /** The name of the CA that issued the certificate, such as `O=Acme, CN=Device CA`. Without it, the serial number is revoked for every CA, and must have at least 14 digits. */
                readonly issuer?: string;
                /** The certificate's serial number in hexadecimal. It may have colons or spaces. */
                readonly serial: string;
            }[];
            /** Also revokes the certificates from the same CAs that this user's MQTT sessions have. */
            readonly user?: string;
        };
        readonly RevokedCertificateCounts: {
            /** How many of the certificates were not revoked before. */
            readonly added: number;
            /** How many MQTT sessions, connected or not, were last opened with them. */
            readonly sessions: number;
        };
        readonly RevocationPage: {
            readonly revocations: readonly components["schemas"]["Revocation"][];
            /** The `cursor` value for the next page, or null on the last page. */
            readonly next: string | null;
        };
        readonly Revocation: {
            /** The issuer's name, as in the `iss` claim of its tokens. */
            readonly issuer: string;
            /** The user whose tokens are revoked, including the issuer's `userPrefix`. */
            readonly user?: string;
            /** The `jti` claim of the revoked token, or `uti` for Entra. */
            readonly id?: string;
            /** With `user`: tokens are refused if their `iat` is missing or before this time, in milliseconds since 1970. */
            readonly issuedBefore?: number;
            /** When the revocation is forgotten, in milliseconds since 1970. Absent if it is permanent. */
            readonly until?: number;
        };
        readonly NewRevocation: {
            /** The issuer's name, as in the `iss` claim of its tokens. */
            readonly issuer: string;
            /** The user whose tokens are revoked, including the issuer's `userPrefix`. Give either this or `id`. */
            readonly user?: string | number;
            /** The `jti` claim of the revoked token, or `uti` for Entra. */
            readonly id?: string | number;
            /** When to forget the revocation: a duration with a unit, such as 30s, 10m or 1h30m, or a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970. The tokens must have expired by then. By default it is permanent, and repeating a revocation never shortens it. */
            readonly until?: (string | number) | null;
            /** With `user`: the current time on the machine that signs the tokens, in milliseconds since 1970. The cluster allows for a lead of up to a minute that it has seen in tokens, and this also covers one that it has not seen yet. */
            readonly issuerTime?: number;
        };
    };
    responses: never;
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type JsonPayload = components['schemas']['JsonPayload'];
export type Published = components['schemas']['Published'];
export type PublishedBatch = components['schemas']['PublishedBatch'];
export type Delayed = components['schemas']['Delayed'];
export type PublishedRecords = components['schemas']['PublishedRecords'];
export type PublishedSeparately = components['schemas']['PublishedSeparately'];
export type Problem = components['schemas']['Problem'];
export type RetainedPage = components['schemas']['RetainedPage'];
export type Envelope = components['schemas']['Envelope'];
export type Publisher = components['schemas']['Publisher'];
export type StreamRequest = components['schemas']['StreamRequest'];
export type StreamFilter = components['schemas']['StreamFilter'];
export type SharedStreamsRequest = components['schemas']['SharedStreamsRequest'];
export type StreamKey = components['schemas']['StreamKey'];
export type NewTopic = components['schemas']['NewTopic'];
export type Retention = components['schemas']['Retention'];
export type Topic = components['schemas']['Topic'];
export type RetentionInForce = components['schemas']['RetentionInForce'];
export type RetentionRule = components['schemas']['RetentionRule'];
export type TopicPage = components['schemas']['TopicPage'];
export type TopicChange = components['schemas']['TopicChange'];
export type Removals = components['schemas']['Removals'];
export type Erasure = components['schemas']['Erasure'];
export type TreePage = components['schemas']['TreePage'];
export type TreeRow = components['schemas']['TreeRow'];
export type Preview = components['schemas']['Preview'];
export type DeletedTopics = components['schemas']['DeletedTopics'];
export type RemovingAction = components['schemas']['RemovingAction'];
export type ConsumerChange = components['schemas']['ConsumerChange'];
export type BridgeMapping = components['schemas']['BridgeMapping'];
export type ConsumerSettings = components['schemas']['ConsumerSettings'];
export type RetentionRules = components['schemas']['RetentionRules'];
export type ListedRetentionRule = components['schemas']['ListedRetentionRule'];
export type HistorySize = components['schemas']['HistorySize'];
export type RetentionLimits = components['schemas']['RetentionLimits'];
export type RetentionChange = components['schemas']['RetentionChange'];
export type RetentionPreview = components['schemas']['RetentionPreview'];
export type PostponedRemovals = components['schemas']['PostponedRemovals'];
export type RetentionReason = components['schemas']['RetentionReason'];
export type TopicSchemas = components['schemas']['TopicSchemas'];
export type TopicSchema = components['schemas']['TopicSchema'];
export type JsonSchema = components['schemas']['JsonSchema'];
export type SchemaRefusal = components['schemas']['SchemaRefusal'];
export type SchemaChange = components['schemas']['SchemaChange'];
export type NewSchemas = components['schemas']['NewSchemas'];
export type SchemaTrial = components['schemas']['SchemaTrial'];
export type Alarms = components['schemas']['Alarms'];
export type Alarm = components['schemas']['Alarm'];
export type AlarmTopic = components['schemas']['AlarmTopic'];
export type AlarmSettings = components['schemas']['AlarmSettings'];
export type AlarmChange = components['schemas']['AlarmChange'];
export type AlarmRule = components['schemas']['AlarmRule'];
export type AlarmMuting = components['schemas']['AlarmMuting'];
export type ForgottenTopic = components['schemas']['ForgottenTopic'];
export type HistoryPage = components['schemas']['HistoryPage'];
export type Gap = components['schemas']['Gap'];
export type MergePatch = components['schemas']['MergePatch'];
export type Transaction = components['schemas']['Transaction'];
export type VersionCondition = components['schemas']['VersionCondition'];
export type AbsenceCondition = components['schemas']['AbsenceCondition'];
export type Receipt = components['schemas']['Receipt'];
export type TransactionMessage = components['schemas']['TransactionMessage'];
export type Committed = components['schemas']['Committed'];
export type CommittedMessage = components['schemas']['CommittedMessage'];
export type Series = components['schemas']['Series'];
export type SeriesPoint = components['schemas']['SeriesPoint'];
export type CounterEvents = components['schemas']['CounterEvents'];
export type CounterEvent = components['schemas']['CounterEvent'];
export type SeriesList = components['schemas']['SeriesList'];
export type SeriesLine = components['schemas']['SeriesLine'];
export type ImportBatch = components['schemas']['ImportBatch'];
export type ImportedReading = components['schemas']['ImportedReading'];
export type ImportResult = components['schemas']['ImportResult'];
export type ImportedReadingPage = components['schemas']['ImportedReadingPage'];
export type ImportedTopicPage = components['schemas']['ImportedTopicPage'];
export type ImportedTopic = components['schemas']['ImportedTopic'];
export type DelayedPage = components['schemas']['DelayedPage'];
export type DelayedMessage = components['schemas']['DelayedMessage'];
export type ClearedDelayed = components['schemas']['ClearedDelayed'];
export type ConsumerPage = components['schemas']['ConsumerPage'];
export type Consumer = components['schemas']['Consumer'];
export type Redriven = components['schemas']['Redriven'];
export type WebhookTest = components['schemas']['WebhookTest'];
export type WebhookTestResult = components['schemas']['WebhookTestResult'];
export type SecretRotation = components['schemas']['SecretRotation'];
export type FailedJobPage = components['schemas']['FailedJobPage'];
export type FailedJob = components['schemas']['FailedJob'];
export type JobWithMessage = components['schemas']['JobWithMessage'];
export type Discarded = components['schemas']['Discarded'];
export type ClientPresence = components['schemas']['ClientPresence'];
export type Pulled = components['schemas']['Pulled'];
export type PulledJob = components['schemas']['PulledJob'];
export type Acknowledgement = components['schemas']['Acknowledgement'];
export type JobFailure = components['schemas']['JobFailure'];
export type Acknowledged = components['schemas']['Acknowledged'];
export type Overview = components['schemas']['Overview'];
export type Tolerance = components['schemas']['Tolerance'];
export type OverviewPoint = components['schemas']['OverviewPoint'];
export type OverviewClient = components['schemas']['OverviewClient'];
export type Status = components['schemas']['Status'];
export type Readiness = components['schemas']['Readiness'];
export type Node = components['schemas']['Node'];
export type SessionPage = components['schemas']['SessionPage'];
export type Session = components['schemas']['Session'];
export type SessionDetails = components['schemas']['SessionDetails'];
export type SessionFilter = components['schemas']['SessionFilter'];
export type SharePage = components['schemas']['SharePage'];
export type Share = components['schemas']['Share'];
export type ShareGroup = components['schemas']['ShareGroup'];
export type ShareWorker = components['schemas']['ShareWorker'];
export type ShareEnd = components['schemas']['ShareEnd'];
export type ShareDrops = components['schemas']['ShareDrops'];
export type NewShareSettings = components['schemas']['NewShareSettings'];
export type ShareChange = components['schemas']['ShareChange'];
export type ShareSettings = components['schemas']['ShareSettings'];
export type ShareGroupDetails = components['schemas']['ShareGroupDetails'];
export type NewShareGroup = components['schemas']['NewShareGroup'];
export type ShareGroupChange = components['schemas']['ShareGroupChange'];
export type ShareGroupRemoval = components['schemas']['ShareGroupRemoval'];
export type ShareRedriven = components['schemas']['ShareRedriven'];
export type ClientPage = components['schemas']['ClientPage'];
export type Client = components['schemas']['Client'];
export type ClientList = components['schemas']['ClientList'];
export type ClientReport = components['schemas']['ClientReport'];
export type Trace = components['schemas']['Trace'];
export type TracedMessage = components['schemas']['TracedMessage'];
export type TracedDelivery = components['schemas']['TracedDelivery'];
export type Cluster = components['schemas']['Cluster'];
export type Member = components['schemas']['Member'];
export type Edge = components['schemas']['Edge'];
export type ClusterCheck = components['schemas']['ClusterCheck'];
export type CheckedCluster = components['schemas']['CheckedCluster'];
export type NewMember = components['schemas']['NewMember'];
export type JoinTicket = components['schemas']['JoinTicket'];
export type MemberId = components['schemas']['MemberId'];
export type NewLeader = components['schemas']['NewLeader'];
export type LeaderId = components['schemas']['LeaderId'];
export type BackupEstimate = components['schemas']['BackupEstimate'];
export type BackupFailure = components['schemas']['BackupFailure'];
export type DamageReport = components['schemas']['DamageReport'];
export type GiveUp = components['schemas']['GiveUp'];
export type GivenUp = components['schemas']['GivenUp'];
export type Pins = components['schemas']['Pins'];
export type NewPins = components['schemas']['NewPins'];
export type Identity = components['schemas']['Identity'];
export type Credentials = components['schemas']['Credentials'];
export type TicketRequest = components['schemas']['TicketRequest'];
export type TicketPresence = components['schemas']['TicketPresence'];
export type Ticket = components['schemas']['Ticket'];
export type UserPage = components['schemas']['UserPage'];
export type User = components['schemas']['User'];
export type NewUser = components['schemas']['NewUser'];
export type AddedUser = components['schemas']['AddedUser'];
export type UserChange = components['schemas']['UserChange'];
export type ChangedUser = components['schemas']['ChangedUser'];
export type AccessDocument = components['schemas']['AccessDocument'];
export type DocumentUser = components['schemas']['DocumentUser'];
export type Grant = components['schemas']['Grant'];
export type DenyRule = components['schemas']['DenyRule'];
export type DocumentLimits = components['schemas']['DocumentLimits'];
export type DocumentIssuer = components['schemas']['DocumentIssuer'];
export type AccessChanges = components['schemas']['AccessChanges'];
export type AccessImport = components['schemas']['AccessImport'];
export type ImportedAccess = components['schemas']['ImportedAccess'];
export type ImportDifference = components['schemas']['ImportDifference'];
export type GrantList = components['schemas']['GrantList'];
export type NewGrant = components['schemas']['NewGrant'];
export type Granted = components['schemas']['Granted'];
export type GrantReason = components['schemas']['GrantReason'];
export type LimitsList = components['schemas']['LimitsList'];
export type ListedLimits = components['schemas']['ListedLimits'];
export type LimitsChange = components['schemas']['LimitsChange'];
export type ChangedLimits = components['schemas']['ChangedLimits'];
export type UsageList = components['schemas']['UsageList'];
export type Usage = components['schemas']['Usage'];
export type UserLimits = components['schemas']['UserLimits'];
export type IssuerList = components['schemas']['IssuerList'];
export type Issuer = components['schemas']['Issuer'];
export type IssuerSettings = components['schemas']['IssuerSettings'];
export type TrustedIssuer = components['schemas']['TrustedIssuer'];
export type IssuerChange = components['schemas']['IssuerChange'];
export type DenyRuleList = components['schemas']['DenyRuleList'];
export type NewDenyRules = components['schemas']['NewDenyRules'];
export type AddedDenyRules = components['schemas']['AddedDenyRules'];
export type RevokedCertificatePage = components['schemas']['RevokedCertificatePage'];
export type RevokedCertificate = components['schemas']['RevokedCertificate'];
export type CertificatesToRevoke = components['schemas']['CertificatesToRevoke'];
export type RevokedCertificateCounts = components['schemas']['RevokedCertificateCounts'];
export type RevocationPage = components['schemas']['RevocationPage'];
export type Revocation = components['schemas']['Revocation'];
export type NewRevocation = components['schemas']['NewRevocation'];
