/**
 * The binary format of an envelope, the batch of commands in one Raft log entry. It starts with this header:
 *
 *     version      u8    the version of this format
 *     flags        u8    see `HAS_DEADLINE` and the constants after it
 *     count        u32   the number of commands
 *     sequence     u64   the batch's number among those that its node has proposed
 *     time         u64   the entry's timestamp, in milliseconds
 *     incarnation  u64   a number that increases whenever the proposing node restarts
 *     deadline     u64   optional: the time after which the commands are rejected
 *     lag          u64   only with a deadline: how far `time` may be behind after a cluster outage
 *     origin       text  the id of the proposing node
 *     revision     varint  optional: the revision of the schemas against which the commands were checked
 *
 * These integers are little-endian. They have a fixed width, so that they can be filled in after the commands
 * have been encoded.
 *
 * The commands follow. Each starts with a type code, and its fields are described in its feature's codec.ts.
 * Numbers are varints. Strings, payloads and lists are prefixed with their length. A command may be preceded
 * by its sender's identity, or by one byte that means "same sender as before". Before that, it may have the
 * marks that its publisher cannot be told of a refusal, and that its payload is invalid.
 *
 * A type code whose low three bits are 1, 2 or 3 is a publish or a topic change, with flags in the higher
 * bits. A new feature takes the next free multiple of 8 as its code, and a second byte tells its commands
 * apart. Zero is never a valid code.
 *
 * Each format version only extends the previous one, so one decoder reads them all. Since version 6, a format
 * version equals the cluster version that introduced it. The encoder writes `BASE_FORMAT_VERSION`, unless the
 * batch's contents need a newer one.
 */

export const FLAGS_AT = 1;
export const COUNT_AT = 2;
export const SEQUENCE_AT = 6;
export const TIME_AT = 14;
export const INCARNATION_AT = 22;
export const HEADER_BYTES = 30;
/**
 * A flag in the header of a Raft log entry, which says that the header has two more fields:
 * - The deadline after which the entry's commands are rejected.
 * - The most by which the entry's timestamp may be too early, because the leader could only estimate how long
 *   a cluster outage lasted.
 */
export const HAS_DEADLINE = 0x01;
export const FOLLOWS = 0x02;
export const OUTLIVED_LEADER = 0x04;
/**
 * A flag that the leader sets in a Raft log entry's header when disk space is short. Applying an entry
 * normally also publishes the scheduled messages that have become due, and this flag postpones them. It may
 * be set whether or not the entry has a deadline.
 */
export const LACKS_CAPACITY = 0x08;
/**
 * A flag that says that the messages which the entry stores get a publisher. Every node sets it,
 * and a leader that runs with `--no-record-publishers` clears it.
 */
export const RECORDS_PUBLISHERS = 0x10;
/** A flag that says that the revision of the schemas follows the origin. */
export const HAS_SCHEMA_REVISION = 0x20;
export const DEADLINE_AT = 30;
export const LAG_AT = 38;
export const DEADLINE_BYTES = 16;
/**
 * The maximum length of the proposing node's id in the header of a command batch. It is limited because the
 * id becomes part of a database key.
 */
export const ORIGIN_LENGTH_MAX = 128;

/**
 * Marker bytes that can precede a command in a log entry to say who sent it. `ACTOR` is followed by the
 * sender's identity. `SAME_ACTOR` means the sender that was last named in the entry.
 */
export const ACTOR = 0x18;
export const SAME_ACTOR = 0x20;
/** The marker byte of a command with an invalid payload. It is followed by a `Violation`. */
export const VIOLATION = 0xb8;
/** The marker byte of a write whose publisher cannot be told of a refusal. It precedes all other markers. */
export const CANNOT_BE_TOLD = 0xc8;
