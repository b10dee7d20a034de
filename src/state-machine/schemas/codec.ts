/**
 * Encodes the command that changes schemas, and the mark that precedes a command with an invalid payload:
 *
 *     change      count [filter text]... filters
 *     violation   topic reason isDeadLettered bridge
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import type { ChangeSchemasCommand, TopicSchema, Violation } from "./commands.ts";

export const CHANGE_SCHEMAS_CODEC: CommandCodec<ChangeSchemasCommand> = {
  code: [0xb0, 1],
  write(writer, { set, remove }) {
    writer.varint(set.length);
    for (const { filter, text } of set) {
      writer.text(filter);
      writer.text(text);
    }
    writer.texts(remove);
  },
  read(reader) {
    const set: TopicSchema[] = [];
    for (let left = reader.varint(); left > 0; left -= 1)
      set.push({ filter: reader.text(), text: reader.text() });
    return { kind: "change-schemas", set, remove: reader.texts() };
  },
};

export function writeViolation(
  writer: ByteWriter,
  { topic, reason, isDeadLettered, bridge }: Violation,
): void {
  writer.text(topic);
  writer.text(reason);
  writer.byte(Number(isDeadLettered));
  writer.text(bridge);
}

export function readViolation(reader: ByteReader): Violation {
  return {
    topic: reader.text(),
    reason: reader.text(),
    isDeadLettered: reader.flag(),
    bridge: reader.text(),
  };
}
