/**
 * The bytes of an envelope, version 7. Header: version u8, flags u8, count u32, sequence u64, time u64, incarnation u64, [deadline u64, lag u64]
 * (little endian, so that sequence and time are filled in last), origin text. Then the commands, each led by a byte:
 * its kind in the low three bits, flags above. Numbers are varints, texts and payloads led by their length.
 *
 *     publish   [topic] [key digest] [publisher [epoch packetId]] [count] message...
 *               a topic left out is the one of the publish before; the number of the publisher is doubled, odd when an epoch follows;
 *               a packetId of 0 means no receipt
 *     message   flags [contentType] [expiresAtMs] [properties] payload
 *     create    topic [ageMs] [bytes]
 *     update    topic [ageMs] [bytes]
 *     delete    topic
 *     genesis   streamTag [renews]
 *     session   the bits above the kind say which: session-format.ts
 *     upkeep    the same: upkeep.ts
 *     access    count change...: access.ts
 *     consumer  which, then its fields: consumers.ts
 *     presence  the same: presence.ts
 *     log-out   user cookie expiresAtMs
 *     delay     key delayMs atMs expiry clientId publish
 *               expiry is 0 for never, else the seconds plus 1; the publish has its own first byte, and always its topic
 *     cancel    topic key
 *
 * An actor (access.ts) may stand before a command; one byte says that it is the same as the last one.
 *
 * Version 1 is the same without publisher, receipt, properties and the commands of sessions, version 2 without upkeep, version 3 without in-flight
 * tables in progress, version 4 without access and logins, version 5 without actors, logouts, delays and the windows of shares, version 6 without deadlines,
 * the arrival of a CONNECT and epochs without a receipt: one decoder reads all.
 * An envelope is written in the oldest version from 2 on that can say it, so that older nodes read it.
 */

/** The newest version that this code reads; it is written from behaviour 7 on. */
export const FORMAT_VERSION = 7;
export const FORMAT_VERSION_ACTORS = 6;
export const FORMAT_VERSION_ACCESS = 5;
export const FORMAT_VERSION_INFLIGHT = 4;
export const FORMAT_VERSION_UPKEEP = 3;
/** The version of an envelope that needs no newer feature. */
export const FORMAT_VERSION_BASE = 2;

export const FLAGS_AT = 1;
export const COUNT_AT = 2;
export const SEQUENCE_AT = 6;
export const TIME_AT = 14;
export const INCARNATION_AT = 22;
export const HEADER_BYTES = 30;
/** Flags of an envelope. With the first, the header has two more fields. */
export const HAS_DEADLINE = 0x01;
export const FOLLOWS = 0x02;
export const OUTLIVED_LEADER = 0x04;
export const DEADLINE_AT = 30;
export const LAG_AT = 38;
export const DEADLINE_BYTES = 16;
/** Characters of an origin: it is part of a key of the state store. */
export const ORIGIN_LENGTH_MAX = 128;

/** Low three bits of a command's first byte. */
export const KIND_MASK = 0x07;
export const KIND_PUBLISH = 1;
export const KIND_CREATE = 2;
export const KIND_UPDATE = 3;
export const KIND_DELETE = 4;
export const KIND_GENESIS = 5;
export const KIND_SESSION = 6;
export const KIND_UPKEEP = 7;
/** The whole first byte of a change of access: the kinds are used up, and a zero byte stays malformed. */
export const CHANGE_ACCESS = 0x08;
export const LOG_OUT = 0x10;
export const ACTOR = 0x18;
export const SAME_ACTOR = 0x20;
export const DELAY = 0x28;
export const CANCEL_DELAY = 0x30;
export const CONSUMER = 0x38;
export const PRESENCE = 0x40;

/** Flags of a publish. */
export const PUBLISH_SAME_TOPIC = 0x08;
export const PUBLISH_AUTO_CREATE = 0x10;
export const PUBLISH_IDEMPOTENT = 0x20;
/** A count and several messages follow; without the flag there is one message and no count. */
export const PUBLISH_SEVERAL = 0x40;
/** The publisher has a number, or a receipt. */
export const PUBLISH_SESSION = 0x80;
export const PUBLISH_BITS = 0xf8;

/** Flags of a create. */
export const CREATE_IF_MISSING = 0x08;
export const CREATE_AGE = 0x10;
export const CREATE_BYTES = 0x20;
export const CREATE_BITS = 0x38;

/** Flags of an update: a field is set, or goes back to the default. */
export const UPDATE_AGE = 0x08;
export const UPDATE_AGE_DEFAULT = 0x10;
export const UPDATE_BYTES = 0x20;
export const UPDATE_BYTES_DEFAULT = 0x40;
export const UPDATE_BITS = 0x78;

/** Flag of a genesis: the tag that it renews follows. */
export const GENESIS_RENEWS = 0x08;

/** Flags of a message; the low two bits are its QoS. */
export const MESSAGE_QOS_MASK = 0x03;
export const MESSAGE_RETAIN = 0x04;
export const MESSAGE_CONTENT_TYPE = 0x08;
export const MESSAGE_EXPIRES = 0x10;
export const MESSAGE_PROPERTIES = 0x20;
export const MESSAGE_BITS = 0x3f;
