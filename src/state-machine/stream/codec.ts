/**
 * The bytes of the commands about the stream, after their code.
 *
 *     genesis   streamTag [renews]
 *     tick
 *     adopt     behaviour
 */
import type { CommandCodec } from "../../commands/codec/command-codec.js";
import type { AdoptBehaviourCommand, GenesisCommand, TickCommand } from "./commands.js";

/** Flag of a genesis: the tag that it renews follows. */
const RENEWS = 0x08;

export const GENESIS_CODEC: CommandCodec<GenesisCommand> = {
  code: [0x05],
  flagBits: RENEWS,
  write(writer, { streamTag, renews }) {
    writer.addFlags(renews === undefined ? 0 : RENEWS);
    writer.text(streamTag);
    if (renews !== undefined) writer.text(renews);
  },
  read: (reader, flags) => ({
    kind: "genesis",
    streamTag: reader.text(),
    ...((flags & RENEWS) !== 0 && { renews: reader.text() }),
  }),
};

export const TICK_CODEC: CommandCodec<TickCommand> = {
  code: [0x56],
  write: () => undefined,
  read: () => ({ kind: "tick" }),
};

export const ADOPT_CODEC: CommandCodec<AdoptBehaviourCommand> = {
  code: [0x0f],
  write: (writer, { behaviour }) => writer.varint(behaviour),
  read: (reader) => ({ kind: "adopt-behaviour", behaviour: reader.varint() }),
};
