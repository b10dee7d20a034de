/**
 * Encodes the commands that track which clients are online, for the Raft log. Each row lists the fields that
 * follow a command's type code; brackets mark an optional field.
 *
 *     hold      hold topic graceMs clientId autoCreate hasInfo [info]
 *     release   hold
 *     announce  isOn
 *     end       hold
 *
 * The `hold` command marks a connection as online on a topic, and `release` or `end` undoes that. The `hold`
 * field is an id that pairs them. `announce` turns the publishing of connect and disconnect events on or off.
 */
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import type {
  AnnounceClientsCommand,
  EndPresenceCommand,
  HoldPresenceCommand,
  ReleasePresenceCommand,
} from "./commands.ts";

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

export const END_PRESENCE_CODEC: CommandCodec<EndPresenceCommand> = {
  code: [FIRST_BYTE, 3],
  write: (writer, { hold }) => writer.varint(hold),
  read: (reader) => ({ kind: "end-presence", hold: reader.varint() }),
};
