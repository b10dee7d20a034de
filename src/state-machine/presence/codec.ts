/**
 * The binary encoding of the presence commands. These fields follow the command code:
 *
 *     hold      hold topic graceMs clientId autoCreate hasInfo [info]
 *     release   hold
 *     announce  isOn
 */
import type { CommandCodec } from "../../base/codec/command-codec.js";
import type { AnnounceClientsCommand, HoldPresenceCommand, ReleasePresenceCommand } from "./commands.js";

const FIRST_BYTE = 0x40;

export const HOLD_PRESENCE_CODEC: CommandCodec<HoldPresenceCommand> = {
  code: [FIRST_BYTE, 0],
  write(writer, command) {
    writer.varint(command.hold);
    writer.text(command.topic);
    writer.varint(command.graceMs);
    writer.text(command.clientId);
    writer.byte(Number(command.autoCreate));
    writer.byte(Number(command.info !== null));
    if (command.info !== null) writer.text(command.info);
  },
  read: (reader) => ({
    kind: "hold-presence",
    hold: reader.varint(),
    topic: reader.text(),
    graceMs: reader.varint(),
    clientId: reader.text(),
    autoCreate: reader.flag(),
    info: reader.flag() ? reader.text() : null,
  }),
};

export const RELEASE_PRESENCE_CODEC: CommandCodec<ReleasePresenceCommand> = {
  code: [FIRST_BYTE, 1],
  write: (writer, { hold }) => writer.varint(hold),
  read: (reader) => ({ kind: "release-presence", hold: reader.varint() }),
};

export const ANNOUNCE_CLIENTS_CODEC: CommandCodec<AnnounceClientsCommand> = {
  code: [FIRST_BYTE, 2],
  write: (writer, { isOn }) => writer.byte(Number(isOn)),
  read: (reader) => ({ kind: "announce-clients", isOn: reader.flag() }),
};
