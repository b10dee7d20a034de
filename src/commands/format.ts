/**
 * The binary format of an envelope, the batch of commands in one Raft log entry.
 *
 * The header is: version u8, flags u8, count u32, sequence u64, time u64, incarnation u64, [deadline u64, lag
 * u64], origin text. Origin is the proposing node, and incarnation identifies its current run. Lag is how far
 * the time may be behind after cluster downtime. The integers are fixed-width and little-endian, so that
 * sequence and time can be filled in last.
 *
 * The commands follow. Each starts with its type code, and is described in its feature's codec.ts. Numbers
 * are varints, strings and payloads are prefixed with their length, and lists with their count. A command may
 * be preceded by the identity of its sender (the actor), or by one byte that repeats the previous sender.
 *
 * A type code whose low three bits are 1, 2 or 3 is a publish or a topic change, with flags in the higher
 * bits. A new feature uses the next free multiple of 8, and numbers its commands in a second byte. Zero is
 * never a valid code.
 *
 * Each format version only extends the previous one, so one decoder reads them all. An envelope is written in
 * the format of the lowest cluster version that supports its contents, so that older nodes can read it.
 */
import { NEWEST_CLUSTER_VERSION } from "../state-machine/cluster-version.js";

/**
 * Returns the version of the log entry format that a cluster version uses. Up to cluster version 4, the
 * format's number is one higher, because format 1 is older than cluster version 1. Cluster version 5 did not
 * change the format, so from there on the two numbers are equal.
 */
export function envelopeVersionOf(clusterVersion: number): number {
  return clusterVersion < 5 ? clusterVersion + 1 : clusterVersion;
}

/** The newest version of the log entry format that this release can decode. */
export const NEWEST_VERSION = envelopeVersionOf(NEWEST_CLUSTER_VERSION);

export const FLAGS_AT = 1;
export const COUNT_AT = 2;
export const SEQUENCE_AT = 6;
export const TIME_AT = 14;
export const INCARNATION_AT = 22;
export const HEADER_BYTES = 30;
/**
 * A flag in the header of a Raft log entry, which says that the header has two more fields. The first is the
 * deadline after which the entry's commands are rejected. The second is by how much the entry's timestamp may
 * be too low, because the length of a cluster outage is not known exactly.
 */
export const HAS_DEADLINE = 0x01;
export const FOLLOWS = 0x02;
export const OUTLIVED_LEADER = 0x04;
/**
 * A flag that the leader sets in a log entry's header when disk space is short. Applying an entry normally
 * also publishes the timed messages that have become due, such as delayed messages. This flag postpones them
 * to a later entry. It does not require `HAS_DEADLINE`.
 */
export const LACKS_CAPACITY = 0x08;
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
