/**
 * The named schemas of /openapi.json, by openapi-typescript. `npm run suite snippets -- wire --update` writes this file.
 * Hash of the schemas and these types: b88f0a0ccb29a86f166ca99a36b1f1e8de97f6ce5eaccc09e363efff38a9ee5f
 */
export interface components {
    schemas: {
        /** The payload. */
        readonly JsonPayload: unknown;
        readonly Published: {
            readonly topic: string;
            /** An event id: opaque, the place in the whole stream. */
            readonly id: string;
            /** The place in the topic: contiguous from 0. */
            readonly offset: number;
            /** Milliseconds since 1970. */
            readonly timestamp: number;
        };
        readonly PublishedBatch: {
            readonly topic: string;
            readonly count: number;
            /** An event id: opaque, the place in the whole stream. */
            readonly firstId: string;
            /** An event id: opaque, the place in the whole stream. */
            readonly lastId: string;
            /** The place in the topic: contiguous from 0. */
            readonly firstOffset: number;
            /** The place in the topic: contiguous from 0. */
            readonly lastOffset: number;
        };
        readonly Delayed: {
            readonly topic: string;
            /** With the topic, it replaces or cancels the message. */
            readonly key: string;
            /** When it is published next, in milliseconds since 1970. */
            readonly due: number;
            /** The period of a schedule, with a unit. */
            readonly every?: string;
            /** The expression of a schedule. */
            readonly cron?: string;
            /** The time zone of `cron`. */
            readonly zone?: string;
        };
        readonly PublishedRecords: {
            readonly topic: string;
            readonly ids: readonly string[];
            /** The place in the topic: contiguous from 0. */
            readonly firstOffset: number;
            readonly timestamp: number;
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
            /** How many are kept. */
            readonly messages: number;
            /** Of the kept messages. */
            readonly bytes: number;
            /** The offset that the next message will have: so many were published in all. */
            readonly nextOffset: number;
            /** The event id of the newest message; null while there was none. */
            readonly newestId: string | null;
            /** Milliseconds since 1970. */
            readonly createdAt: number;
            readonly retention: components["schemas"]["Retention"];
            readonly retentionInForce: components["schemas"]["RetentionInForce"];
            readonly rates: {
                /** Per second, over the last 5 to 10 seconds. */
                readonly messagesIn: number;
                /** Per second, over the last 5 to 10 seconds. */
                readonly bytesIn: number;
            };
        };
        readonly RetentionInForce: {
            /** Such as "30d" or "forever". */
            readonly age: string;
            /** Null for no limit, as in `bytes` and `last`. */
            readonly ageMs: number | null;
            readonly ageFrom: "topic" | "rule" | "node";
            /** The topic's own limit on its payloads. */
            readonly bytes: number | null;
            /** From the rule, unless the topic has a retention of its own. */
            readonly last: number | null;
            /** The most specific rule that matches. */
            readonly rule: components["schemas"]["RetentionRule"] | null;
            /** The node's limit, against which the topic counts unless its rule has `bytes`. */
            readonly nodeBytes: number;
            /** The rule's budget is full, and new messages are refused. */
            readonly refusing: boolean;
        };
        readonly RetentionRule: {
            readonly filter: string;
            /** Such as "30d" or "forever". Null where the rule does not say. */
            readonly age: string | null;
            /** Null for no limit, as in `bytes` and `last`. */
            readonly ageMs: number | null;
            /** The budget on disk of all its topics together. */
            readonly bytes: number | null;
            /** Messages of each topic. */
            readonly last: number | null;
            /** Whether a full budget drops its oldest messages or refuses new ones. */
            readonly whenFull: "drop" | "refuse";
        };
        readonly TopicPage: {
            readonly topics: readonly components["schemas"]["Topic"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
        };
        readonly TopicChange: {
            readonly retention: {
                readonly ageMs?: number | null;
                readonly bytes?: number | null;
            };
        };
        readonly Erasure: {
            readonly through: number;
            readonly done: boolean;
            readonly members: readonly {
                readonly node: string;
                /** What the member is doing; null once it is done. */
                readonly pending: string | null;
            }[];
            /** Members that are down, or of an older release. */
            readonly unanswered: readonly string[];
        };
        readonly TreePage: {
            readonly rows: readonly components["schemas"]["TreeRow"][];
            /** The number of the first row. */
            readonly offset: number;
            /** The rows of all pages. */
            readonly total: number;
            /** The topics in the branch, or those that the search found. */
            readonly topics: number;
            /** Milliseconds since 1970. */
            readonly now: number;
        };
        readonly TreeRow: {
            readonly name: string;
            /** The end of the name. Levels with a single child are joined into one row. */
            readonly label: string;
            /** The number of unfolded rows above this one in the tree. */
            readonly depth: number;
            /** The place among its siblings, from 0. */
            readonly index: number;
            /** The number of children of its parent. */
            readonly siblings: number;
            readonly isTopic: boolean;
            /** The topics beneath it; above 0 for a branch. */
            readonly topics: number;
            readonly open: boolean;
            /** Messages ever published to it and to the topics beneath it. */
            readonly published: number;
            /** Whether the topic has a retained message. */
            readonly retained: boolean;
            /** The newest kept message, or else the retained one. */
            readonly value: components["schemas"]["Preview"] | null;
        };
        readonly Preview: {
            /** An event id: opaque, the place in the whole stream. */
            readonly id: string;
            /** Milliseconds since 1970. */
            readonly timestamp: number;
            /** The size of the whole payload. */
            readonly bytes: number;
            /** The payload's first 160 bytes at most, if they are text. */
            readonly text?: string;
            /** Otherwise its first 16 bytes at most. */
            readonly hex?: string;
            readonly truncated: boolean;
            /** Up to 6 fields of a JSON object of at most 4096 bytes; readings that change come first. */
            readonly fields?: readonly {
                readonly path: string;
                /** As JSON. A long one is cut, and ends in an ellipsis. */
                readonly value: string;
                /** Whether it had another value in a recent message. */
                readonly changes: boolean;
            }[];
            /** The format of a raster image, also of one in base64. */
            readonly image?: "jpeg" | "png" | "gif" | "webp" | "avif" | "bmp";
        };
        readonly DeletedTopics: {
            readonly topics: number;
            readonly messages: number;
            readonly bytes: number;
            /** The first ten names. */
            readonly first: readonly string[];
        };
        readonly RetentionRules: {
            readonly rules: readonly components["schemas"]["ListedRetentionRule"][];
            /** The node's limits for topics without a rule. */
            readonly defaults: {
                readonly ageMs: number;
                readonly bytes: number;
            };
        };
        readonly ListedRetentionRule: {
            readonly filter: string;
            /** Such as "30d" or "forever". Null where the rule does not say. */
            readonly age: string | null;
            /** Null for no limit, as in `bytes` and `last`. */
            readonly ageMs: number | null;
            /** The budget on disk of all its topics together. */
            readonly bytes: number | null;
            /** Messages of each topic. */
            readonly last: number | null;
            /** Whether a full budget drops its oldest messages or refuses new ones. */
            readonly whenFull: "drop" | "refuse";
            readonly state: "ok" | "filling" | "cut_short" | "refusing";
            /** Those with messages. */
            readonly topics: number;
            readonly messages: number;
            /** On this member's disk. */
            readonly usedBytes: number;
            /** The age of the oldest message; null without one. */
            readonly reachMs: number | null;
            /** How far back a full budget would reach at the rate so far. */
            readonly budgetReachMs: number | null;
        };
        /** A limit that is left out or null does not apply. */
        readonly RetentionLimits: {
            /** It is a duration with a unit, such as "12h", "30d" or "1y", or "forever". */
            readonly age?: string | null;
            /** In place of `age`. */
            readonly ageMs?: number | null;
            /** The budget on disk of all its topics together: a size, such as "500MiB" or "20GiB", or a whole number of bytes. */
            readonly bytes?: (string | number) | null;
            /** Messages of each topic. */
            readonly last?: number | null;
            /**
             * Whether a full budget drops its oldest messages or refuses new ones.
             * @default drop
             */
            readonly whenFull?: "drop" | "refuse";
        };
        readonly RetentionChange: {
            readonly dryRun: boolean;
            /** Null after a removal. */
            readonly rule: components["schemas"]["RetentionRule"] | null;
            /** The rule that is replaced or removed. */
            readonly previous: components["schemas"]["RetentionRule"] | null;
            /** The present topics for which the rule holds, or held until its removal. */
            readonly topics: number;
            /** The messages that those topics had before the change. */
            readonly messages: number;
            /** The kept messages that go because of this change. */
            readonly removes: components["schemas"]["Removals"];
            readonly warnings: readonly string[];
        };
        readonly Removals: {
            readonly topics: number;
            readonly messages: number;
            /** Of payloads. */
            readonly bytes: number;
        };
        readonly RetentionPreview: {
            /** The kept messages that go because of this change. */
            readonly removes: components["schemas"]["Removals"];
        };
        readonly PostponedRemovals: {
            readonly dryRun: boolean;
            readonly members: readonly {
                readonly node: string;
                readonly messages: number;
                /** Of payloads. */
                readonly bytes: number;
                /** The running time after which it would have gone ahead by itself. */
                readonly leftMs: number;
                readonly cause: string;
            }[];
            /** Members that are down, or of an older release. */
            readonly unanswered: readonly string[];
        };
        readonly RetentionReason: {
            /** Such as "30d" or "forever". */
            readonly age: string;
            /** Null for no limit, as in `bytes` and `last`. */
            readonly ageMs: number | null;
            readonly ageFrom: "topic" | "rule" | "node";
            /** The topic's own limit on its payloads. */
            readonly bytes: number | null;
            /** From the rule, unless the topic has a retention of its own. */
            readonly last: number | null;
            /** The most specific rule that matches. */
            readonly rule: components["schemas"]["RetentionRule"] | null;
            /** The node's limit, against which the topic counts unless its rule has `bytes`. */
            readonly nodeBytes: number;
            /** The rule's budget is full, and new messages are refused. */
            readonly refusing: boolean;
            readonly topic: string;
            /** The other rules that match, the most specific first. */
            readonly overridden: readonly components["schemas"]["RetentionRule"][];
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
            /** False if setting the rule was interrupted before it watched all present topics: set it again. */
            readonly complete: boolean;
            readonly watched: number;
            readonly raised: number;
            readonly waiting: number;
            readonly unreadable: number;
            /** The raised ones, then the unreadable ones, then those that wait; at most `limit`. */
            readonly topics: readonly components["schemas"]["AlarmTopic"][];
        };
        readonly AlarmTopic: {
            readonly topic: string;
            /** "waiting": `when` holds, but not for long enough yet. */
            readonly state: "raised" | "waiting" | "normal";
            /** When the silence or the condition began. */
            readonly since: number | null;
            readonly value: number | string | null;
            /** The last message had no value that the rule can compare. */
            readonly unreadable: boolean;
        };
        readonly AlarmSettings: {
            readonly filter: string;
            /** Raises an alarm for a topic without a message for so long. */
            readonly silent?: string | null;
            /** In place of `silent`: raises an alarm while this condition holds. */
            readonly when?: string | null;
            /** How long `when` has to hold. */
            readonly for?: string | null;
            /** Clears the alarm. Left out, it is cleared when `when` does not hold. */
            readonly until?: string | null;
            /** Only messages that meet all of these count. */
            readonly where?: (string | readonly string[]) | null;
        };
        readonly AlarmChange: {
            readonly dryRun: boolean;
            readonly rule: components["schemas"]["AlarmRule"];
            /** The rule that is replaced. */
            readonly previous: components["schemas"]["AlarmRule"] | null;
            /** The present topics that the rule watches. */
            readonly topics: number;
            /** Those whose alarm is raised now, unless the rule is muted. */
            readonly raised: number;
            /** Those for which `when` holds, but not for long enough yet. */
            readonly waiting: number;
            /** Those whose last message has no value that the rule can compare. */
            readonly unreadable: number;
            /** The first 100 of the raised ones. */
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
            /** Such as "8h". "0" ends the muting. */
            readonly for: string;
        };
        readonly ForgottenTopic: {
            readonly topic: string;
        };
        readonly HistoryPage: {
            readonly messages: readonly components["schemas"]["Envelope"][];
            readonly next: string | null;
            /** Only with `before`: the `before` of the older page. Null on the oldest, and in a range that is read forwards. */
            readonly previous?: string | null;
            readonly gap?: components["schemas"]["Gap"];
        };
        readonly Envelope: {
            /** An event id: opaque, the place in the whole stream. */
            readonly id: string;
            readonly topic: string;
            /** The place in the topic: contiguous from 0. */
            readonly offset: number;
            /** Milliseconds since 1970. */
            readonly timestamp: number;
            /** The payload's own text, JSON or not. */
            readonly payload?: string;
            /** When it is not UTF-8. */
            readonly payloadBase64?: string;
            readonly contentType?: string;
            /** Only if the publisher set the retain flag. */
            readonly retain?: boolean;
            /** Only if the message expires: when, in milliseconds since 1970. A publish sets it with `expires`. */
            readonly expiresAt?: number;
            /** The name from `?event=`, or from the user property `jangada-event`. */
            readonly event?: string;
            /** Only on a message with `?end=true`, or the user property `jangada-end`. */
            readonly end?: boolean;
            /** In their order; a name may come several times. */
            readonly userProperties?: readonly (readonly [
                string,
                string
            ])[];
            readonly responseTopic?: string;
            readonly correlationData?: string;
        };
        readonly Gap: {
            /** An event id: opaque, the place in the whole stream. */
            readonly after: string;
            /** An event id: opaque, the place in the whole stream. */
            readonly resumedAt: string;
        };
        /** The fields to set; null removes one (RFC 7396). */
        readonly MergePatch: {
            readonly [key: string]: unknown;
        };
        readonly Transaction: {
            /** All must hold before the first change. */
            readonly if?: readonly (components["schemas"]["VersionCondition"] | components["schemas"]["AbsenceCondition"] | components["schemas"]["Receipt"])[] | null;
            /** Published in this order, with no other message between them. */
            readonly publish?: readonly components["schemas"]["TransactionMessage"][] | null;
            /** These jobs must still be held, and are finished. */
            readonly done?: readonly components["schemas"]["Receipt"][] | null;
        };
        readonly VersionCondition: {
            readonly topic: string;
            /** null means absent. */
            readonly version: string | null;
        };
        readonly AbsenceCondition: {
            readonly topic: string;
            readonly absent: boolean;
        };
        readonly Receipt: {
            /** 1 to 128 letters, digits, `.`, `_` and `-`, beginning with a letter or a digit. */
            readonly consumer: string;
            readonly receipt: string;
        };
        readonly TransactionMessage: {
            readonly topic: string;
            readonly payload?: string;
            /** When it is not UTF-8. */
            readonly payloadBase64?: string;
            readonly contentType?: string;
            /** With an empty payload, it clears the retained message. */
            readonly retain?: boolean;
            /** Of a record that is published again. Only `expires` sets an expiry. */
            readonly expiresAt?: number;
            /** Names the event for streams with `event=name`; in a batch, every message without a name of its own. Not gap, deleted, binary, position, end, error or open. */
            readonly event?: string;
            /** Ends the streams with `until=end`. */
            readonly end?: boolean;
            /** In their order; a name may come several times. */
            readonly userProperties?: readonly (readonly [
                string,
                string
            ])[];
            readonly responseTopic?: string;
            readonly correlationData?: string;
            readonly qos?: 0 | 1 | 2;
            /** In seconds. */
            readonly expires?: number;
            /** Publishes later. The delay is a number of seconds or a time with a unit, such as 600, 10m or 1h30m, up to 3660 days. */
            readonly delay?: string | number;
            /** Publishes at a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970. A time that has passed means now. */
            readonly at?: string | number;
            /** With `delay` or `at`: replaces the waiting message of this topic and key. Left out, a key is made. `every` and `cron` need one. */
            readonly key?: string;
            /** Repeats the publish. The period is a number of seconds or a time with a unit, such as 600, 10m or 1h30m, up to 3660 days, and at least 1s. */
            readonly every?: string;
            /** Repeats the publish by the calendar. The expression is minute, hour, day, month and weekday, such as 0 3 * * MON-FRI, with optional seconds before them, or a name such as @daily. */
            readonly cron?: string;
            /** With `cron`: UTC or the IANA name of a time zone, such as Europe/Berlin. Left out, it is UTC. */
            readonly zone?: string;
        };
        readonly Committed: {
            /** Milliseconds since 1970. */
            readonly timestamp: number;
            /** In the order of `publish`. */
            readonly published: readonly (components["schemas"]["CommittedMessage"] | components["schemas"]["Delayed"])[];
        };
        readonly CommittedMessage: {
            readonly topic: string;
            /** An event id: opaque, the place in the whole stream. */
            readonly id: string;
            /** The place in the topic: contiguous from 0. */
            readonly offset: number;
        };
        readonly Series: {
            /** Days, months and years of the calendar differ from it. */
            readonly stepMs: number;
            /** Left out for a request of only a field, a range and a step. */
            readonly kind?: "reading" | "counter" | "state";
            /** Oldest first. */
            readonly points: readonly components["schemas"]["SeriesPoint"][];
            /** Messages of the range that have no number in the field. */
            readonly skipped: number;
            /** Only if every message was skipped: what the newest one has. */
            readonly hint?: string;
            /** Messages that were left out because they have expired. */
            readonly expired?: number;
            /** Messages that `where` left out. */
            readonly unselected?: number;
            /** Readings that were left out because their time is unreadable. */
            readonly badTimes?: number;
            /** Only if retention has cut the range: when the oldest message was stored. */
            readonly keptSince?: number;
            /** What is missing from the points, and why, for a person. */
            readonly warnings?: readonly string[];
        };
        readonly SeriesPoint: {
            /** The start of the step, in milliseconds since 1970. */
            readonly time: number;
            /** The readings of the step. Only a state has points without any. */
            readonly count: number;
            readonly min: number;
            readonly max: number;
            /** That of a state is weighted by time. */
            readonly mean: number;
            readonly last: number;
            /** Only with `sum=true`. */
            readonly sum?: number;
            /** Only of a counter: its gain since the last reading before the step. */
            readonly increase?: number;
            /** Only of a state: its value times hours. */
            readonly integral?: number;
        };
        readonly SeriesList: {
            /** Days, months and years of the calendar differ from it. */
            readonly stepMs: number;
            /** Left out for a request of only a field, a range and a step. */
            readonly kind?: "reading" | "counter" | "state";
            /** By topic. */
            readonly series: readonly components["schemas"]["SeriesLine"][];
        };
        readonly SeriesLine: {
            readonly topic: string;
            readonly field: string;
            /** Oldest first. */
            readonly points: readonly components["schemas"]["SeriesPoint"][];
            /** Messages of the range that have no number in the field. */
            readonly skipped: number;
            /** Only if every message was skipped: what the newest one has. */
            readonly hint?: string;
            /** Messages that were left out because they have expired. */
            readonly expired?: number;
            /** Messages that `where` left out. */
            readonly unselected?: number;
            /** Readings that were left out because their time is unreadable. */
            readonly badTimes?: number;
            /** Only if retention has cut the range: when the oldest message was stored. */
            readonly keptSince?: number;
            /** What is missing from the points, and why, for a person. */
            readonly warnings?: readonly string[];
        };
        readonly RetainedPage: {
            readonly messages: readonly components["schemas"]["Envelope"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
        };
        readonly DelayedPage: {
            readonly delayed: readonly components["schemas"]["DelayedMessage"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
        };
        readonly DelayedMessage: {
            readonly topic: string;
            /** With the topic, it replaces or cancels the message. */
            readonly key: string;
            /** When it is published next, in milliseconds since 1970. */
            readonly due: number;
            /** The period of a schedule, with a unit. */
            readonly every?: string;
            /** The expression of a schedule. */
            readonly cron?: string;
            /** The time zone of `cron`. */
            readonly zone?: string;
            /** Why it will be dropped when it is due, unless that changes: its publisher may not write the topic, or the topic is missing and is not created automatically. */
            readonly stopped?: "not_authorized" | "topic_not_found";
            /** Its messages: several for a batch. */
            readonly count: number;
            /** Of the payloads. */
            readonly bytes: number;
            /** The publisher; empty without a login. Another user's name needs the right to read $SYS/#, else it is null. */
            readonly user: string | null;
        };
        readonly ClearedDelayed: {
            readonly messages: number;
            readonly bytes: number;
        };
        readonly ConsumerPage: {
            readonly consumers: readonly components["schemas"]["Consumer"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
        };
        readonly Consumer: {
            readonly name: string;
            /** Those that the client may read wholly; all for the consumer's workers. */
            readonly filters: readonly string[];
            /** The address, with all that may be secret masked; `***` for a client that is no administrator; null if workers pull. */
            readonly to: string | null;
            /** What a webhook sends: the JSON record, or the bare payload. */
            readonly body: "record" | "payload";
            /** A webhook's own headers, for administrators; each value is `***`. */
            readonly headers?: {
                readonly [key: string]: string;
            };
            /** The most messages a second, if that is set; for administrators. */
            readonly maxRate?: number | null;
            /** The user with whose rights it reads. Without one it reads everything. */
            readonly as: string | null;
            /** The users and groups that may pull, if it names them. */
            readonly workers?: readonly string[];
            /** With `topic`, the messages of each topic are handled one at a time. */
            readonly order: "none" | "topic";
            /** How many messages may be leased or pushed at a time. */
            readonly maxOpen: number;
            /** The length of a lease, and the time that an endpoint has to answer. */
            readonly ackWaitSeconds: number;
            /** After so many failed attempts, a job becomes a dead letter. */
            readonly maxAttempts: number;
            /** The waits before the retries; the last one repeats. */
            readonly backoffSeconds: readonly number[];
            /** Whether `maxAttempts` or `backoffSeconds` was given; a webhook then counts a 500 even in an outage. Send it back as it was read, so that the defaults do not pass for given. */
            readonly ownRetries?: boolean;
            /** Only a webhook or a bridge has it. */
            readonly giveUpSeconds?: number;
            readonly paused: boolean;
            /** `down`: its endpoint does not answer, or its link cannot be made. `unauthorized`: its user may read none of its filters. */
            readonly state: "active" | "paused" | "down" | "unauthorized";
            /** The node that pushes it. */
            readonly node: string | null;
            /** Messages that are not finished, the open ones among them. */
            readonly lag: number;
            /** False for an estimate. */
            readonly lagExact: boolean;
            /** Messages that are leased to a worker, or being pushed. */
            readonly open: number;
            readonly waitingPulls: number;
            readonly done: number;
            /** Failed attempts that were followed by another. */
            readonly retried: number;
            /** Messages that retention removed while they waited for an attempt. */
            readonly lost: number;
            /** Dead letters that were neither redriven nor discarded. */
            readonly dead: number;
            /** The message is `***` but for administrators, and for the workers that pull the consumer. */
            readonly lastError: {
                readonly message: string;
                /** Milliseconds since 1970. */
                readonly at: number;
            } | null;
            /** Milliseconds since 1970. */
            readonly createdAt: number;
            /** Only a bridge has it. Its settings are shown to administrators alone. */
            readonly link?: {
                readonly connected: boolean;
                /** When the link came up or went down; null before the first try. */
                readonly since: number | null;
                /** `5.0` or `3.1.1`; null without a connection. */
                readonly protocol: string | null;
            };
            /** Messages that came in by a bridge. */
            readonly received?: number;
            /** Messages that came in and could not be stored. */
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
            /** The key of the signatures; only in the answer that made it. */
            readonly secret?: string;
        };
        readonly BridgeMapping: {
            /** A filter, to which the prefixes are put; if it is empty, they are whole topics. */
            readonly pattern: string;
            readonly direction: "out" | "in" | "both";
            readonly localPrefix?: string;
            readonly prefix?: string;
            /** With `drop`, its messages cross only while the link is up. The default is `keep`, or `drop` with `cleanSession`, under which only outgoing messages can be kept. */
            readonly outage?: "keep" | "drop";
        };
        readonly ConsumerSettings: {
            /** Only a bridge may have none; its filters are what goes out. */
            readonly filters?: readonly string[];
            /** `latest` (the default), `earliest`, or an event id to start after. It counts only for a new consumer. */
            readonly from?: string;
            /** A webhook (http, https), or the broker of a bridge (mqtt, mqtts, ws, wss); without one, workers pull. */
            readonly to?: string | null;
            /** What a push carries: the JSON record (the default), or the bare payload. */
            readonly body?: "record" | "payload";
            /** All headers that a webhook adds to its requests. A value is shown as `***`, which on input keeps the present one. */
            readonly headers?: {
                readonly [key: string]: string;
            } | null;
            /** The most messages a second that a webhook or a bridge sends. */
            readonly maxRate?: number | null;
            /** It reads with this user's grants, and the user may pull from it. Without one it reads everything. */
            readonly as?: string | null;
            /** Only these users and @groups may pull, besides `as` and administrators; they need no grant. Without it, a login may pull if it may read all filters, and with `as` the grants of @everyone and @anonymous do not count for that. */
            readonly workers?: readonly string[] | null;
            /** `topic`: one open message for each topic. The default is `topic` for a webhook, and else `none`. */
            readonly order?: "none" | "topic";
            /** Open messages at a time: 1000 for pulling, 16 for a webhook and 2000 for a bridge, unless it is set. */
            readonly maxOpen?: number;
            /** The length of a lease, and the time that an endpoint has to answer; 30 unless it is set. */
            readonly ackWaitSeconds?: number;
            /** After so many failed attempts a message goes to `$dead/NAME`; 5 unless it is set. */
            readonly maxAttempts?: number | null;
            /** The pause after each failed attempt; the last one repeats. [1, 5, 30, 120] unless it is set. */
            readonly backoffSeconds?: readonly number[] | null;
            /** Whether `maxAttempts` or `backoffSeconds` was given; a webhook then counts a 500 even in an outage. Send it back as it was read, so that the defaults do not pass for given. */
            readonly ownRetries?: boolean;
            /** When a webhook or a bridge has delivered nothing for so long, one message that keeps failing becomes a dead letter; 259200 unless it is set. */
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
        readonly ConsumerChange: {
            /** Only a bridge may have none; its filters are what goes out. */
            readonly filters?: readonly string[];
            /** A webhook (http, https), or the broker of a bridge (mqtt, mqtts, ws, wss); without one, workers pull. */
            readonly to?: string | null;
            /** What a push carries: the JSON record (the default), or the bare payload. */
            readonly body?: "record" | "payload";
            /** All headers that a webhook adds to its requests. A value is shown as `***`, which on input keeps the present one. */
            readonly headers?: {
                readonly [key: string]: string;
            } | null;
            /** The most messages a second that a webhook or a bridge sends. */
            readonly maxRate?: number | null;
            /** It reads with this user's grants, and the user may pull from it. Without one it reads everything. */
            readonly as?: string | null;
            /** Only these users and @groups may pull, besides `as` and administrators; they need no grant. Without it, a login may pull if it may read all filters, and with `as` the grants of @everyone and @anonymous do not count for that. */
            readonly workers?: readonly string[] | null;
            /** `topic`: one open message for each topic. The default is `topic` for a webhook, and else `none`. */
            readonly order?: "none" | "topic";
            /** Open messages at a time: 1000 for pulling, 16 for a webhook and 2000 for a bridge, unless it is set. */
            readonly maxOpen?: number;
            /** The length of a lease, and the time that an endpoint has to answer; 30 unless it is set. */
            readonly ackWaitSeconds?: number;
            /** After so many failed attempts a message goes to `$dead/NAME`; 5 unless it is set. */
            readonly maxAttempts?: number | null;
            /** The pause after each failed attempt; the last one repeats. [1, 5, 30, 120] unless it is set. */
            readonly backoffSeconds?: readonly number[] | null;
            /** Whether `maxAttempts` or `backoffSeconds` was given; a webhook then counts a 500 even in an outage. Send it back as it was read, so that the defaults do not pass for given. */
            readonly ownRetries?: boolean;
            /** When a webhook or a bridge has delivered nothing for so long, one message that keeps failing becomes a dead letter; 259200 unless it is set. */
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
            /** `earliest`, `latest`, or an event id to go on after. Open receipts become stale. */
            readonly seek?: string;
        };
        readonly Redriven: {
            readonly redriven: number;
        };
        readonly SecretRotation: {
            /** For so long a push is signed with the old secret too; 86400 unless it is set. */
            readonly graceSeconds?: number;
        };
        readonly FailedJobPage: {
            readonly jobs: readonly components["schemas"]["FailedJob"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
        };
        readonly FailedJob: {
            /** The message's event id, as workers and webhooks get it. */
            readonly id: string;
            /** The event id of its dead letter, if it is one or was redriven from one. */
            readonly letterId: string | null;
            readonly topic: string;
            /** `open`: it is being tried. `held`: the other side has taken nothing since it last failed. */
            readonly state: "waiting" | "open" | "held" | "dead";
            readonly attempts: number;
            /** Why it last failed. */
            readonly reason: string;
            /** The end of its back-off. */
            readonly nextAttemptAt: number | null;
            readonly diedAt: number | null;
            /** The size of the payload. */
            readonly bytes: number;
            /** The first 2000 bytes of the payload, if they are text. */
            readonly preview: string | null;
        };
        readonly JobWithMessage: {
            /** The message's event id, as workers and webhooks get it. */
            readonly id: string;
            /** The event id of its dead letter, if it is one or was redriven from one. */
            readonly letterId: string | null;
            readonly topic: string;
            /** `open`: it is being tried. `held`: the other side has taken nothing since it last failed. */
            readonly state: "waiting" | "open" | "held" | "dead";
            readonly attempts: number;
            /** Why it last failed. */
            readonly reason: string;
            /** The end of its back-off. */
            readonly nextAttemptAt: number | null;
            readonly diedAt: number | null;
            /** The size of the payload. */
            readonly bytes: number;
            /** The first 2000 bytes of the payload, if they are text. */
            readonly preview: string | null;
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
            /** The length of the leases. */
            readonly ackWaitSeconds: number;
        };
        readonly PulledJob: {
            /** An event id: opaque, the place in the whole stream. */
            readonly id: string;
            readonly topic: string;
            /** The place in the topic: contiguous from 0. */
            readonly offset: number;
            /** Milliseconds since 1970. */
            readonly timestamp: number;
            /** The payload's own text, JSON or not. */
            readonly payload?: string;
            /** When it is not UTF-8. */
            readonly payloadBase64?: string;
            readonly contentType?: string;
            /** Only if the publisher set the retain flag. */
            readonly retain?: boolean;
            /** Only if the message expires: when, in milliseconds since 1970. A publish sets it with `expires`. */
            readonly expiresAt?: number;
            /** The name from `?event=`, or from the user property `jangada-event`. */
            readonly event?: string;
            /** Only on a message with `?end=true`, or the user property `jangada-end`. */
            readonly end?: boolean;
            /** In their order; a name may come several times. */
            readonly userProperties?: readonly (readonly [
                string,
                string
            ])[];
            readonly responseTopic?: string;
            readonly correlationData?: string;
            /** Opaque; good at every node. */
            readonly receipt: string;
            readonly attempt: number;
            /** Its last lease ran out, so it comes alone: it may be what crashes workers. */
            readonly alone?: true;
        };
        readonly Acknowledgement: {
            /** These never come again. */
            readonly done?: readonly string[] | null;
            /** These failed, and come again until `maxAttempts` is reached. */
            readonly retry?: readonly (string | components["schemas"]["JobFailure"])[] | null;
            /** Their leases begin anew. */
            readonly extend?: readonly string[] | null;
            /** These go to `$dead/NAME` at once. */
            readonly dead?: readonly (string | components["schemas"]["JobFailure"])[] | null;
            /** These were not worked on: they come again at once, and spend no attempt. */
            readonly release?: readonly string[] | null;
        };
        readonly JobFailure: {
            readonly receipt: string;
            /** For `retry`, in place of the consumer's back-off. */
            readonly afterSeconds?: number | null;
            /** For the last error and the dead letter; cut at 500 characters. */
            readonly reason?: string | null;
        };
        readonly Acknowledged: {
            /** Receipts that did nothing: the message is finished already, or its lease has ended. */
            readonly stale: readonly string[];
        };
        readonly Overview: {
            readonly nodeId: string;
            readonly at: number;
            /** The rules that the cluster follows now. Left out before 1.0. */
            readonly behaviour?: number;
            /** The worst first. */
            readonly problems: readonly {
                readonly kind: string;
                readonly severity: "critical" | "warning";
                /** Null for the whole cluster. */
                readonly node: string | null;
                /** The client, share, consumer, user or ceiling; may be empty. */
                readonly subject: string;
                readonly cause: string;
                readonly remedy: string;
                /** Affected topics that the user may read. */
                readonly topics: readonly string[];
            }[];
            readonly now: components["schemas"]["OverviewPoint"];
            readonly history: {
                readonly stepMs: number;
                readonly points: readonly components["schemas"]["OverviewPoint"][];
            };
            readonly nodes: readonly {
                readonly id: string;
                readonly role: string;
                readonly alive: boolean;
                /** Left out without an answer, and by a release before 1.0. */
                readonly build?: {
                    readonly version: string;
                    /** The newest that this build knows. */
                    readonly behaviour: number;
                };
                /** Null without an answer; the node's clients are then left out. */
                readonly now: components["schemas"]["OverviewPoint"] | null;
            }[];
            /** By name. An older release leaves the field out. */
            readonly edges?: readonly {
                readonly id: string;
                /** Left out without an answer, and by a release before 1.0. */
                readonly build?: {
                    readonly version: string;
                    /** The newest that this build knows. */
                    readonly behaviour: number;
                };
                /** Null without an answer, as for a node. */
                readonly now: components["schemas"]["OverviewPoint"] | null;
            }[];
            readonly publishers: readonly components["schemas"]["OverviewClient"][];
            readonly subscribers: readonly components["schemas"]["OverviewClient"][];
            readonly slow: readonly components["schemas"]["OverviewClient"][];
            readonly shares: readonly {
                readonly name: string;
                /** Kept messages that match and are not yet sent or acknowledged. */
                readonly lag: number;
                /** False for an estimate. */
                readonly lagExact: boolean;
                /** The lag's growth in messages a second; null while unknown. */
                readonly lagTrend: number | null;
            }[];
            /** Those that are not active or have dead letters first, then by lag. An older release leaves the field out. */
            readonly consumers?: readonly {
                readonly name: string;
                /** One of active, paused, down, unauthorized. */
                readonly state: string;
                /** Kept messages that match and are not yet sent or acknowledged. */
                readonly lag: number;
                /** False for an estimate. */
                readonly lagExact: boolean;
                /** The lag's growth in messages a second; null while unknown. */
                readonly lagTrend: number | null;
                readonly open: number;
                /** Dead letters that have not been redriven. */
                readonly dead: number;
            }[];
            /** The rules whose filters the user may read, those in trouble first. An older release leaves the field out. */
            readonly retention?: readonly {
                readonly filter: string;
                /** Null for no limit, as in `bytes` and `last`. */
                readonly ageMs: number | null;
                readonly bytes: number | null;
                readonly last: number | null;
                /** drop or refuse. */
                readonly whenFull: string;
                /** One of ok, filling, cut_short, refusing. */
                readonly state: string;
                readonly topics: number;
                readonly messages: number;
                /** On this node's disk. */
                readonly usedBytes: number;
                /** The age of the oldest message; null without one. */
                readonly reachMs: number | null;
                /** How far back a full budget would reach at the rate so far. */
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
        readonly OverviewPoint: {
            readonly at: number;
            /** Messages a second in the whole cluster; all else is of one node. */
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
            /** Per second, over the last 5 to 10 seconds. `In` is published, `Out` is delivered. */
            readonly rates: {
                readonly messagesIn: number;
                readonly bytesIn: number;
                readonly messagesOut: number;
                readonly bytesOut: number;
            };
            /** Kept messages that match and are not yet sent or acknowledged. */
            readonly lag: number;
            /** False for an estimate. */
            readonly lagExact: boolean;
            /** The lag's growth in messages a second; null while unknown. */
            readonly lagTrend: number | null;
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
                /** By the reason they stay. */
                readonly heldBytes: {
                    readonly [key: string]: number;
                };
                readonly removedEarly: {
                    readonly node: number;
                    readonly topic: number;
                };
            };
            /** Present while files wait for their repair. */
            readonly damagedFiles?: number;
        };
        readonly Node: {
            readonly nodeId: string;
            readonly version: string;
            /** The port that the node listens on for MQTT. */
            readonly mqttPort: number;
            /** With a certificate: the port of MQTT over TLS. */
            readonly mqttsPort?: number;
            /** With a certificate: the port of HTTPS and WSS. */
            readonly httpsPort?: number;
            /** The `host:port` of `--mqtt-advertise`. */
            readonly mqttAdvertise: string | null;
            readonly durability: "fsync" | "os";
            /** 0: the node has no `$SYS` topics. */
            readonly sysIntervalMs: number;
            /** Writes are refused with `disk_full`. */
            readonly diskFull: boolean;
        };
        readonly SessionPage: {
            readonly sessions: readonly components["schemas"]["Session"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
        };
        readonly Session: {
            readonly clientId: string;
            /** Empty without a login. */
            readonly user: string;
            readonly connected: boolean;
            /** The node or the edge that it is connected to. */
            readonly node: string | null;
            /** Its subscriptions and progress are replicated: any node goes on with it. */
            readonly kept: boolean;
            /** How long it outlives its connection; null for ever. */
            readonly expirySeconds: number | null;
            /** When it ends if its client does not return. */
            readonly endsAt: number | null;
            /** Milliseconds since 1970. */
            readonly createdAt: number;
            /** When the present connection began, or the last one ended. */
            readonly since: number;
            /** Replicated ones; those of a session that is not kept are its node's. */
            readonly subscriptions: number;
            /** Kept messages that match and are not yet sent or acknowledged. */
            readonly lag: number;
            /** False for an estimate. */
            readonly lagExact: boolean;
            /** Growth in messages a second; null while unknown. */
            readonly lagTrend: number | null;
            /** Messages of shares, and of QoS 2 between PUBREC and PUBCOMP. */
            readonly inFlight: number;
            readonly will: boolean;
        };
        readonly SessionDetails: {
            readonly clientId: string;
            /** Empty without a login. */
            readonly user: string;
            readonly connected: boolean;
            /** The node or the edge that it is connected to. */
            readonly node: string | null;
            /** Its subscriptions and progress are replicated: any node goes on with it. */
            readonly kept: boolean;
            /** How long it outlives its connection; null for ever. */
            readonly expirySeconds: number | null;
            /** When it ends if its client does not return. */
            readonly endsAt: number | null;
            /** Milliseconds since 1970. */
            readonly createdAt: number;
            /** When the present connection began, or the last one ended. */
            readonly since: number;
            /** Replicated ones; those of a session that is not kept are its node's. */
            readonly subscriptions: number;
            /** Kept messages that match and are not yet sent or acknowledged. */
            readonly lag: number;
            /** False for an estimate. */
            readonly lagExact: boolean;
            /** Growth in messages a second; null while unknown. */
            readonly lagTrend: number | null;
            /** Messages of shares, and of QoS 2 between PUBREC and PUBCOMP. */
            readonly inFlight: number;
            readonly will: boolean;
            /** Only the filters that the login may read wholly. */
            readonly filters: readonly components["schemas"]["SessionFilter"][];
        };
        readonly SessionFilter: {
            /** With `$share/name/` where it is shared. */
            readonly filter: string;
            readonly qos: number;
            readonly noLocal: boolean;
            readonly retainAsPublished: boolean;
            readonly retainHandling: number;
            readonly subscriptionId: number | null;
        };
        readonly ClientPage: {
            readonly clients: readonly components["schemas"]["Client"][];
            /** `cursor` of the next page; null on the last. */
            readonly next: string | null;
            /** Has this node's id if one of its workers did not answer, whose clients are then missing. */
            readonly unanswered?: readonly string[];
        };
        readonly Client: {
            readonly id: string;
            /** `http` only with `sort`. */
            readonly edge: "mqtt" | "sse" | "http";
            /** The version of MQTT, or that of HTTP for a stream. */
            readonly protocol?: "3.1" | "3.1.1" | "5.0" | "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
            /** Empty without a login. */
            readonly user: string;
            readonly address: string;
            /** Milliseconds since 1970. */
            readonly connectedAt: number;
            /** Only the filters that the login may read wholly. */
            readonly subscriptions: readonly string[];
            readonly rates: {
                /** Per second, over the last 5 to 10 seconds. */
                readonly messagesIn: number;
                /** Per second, over the last 5 to 10 seconds. */
                readonly bytesIn: number;
                /** Per second, over the last 5 to 10 seconds. */
                readonly messagesOut: number;
                /** Per second, over the last 5 to 10 seconds. */
                readonly bytesOut: number;
            };
            /** Kept messages that match and are not yet sent or acknowledged. */
            readonly lag: number;
            /** False for an estimate. */
            readonly lagExact: boolean;
            /** Growth in messages a second; null while unknown. */
            readonly lagTrend: number | null;
            readonly behind: boolean;
        };
        readonly ClientList: {
            readonly clients: readonly {
                readonly id: string;
                readonly edge: "mqtt" | "sse" | "http";
                readonly user: string;
                readonly address: string;
                /** False where no client id is known: `id` is then the address, or user@address. */
                readonly named: boolean;
                /** `away`: its session waits for it. `left`: it has no session. `refused`: its last attempt failed. */
                readonly state: "connected" | "refused" | "away" | "left";
                /** Where it is connected, or was last seen. */
                readonly node: string | null;
                /** Milliseconds since 1970. */
                readonly since: number;
                /** The first few, if the login may read them. */
                readonly subscriptions: readonly string[];
                /** Per second, over the last 5 to 10 seconds. `In` is published, `Out` is delivered. */
                readonly rates: {
                    readonly messagesIn: number;
                    readonly bytesIn: number;
                    readonly messagesOut: number;
                    readonly bytesOut: number;
                };
                /** Kept messages that match and are not yet sent or acknowledged. */
                readonly lag: number;
                /** False for an estimate. */
                readonly lagExact: boolean;
                /** The lag's growth in messages a second; null while unknown. */
                readonly lagTrend: number | null;
                readonly hasSession: boolean;
                /** Why it is not connected, or what was refused since it connected. */
                readonly event: {
                    /** What happened. */
                    readonly kind: "connected" | "disconnected" | "connect_refused" | "publish_refused" | "subscribe_refused" | "will_refused" | "request_refused";
                    /** The code of the log and of docs/reference/errors.md; empty for `connected`. */
                    readonly code: string;
                    /** The code, or a finer cause of `login_failed` such as `wrong_password`. */
                    readonly cause: string;
                    /** What the log says. */
                    readonly detail: string;
                    /** The refused topic or filter; empty unless the login may read it. */
                    readonly topic: string;
                    /** Empty without a login, and for a name that is no user's. */
                    readonly user: string;
                    /** Of the last time. */
                    readonly address: string;
                    /** How often it happened between `firstAt` and `lastAt`. */
                    readonly count: number;
                    /** Milliseconds since 1970. */
                    readonly firstAt: number;
                    /** Milliseconds since 1970. */
                    readonly lastAt: number;
                    readonly node: string;
                    /** In whole sentences. */
                    readonly reason: string;
                    /** Empty if there is nothing to do. */
                    readonly remedy: string;
                } | null;
            }[];
            /** More clients match than `limit`. */
            readonly more: boolean;
            /** The node that gave this answer. */
            readonly nodeId: string;
            /** Nodes and edges that are down, late or of an older release, and nodes with such a worker. Only the sessions of their clients are known. */
            readonly unanswered: readonly string[];
        };
        readonly ClientReport: {
            readonly id: string;
            readonly edge: "mqtt" | "sse" | "http";
            /** `unknown`: no node that answered remembers the id. */
            readonly state: "connected" | "refused" | "away" | "left" | "unknown";
            readonly diagnosis: {
                /** In whole sentences. */
                readonly reason: string;
                /** Empty if there is nothing to do. */
                readonly remedy: string;
                readonly isProblem: boolean;
            };
            readonly connection: {
                readonly node: string;
                /** The version of MQTT, or that of HTTP for a stream. */
                readonly protocol: string | null;
                /** Whether it reaches the node by TLS; null except for MQTT. */
                readonly encrypted: boolean | null;
                /** 0 if it is switched off; null except for MQTT. */
                readonly keepAliveSeconds: number | null;
                readonly user: string;
                readonly address: string;
                /** Milliseconds since 1970. */
                readonly connectedAt: number;
                /** Per second, over the last 5 to 10 seconds. `In` is published, `Out` is delivered. */
                readonly rates: {
                    readonly messagesIn: number;
                    readonly bytesIn: number;
                    readonly messagesOut: number;
                    readonly bytesOut: number;
                };
                /** Kept messages that match and are not yet sent or acknowledged. */
                readonly lag: number;
                /** False for an estimate. */
                readonly lagExact: boolean;
                /** The lag's growth in messages a second; null while unknown. */
                readonly lagTrend: number | null;
            } | null;
            readonly session: {
                readonly user: string;
                /** Null while its client is away. */
                readonly node: string | null;
                readonly kept: boolean;
                /** Milliseconds since 1970. */
                readonly since: number;
                /** How long it outlives its connection; null for ever. */
                readonly expirySeconds: number | null;
                readonly endsAt: number | null;
                readonly inFlight: number;
                /** Kept messages that match and are not yet sent or acknowledged. */
                readonly lag: number;
                /** False for an estimate. */
                readonly lagExact: boolean;
                /** The lag's growth in messages a second; null while unknown. */
                readonly lagTrend: number | null;
            } | null;
            /** Of the first 1,000, those that the login may read wholly. */
            readonly subscriptions: readonly {
                readonly filter: string;
                /** Null for a stream. */
                readonly qos: number | null;
            }[];
            /** Of all for a login that may read `#`, otherwise of those shown. */
            readonly subscriptionCount: number;
            readonly will: {
                /** Null, like `payload`, unless the login may read the topic. */
                readonly topic: string | null;
                /** Its first 256 bytes, read as UTF-8. */
                readonly payload: string | null;
                readonly qos: number;
                readonly retain: boolean;
                readonly delaySeconds: number;
            } | null;
            /** Of all nodes, the newest first. */
            readonly events: readonly {
                /** What happened. */
                readonly kind: "connected" | "disconnected" | "connect_refused" | "publish_refused" | "subscribe_refused" | "will_refused" | "request_refused";
                /** The code of the log and of docs/reference/errors.md; empty for `connected`. */
                readonly code: string;
                /** The code, or a finer cause of `login_failed` such as `wrong_password`. */
                readonly cause: string;
                /** What the log says. */
                readonly detail: string;
                /** The refused topic or filter; empty unless the login may read it. */
                readonly topic: string;
                /** Empty without a login, and for a name that is no user's. */
                readonly user: string;
                /** Of the last time. */
                readonly address: string;
                /** How often it happened between `firstAt` and `lastAt`. */
                readonly count: number;
                /** Milliseconds since 1970. */
                readonly firstAt: number;
                /** Milliseconds since 1970. */
                readonly lastAt: number;
                readonly node: string;
                /** In whole sentences. */
                readonly reason: string;
                /** Empty if there is nothing to do. */
                readonly remedy: string;
            }[];
            /** The node that gave this answer. */
            readonly nodeId: string;
            /** Nodes and edges that are down, late or of an older release, and nodes with such a worker. Only the sessions of their clients are known. */
            readonly unanswered: readonly string[];
        };
        readonly Cluster: {
            readonly nodeId: string;
            readonly leaderId: string;
            readonly term: number;
            readonly commitIndex: number;
            readonly appliedIndex: number;
            readonly members: readonly components["schemas"]["Member"][];
            /** Those of the members that answer, by name. */
            readonly edges: readonly components["schemas"]["Edge"][];
        };
        readonly Member: {
            readonly id: string;
            readonly role: "leader" | "voter" | "learner";
            readonly peer: string | null;
            readonly alive: boolean;
            readonly matchIndex: number;
            /** Its running workers; 0 also if it does not answer. */
            readonly workers: number;
            readonly catchUp?: {
                readonly by: "log" | "snapshot";
                readonly bytesLeft: number;
                readonly bytesTotal: number;
                /** `null` while the member does not gain on the leader. */
                readonly secondsLeft: number | null;
            };
        };
        readonly Edge: {
            /** New at each start. */
            readonly name: string;
            /** The id of the member that feeds it. */
            readonly member: string;
            readonly version: string;
            /** The `host:port` that it listens on; empty while it starts. */
            readonly mqtt: string;
            readonly http: string;
            readonly clients: number;
            /** Entries of the log that its member has applied and the edge has not. */
            readonly lag: number;
            /** When it connected to this member. */
            readonly since: number;
        };
        readonly NewMember: {
            /** Never used before or again. */
            readonly id: string;
            /** Where peers dial it: `host:port`, IPv6 in brackets. */
            readonly peer: string;
            /** Of its data directory; left out for a node that is not there yet. */
            readonly tag?: string;
            /**
             * Never votes.
             * @default false
             */
            readonly learner?: boolean;
        };
        readonly JoinTicket: {
            readonly clusterId: string;
            readonly members: readonly {
                /** Never used before or again. */
                readonly id: string;
                /** Where peers dial it: `host:port`, IPv6 in brackets. */
                readonly peer: string;
                readonly role: string;
            }[];
            /** The settings that the new node uses unless it has its own. */
            readonly retention?: {
                readonly retentionAgeMs: number;
                readonly retentionBytes: number;
                readonly sessionBacklogBytes: number;
            };
        };
        readonly MemberId: {
            /** Never used before or again. */
            readonly id: string;
        };
        readonly NewLeader: {
            /** Never used before or again. */
            readonly id?: string;
        };
        readonly LeaderId: {
            /** Never used before or again. */
            readonly leaderId: string;
        };
        readonly DamageReport: {
            readonly nodeId: string;
            readonly files: readonly {
                /** Within the data directory. */
                readonly path: string;
                readonly state: "repairing" | "unanswered" | "no-room" | "no-copy" | "beyond-repair";
                /** How many cannot be read, at most. */
                readonly messages: number;
                /** The first 100 runs of such messages. */
                readonly holes: readonly {
                    /** Null if the index is lost too, so that the topics are unknown. */
                    readonly topic: string | null;
                    /** Without a topic, an upper bound. */
                    readonly messages: number;
                    readonly firstId: string;
                    readonly lastId: string;
                }[];
            }[];
            /** A check that was asked for has not ended yet. */
            readonly checking: boolean;
            /** When the node last finished reading its files. */
            readonly checkedAt: number | null;
            /** When it last replaced a damaged file, since its start. */
            readonly repairedAt: number | null;
        };
        /** All three as in GET /damage. */
        readonly GiveUp: {
            readonly nodeId: string;
            readonly path: string;
            /** No more than these are given up. */
            readonly messages: number;
        };
        readonly GivenUp: {
            /** How many cannot be read, at most. */
            readonly messages: number;
            /** The first 100 runs of such messages. */
            readonly holes: readonly {
                /** Null if the index is lost too, so that the topics are unknown. */
                readonly topic: string | null;
                /** Without a topic, an upper bound. */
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
            /** The nodes have no users and allow everything. */
            readonly open: boolean;
            /** Null without a login. */
            readonly user: string | null;
            readonly groups: readonly string[];
            readonly admin: boolean;
            /** Topic filters. */
            readonly read: readonly string[];
            /** Topic filters. */
            readonly write: readonly string[];
            /** For a page of another site: its cookie will not be sent. */
            readonly warning?: string;
        };
        readonly Credentials: {
            readonly user: string;
            readonly password: string;
        };
        readonly TicketRequest: {
            /**
             * The filters. Only a ticket with a presence may have none.
             * @default []
             */
            readonly topics?: readonly string[];
            /** The presence that the stream holds; a topic alone will do. The holder may add `info` and `grace` where they are left out. */
            readonly presence?: components["schemas"]["TicketPresence"] | null;
            /** A day by default. A ticket never outlasts its login. */
            readonly expiresSeconds?: number | null;
        };
        readonly TicketPresence: {
            readonly topic: string;
            readonly info?: string | null;
            readonly grace?: number | string | null;
        };
        readonly Ticket: {
            /** For `new EventSource(url)`. Keep it as secret as a password. */
            readonly url: string;
            /** Milliseconds since 1970. */
            readonly expires: number;
        };
        readonly UserPage: {
            readonly users: readonly components["schemas"]["User"][];
            readonly next: string | null;
        };
        readonly User: {
            readonly name: string;
            readonly hasPassword: boolean;
            /** With their `@`. */
            readonly groups: readonly string[];
            readonly blocked: boolean;
        };
        readonly NewUser: {
            readonly name: string;
            /** Generated when left out; null for a user of tokens. */
            readonly password?: string | null;
            /** With their `@`. */
            readonly groups?: readonly string[];
        };
        readonly AddedUser: {
            readonly name: string;
            readonly groups: readonly string[];
            /** If it was generated; it is never shown again. */
            readonly password?: string;
            /** This request closed the cluster to clients without a login. */
            readonly closed: boolean;
        };
        readonly UserChange: {
            /** Null for a user who logs in only with a token or a certificate. */
            readonly password?: string | null;
            /** Makes a new password, which only the answer shows. */
            readonly generatePassword?: boolean;
            /** All groups of the user, with their `@`. A group exists as soon as it is named. */
            readonly groups?: readonly string[];
            /** Ends the user's connections and refuses further logins. It also works for a name that only tokens have. */
            readonly blocked?: boolean;
        };
        readonly ChangedUser: {
            readonly name: string;
            readonly hasPassword: boolean;
            /** With their `@`. */
            readonly groups: readonly string[];
            readonly blocked: boolean;
            /** If it was generated; it is never shown again. */
            readonly password?: string;
            /** This request closed the cluster to clients without a login. */
            readonly closed: boolean;
        };
        readonly AccessDocument: {
            readonly users: readonly components["schemas"]["DocumentUser"][];
            readonly grants: readonly components["schemas"]["Grant"][];
            readonly limits?: readonly components["schemas"]["DocumentLimits"][];
            /** @default [] */
            readonly issuers?: readonly components["schemas"]["DocumentIssuer"][];
        };
        readonly DocumentUser: {
            readonly name: string;
            /** The stored one stays when left out; null removes it. */
            readonly passwordHash?: string | null;
            /**
             * With their `@`.
             * @default []
             */
            readonly groups?: readonly string[];
            readonly blocked?: boolean;
        };
        readonly Grant: {
            /** A user, or a group with its `@`. */
            readonly to: string;
            readonly right: "read" | "write";
            /** A topic filter; `%u` stands for the user, `%c` for the MQTT client id. */
            readonly filter: string;
        };
        readonly DocumentLimits: {
            /** A user, or a group with its `@`. */
            readonly to: string;
            /** For each user on each node; 0 for no limit. */
            readonly connections?: number;
            /** For each user on each node; 0 for no limit. */
            readonly subscriptions?: number;
            /** For each user on each node; 0 for no limit. */
            readonly publishesPerSecond?: number;
            /** For each user on each node; 0 for no limit. */
            readonly bytesPerSecond?: number;
        };
        /** The fields of `Issuer`. */
        readonly DocumentIssuer: {
            readonly name: string;
        } & {
            readonly [key: string]: unknown;
        };
        readonly AccessChanges: {
            readonly changes: readonly string[];
            /** This request closed the cluster to clients without a login. */
            readonly closed: boolean;
            /** About new grants that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly AccessImport: {
            /** The text of a mosquitto password file. */
            readonly passwords?: string;
            /** The text of a mosquitto ACL file. */
            readonly acl?: string;
            /**
             * As mosquitto's `allow_anonymous`.
             * @default false
             */
            readonly anonymous?: boolean;
            /**
             * Changes nothing, and only counts and lists the differences.
             * @default false
             */
            readonly dryRun?: boolean;
        };
        readonly ImportedAccess: {
            readonly users: number;
            readonly grants: number;
            /** This request closed the cluster to clients without a login. */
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
            /** A user, or a group with its `@`. */
            readonly to: string;
            readonly rights: readonly ("read" | "write")[];
            /** A topic filter; `%u` stands for the user, `%c` for the MQTT client id. */
            readonly filter: string;
        };
        readonly Granted: {
            readonly grants: readonly components["schemas"]["Grant"][];
            /** About new grants that are valid but probably unintended. */
            readonly warnings?: readonly string[];
        };
        readonly GrantReason: {
            readonly allowed: boolean;
            readonly reason: string;
            /** Those that allow it, or else all that the user has of this right. */
            readonly grants: readonly components["schemas"]["Grant"][];
        };
        readonly LimitsList: {
            readonly limits: readonly components["schemas"]["ListedLimits"][];
        };
        readonly ListedLimits: {
            /** A user, or a group with its `@`. */
            readonly to: string;
            /** For each user on each node; 0 for no limit. */
            readonly connections: number;
            /** For each user on each node; 0 for no limit. */
            readonly subscriptions: number;
            /** For each user on each node; 0 for no limit. */
            readonly publishesPerSecond: number;
            /** For each user on each node; 0 for no limit. */
            readonly bytesPerSecond: number;
        };
        readonly LimitsChange: {
            /** For each user on each node; 0 for no limit. */
            readonly connections?: number;
            /** For each user on each node; 0 for no limit. */
            readonly subscriptions?: number;
            /** For each user on each node; 0 for no limit. */
            readonly publishesPerSecond?: number;
            /** For each user on each node; 0 for no limit. */
            readonly bytesPerSecond?: number;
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
            /** For each user on each node; 0 for no limit. */
            readonly connections: number;
            /** For each user on each node; 0 for no limit. */
            readonly subscriptions: number;
            /** For each user on each node; 0 for no limit. */
            readonly publishesPerSecond: number;
            /** For each user on each node; 0 for no limit. */
            readonly bytesPerSecond: number;
        };
        readonly IssuerList: {
            readonly issuers: readonly components["schemas"]["Issuer"][];
        };
        readonly Issuer: {
            /** The `iss` of its tokens. */
            readonly name: string;
            /** Must be in a token's `aud`. */
            readonly audience: string;
            /** Such as `["RS256"]`. */
            readonly algorithms: readonly string[];
            /** JSON Web Keys; either these or `jwksUrl`. Answers leave out shared secrets. */
            readonly keys?: readonly {
                readonly [key: string]: unknown;
            }[];
            readonly jwksUrl?: string;
            /** The claim with the user's name; `sub` unless it is set. */
            readonly userClaim?: string;
            /** Without it, tokens give no groups. */
            readonly groupsClaim?: string;
            /** Keeps the users of several issuers apart. */
            readonly userPrefix?: string;
            /** Tokens with this group in `groupsClaim` are administrators. Without it, none is. */
            readonly adminGroup?: string;
        };
        /** `audience`, `algorithms`, and `keys` (JWKs) or `jwksUrl`; optionally `userClaim`, `groupsClaim`, `userPrefix` and `adminGroup`. */
        readonly IssuerSettings: {
            readonly [key: string]: unknown;
        };
        readonly TrustedIssuer: {
            /** This request closed the cluster to clients without a login. */
            readonly closed: boolean;
        };
        readonly Problem: {
            readonly type: string;
            readonly title: string;
            readonly status: number;
            readonly code: "invalid_topic" | "invalid_filter" | "invalid_request" | "invalid_cursor" | "forbidden" | "login_required" | "login_failed" | "not_authorized" | "user_exists" | "user_not_found" | "grant_not_found" | "issuer_not_found" | "access_full" | "upgrade_pending" | "quota_exceeded" | "rate_limited" | "misdirected_request" | "topic_not_found" | "topic_exists" | "session_not_found" | "session_displaced" | "too_many_sessions" | "consumer_not_found" | "consumer_exists" | "consumer_changed" | "consumer_pushed" | "job_not_found" | "too_many_consumers" | "alarm_not_found" | "too_many_alarms" | "rule_not_found" | "too_many_rules" | "retained_not_found" | "retained_not_json" | "precondition_failed" | "lease_lost" | "delayed_not_found" | "no_reply" | "client_not_connected" | "not_found" | "method_not_allowed" | "upgrade_required" | "payload_too_large" | "batch_too_large" | "too_many_topics" | "too_many_connections" | "too_many_subscriptions" | "retained_full" | "delayed_full" | "retention_full" | "idempotency_conflict" | "unsupported_media_type" | "not_acceptable" | "member_unknown" | "member_exists" | "member_removed" | "change_pending" | "quorum_at_risk" | "give_up_refused" | "transfer_failed" | "no_leader" | "outcome_unknown" | "not_ready" | "overloaded" | "disk_full" | "memory_full" | "shutting_down" | "internal";
            readonly detail: string;
            /** With 412: the part of the transaction that failed, such as `if[0]`. */
            readonly part?: string;
            /** With `precondition_failed`. */
            readonly topic?: string;
            /** With `precondition_failed`: the current one, or null for none. */
            readonly version?: string | null;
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
export type NewTopic = components['schemas']['NewTopic'];
export type Retention = components['schemas']['Retention'];
export type Topic = components['schemas']['Topic'];
export type RetentionInForce = components['schemas']['RetentionInForce'];
export type RetentionRule = components['schemas']['RetentionRule'];
export type TopicPage = components['schemas']['TopicPage'];
export type TopicChange = components['schemas']['TopicChange'];
export type Erasure = components['schemas']['Erasure'];
export type TreePage = components['schemas']['TreePage'];
export type TreeRow = components['schemas']['TreeRow'];
export type Preview = components['schemas']['Preview'];
export type DeletedTopics = components['schemas']['DeletedTopics'];
export type RetentionRules = components['schemas']['RetentionRules'];
export type ListedRetentionRule = components['schemas']['ListedRetentionRule'];
export type RetentionLimits = components['schemas']['RetentionLimits'];
export type RetentionChange = components['schemas']['RetentionChange'];
export type Removals = components['schemas']['Removals'];
export type RetentionPreview = components['schemas']['RetentionPreview'];
export type PostponedRemovals = components['schemas']['PostponedRemovals'];
export type RetentionReason = components['schemas']['RetentionReason'];
export type Alarms = components['schemas']['Alarms'];
export type Alarm = components['schemas']['Alarm'];
export type AlarmTopic = components['schemas']['AlarmTopic'];
export type AlarmSettings = components['schemas']['AlarmSettings'];
export type AlarmChange = components['schemas']['AlarmChange'];
export type AlarmRule = components['schemas']['AlarmRule'];
export type AlarmMuting = components['schemas']['AlarmMuting'];
export type ForgottenTopic = components['schemas']['ForgottenTopic'];
export type HistoryPage = components['schemas']['HistoryPage'];
export type Envelope = components['schemas']['Envelope'];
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
export type SeriesList = components['schemas']['SeriesList'];
export type SeriesLine = components['schemas']['SeriesLine'];
export type RetainedPage = components['schemas']['RetainedPage'];
export type DelayedPage = components['schemas']['DelayedPage'];
export type DelayedMessage = components['schemas']['DelayedMessage'];
export type ClearedDelayed = components['schemas']['ClearedDelayed'];
export type ConsumerPage = components['schemas']['ConsumerPage'];
export type Consumer = components['schemas']['Consumer'];
export type BridgeMapping = components['schemas']['BridgeMapping'];
export type ConsumerSettings = components['schemas']['ConsumerSettings'];
export type ConsumerChange = components['schemas']['ConsumerChange'];
export type Redriven = components['schemas']['Redriven'];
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
export type OverviewPoint = components['schemas']['OverviewPoint'];
export type OverviewClient = components['schemas']['OverviewClient'];
export type Status = components['schemas']['Status'];
export type Readiness = components['schemas']['Readiness'];
export type Node = components['schemas']['Node'];
export type SessionPage = components['schemas']['SessionPage'];
export type Session = components['schemas']['Session'];
export type SessionDetails = components['schemas']['SessionDetails'];
export type SessionFilter = components['schemas']['SessionFilter'];
export type ClientPage = components['schemas']['ClientPage'];
export type Client = components['schemas']['Client'];
export type ClientList = components['schemas']['ClientList'];
export type ClientReport = components['schemas']['ClientReport'];
export type Cluster = components['schemas']['Cluster'];
export type Member = components['schemas']['Member'];
export type Edge = components['schemas']['Edge'];
export type NewMember = components['schemas']['NewMember'];
export type JoinTicket = components['schemas']['JoinTicket'];
export type MemberId = components['schemas']['MemberId'];
export type NewLeader = components['schemas']['NewLeader'];
export type LeaderId = components['schemas']['LeaderId'];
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
export type UsageList = components['schemas']['UsageList'];
export type Usage = components['schemas']['Usage'];
export type UserLimits = components['schemas']['UserLimits'];
export type IssuerList = components['schemas']['IssuerList'];
export type Issuer = components['schemas']['Issuer'];
export type IssuerSettings = components['schemas']['IssuerSettings'];
export type TrustedIssuer = components['schemas']['TrustedIssuer'];
export type Problem = components['schemas']['Problem'];
