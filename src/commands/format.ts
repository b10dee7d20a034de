/**
 * The bytes of an envelope. Header: version u8, flags u8, count u32, sequence u64, time u64, incarnation u64, [deadline u64, lag u64]
 * (little endian, so that sequence and time are filled in last), origin text. Then the commands, each led by its code and described in
 * its feature's codec.ts. Numbers are varints, texts and payloads are led by their length, and lists by their count.
 *
 * An actor may stand before a command; one byte says that it is the same as the last one.
 *
 * A first byte whose low three bits are 1, 2 or 3 is a publish or a change of a topic, with flags above them. A new feature takes the
 * next multiple of 8 that is free, and numbers its commands in a second byte. A zero byte stays malformed.
 *
 * Each version only adds to the one before, so one decoder reads all. An envelope is written in the version of the oldest behaviour that
 * has all its contents, so that older nodes read it.
 */
import { NEWEST_BEHAVIOUR } from "../state-machine/behaviour.js";

/** The version in which a behaviour's commands are written. Version 1 came before sessions, and behaviour 5 added no command. */
export function versionOf(behaviour: number): number {
  return behaviour < 5 ? behaviour + 1 : behaviour;
}

/** The newest version that this code reads. */
export const NEWEST_VERSION = versionOf(NEWEST_BEHAVIOUR);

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
/** Set by the leader, with or without a deadline. */
export const LACKS_ROOM = 0x08;
export const DEADLINE_AT = 30;
export const LAG_AT = 38;
export const DEADLINE_BYTES = 16;
/** Characters of an origin: it is part of a key of the state store. */
export const ORIGIN_LENGTH_MAX = 128;

/** These stand where the code of a command would. */
export const ACTOR = 0x18;
export const SAME_ACTOR = 0x20;
