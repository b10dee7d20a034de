/**
 * The bytes of the members' upkeep commands, since version 3. The first byte has `KIND_UPKEEP` in its low three bits and one of the commands below
 * above them; numbers are varints.
 *
 *     adopt   behaviour
 *     end     count (topicId newestPosition)...
 *     admit   name, since version 6
 */
import type { EmptyTopic, UpkeepCommand } from "../command.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";
import { KIND_UPKEEP } from "./format.js";

const SHIFT = 3;
const ADOPT = 1;
const END = 2;
const ADMIT = 3;
/** The smallest encoded size of a topic to end. */
const TOPIC_BYTES_MIN = 2;

/** Throws `FatalError` `invalid_command` for a number that is out of range. */
export function encodeUpkeep(writer: ByteWriter, command: UpkeepCommand): void {
  if (command.kind === "adopt-behaviour") {
    writer.byte(KIND_UPKEEP | (ADOPT << SHIFT));
    writer.varint(command.behaviour);
    return;
  }
  if (command.kind === "admit-edge") {
    writer.byte(KIND_UPKEEP | (ADMIT << SHIFT));
    writer.text(command.name);
    return;
  }
  writer.byte(KIND_UPKEEP | (END << SHIFT));
  writer.varint(command.topics.length);
  for (const { id, newestPosition } of command.topics) {
    writer.varint(id);
    writer.varint(newestPosition);
  }
}

/** `first`: the command's first byte, which is read already. */
export function decodeUpkeep(reader: ByteReader, first: number): UpkeepCommand {
  const which = first >>> SHIFT;
  if (which === ADOPT) return { kind: "adopt-behaviour", behaviour: reader.varint() };
  if (which === ADMIT) return { kind: "admit-edge", name: reader.text() };
  if (which !== END) throw reader.malformed("unknown command");
  const count = reader.varint();
  if (count * TOPIC_BYTES_MIN > reader.remaining) throw reader.malformed("count too large");
  const topics: EmptyTopic[] = [];
  for (let i = 0; i < count; i += 1) topics.push({ id: reader.varint(), newestPosition: reader.varint() });
  return { kind: "end-topics", topics };
}
