/**
 * The binary format of an envelope, the batch of commands in one log entry.
 *
 * The header is: version u8, flags u8, count u32, sequence u64, time u64, incarnation u64, [deadline u64, lag
 * u64], origin text. Its integers are fixed-width and little-endian, so that sequence and time can be filled
 * in last.
 *
 * The commands follow. Each starts with its type code, and is described in its feature's codec.ts. Numbers
 * are varints, strings and payloads are prefixed with their length, and lists with their count. A command may
 * be preceded by an actor, or by one byte that repeats the previous actor.
 *
 * A first byte whose low three bits are 1, 2 or 3 is a publish or a topic change, with flags in the higher
 * bits. A new feature uses the next free multiple of 8, and numbers its commands in a second byte. Zero is
 * never a valid code.
 *
 * Each format version only extends the previous one, so one decoder reads them all. An envelope is written in
 * the format of the lowest cluster version that supports its contents, so that older nodes can read it.
 */
import { NEWEST_CLUSTER_VERSION } from "../state-machine/cluster-version.js";

/**
 * Returns the envelope format version for a cluster version. The numbers differ below 5, because format 1
 * predates sessions and cluster version 5 added no commands.
 */
export function envelopeVersionOf(clusterVersion: number): number {
  return clusterVersion < 5 ? clusterVersion + 1 : clusterVersion;
}

/** The newest envelope format version that this release can decode. */
export const NEWEST_VERSION = envelopeVersionOf(NEWEST_CLUSTER_VERSION);

export const FLAGS_AT = 1;
export const COUNT_AT = 2;
export const SEQUENCE_AT = 6;
export const TIME_AT = 14;
export const INCARNATION_AT = 22;
export const HEADER_BYTES = 30;
/** The envelope flag that indicates that the header includes the deadline and lag fields. */
export const HAS_DEADLINE = 0x01;
export const FOLLOWS = 0x02;
export const OUTLIVED_LEADER = 0x04;
/**
 * The envelope flag by which the leader reports a lack of capacity, so that scheduled work waits. It does not
 * require `HAS_DEADLINE`.
 */
export const LACKS_CAPACITY = 0x08;
export const DEADLINE_AT = 30;
export const LAG_AT = 38;
export const DEADLINE_BYTES = 16;
/**
 * The maximum length of an envelope's origin (the proposer's id), which becomes part of a key in the state
 * store.
 */
export const ORIGIN_LENGTH_MAX = 128;

/**
 * The marker bytes that can precede a command's type code to say who issued it: `ACTOR` introduces a new
 * actor, and `SAME_ACTOR` repeats the previous one.
 */
export const ACTOR = 0x18;
export const SAME_ACTOR = 0x20;
