/**
 * The bytes of the commands about presence, since version 6. After `PRESENCE` comes the command's place in `KINDS`.
 *
 *     hold      hold topic graceMs clientId autoCreate hasInfo [info]
 *     release   hold
 *     announce  isOn
 */
import type { PresenceCommand } from "../command.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";
import { readFlag } from "./consumer-values.js";
import { PRESENCE } from "./format.js";

const KINDS = ["hold-presence", "release-presence", "announce-clients"] as const;

export function encodePresenceCommand(writer: ByteWriter, command: PresenceCommand): void {
  writer.byte(PRESENCE);
  writer.byte(KINDS.indexOf(command.kind));
  if (command.kind === "announce-clients") {
    writer.byte(Number(command.isOn));
    return;
  }
  writer.varint(command.hold);
  if (command.kind === "release-presence") return;
  writer.text(command.topic);
  writer.varint(command.graceMs);
  writer.text(command.clientId);
  writer.byte(Number(command.autoCreate));
  writer.byte(Number(command.info !== null));
  if (command.info !== null) writer.text(command.info);
}

/** The first byte is read already. */
export function decodePresenceCommand(reader: ByteReader): PresenceCommand {
  const kind = reader.oneOf(KINDS);
  if (kind === "announce-clients") return { kind, isOn: readFlag(reader) };
  const hold = reader.varint();
  if (kind === "release-presence") return { kind, hold };
  return {
    kind,
    hold,
    topic: reader.text(),
    graceMs: reader.varint(),
    clientId: reader.text(),
    autoCreate: readFlag(reader),
    info: readFlag(reader) ? reader.text() : null,
  };
}
