/**
 * Encodes the commands that affect the whole cluster, for the Raft log. Each row lists the fields that follow
 * a command's type code, with optional ones in brackets, and then the command's purpose:
 *
 *     genesis   streamTag [renews] [through]   sets the random suffix of event ids
 *     tick                                     advances the cluster's replicated clock
 *     adopt     clusterVersion                 raises the cluster version
 *     correct   offset, as in calendar.ts      records a change of the wall clock
 *     downtime  stoppedMs lengthMs nextDelay   records an outage that was noticed late
 */
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { readOffset, writeOffset } from "./calendar.ts";
import type {
  AdoptClusterVersionCommand,
  CorrectDatesCommand,
  CountDowntimeCommand,
  GenesisCommand,
  TickCommand,
} from "./commands.ts";

/**
 * The flag bits of an encoded `GenesisCommand`. Each is set if the command has the optional field of the same
 * name.
 */
const RENEWS = 0x08;
const THROUGH = 0x10;
const AFTER_CRASH = 0x20;

export const GENESIS_CODEC: CommandCodec<GenesisCommand> = {
  code: [0x05],
  flagBits: RENEWS | THROUGH | AFTER_CRASH,
  write(writer, { streamTag, renews, through, afterCrash }) {
    writer.addFlags((renews === undefined ? 0 : RENEWS) | (through === undefined ? 0 : THROUGH));
    if (afterCrash) writer.addFlags(AFTER_CRASH);
    writer.text(streamTag);
    if (renews !== undefined) writer.text(renews);
    if (through !== undefined) writer.varint(through);
  },
  read: (reader, flags) => ({
    kind: "genesis",
    streamTag: reader.text(),
    ...((flags & RENEWS) !== 0 && { renews: reader.text() }),
    ...((flags & THROUGH) !== 0 && { through: reader.varint() }),
    ...((flags & AFTER_CRASH) !== 0 && { afterCrash: true }),
  }),
};

export const TICK_CODEC: CommandCodec<TickCommand> = {
  code: [0x56],
  write: () => undefined,
  read: () => ({ kind: "tick" }),
};

export const ADOPT_CODEC: CommandCodec<AdoptClusterVersionCommand> = {
  code: [0x0f],
  write: (writer, { clusterVersion }) => writer.varint(clusterVersion),
  read: (reader) => ({ kind: "adopt-behaviour", clusterVersion: reader.varint() }),
};

export const CORRECT_DATES_CODEC: CommandCodec<CorrectDatesCommand> = {
  code: [0x80, 1],
  write: (writer, { offsetMs }) => writeOffset(writer, offsetMs),
  read: (reader) => ({ kind: "correct-dates", offsetMs: readOffset(reader) }),
};

export const COUNT_DOWNTIME_CODEC: CommandCodec<CountDowntimeCommand> = {
  code: [0x80, 2],
  write(writer, { stoppedMs, lengthMs, nextDelay }) {
    writer.varint(stoppedMs);
    writer.varint(lengthMs);
    writer.varint(nextDelay);
  },
  read: (reader) => ({
    kind: "count-downtime",
    stoppedMs: reader.varint(),
    lengthMs: reader.varint(),
    nextDelay: reader.varint(),
  }),
};
