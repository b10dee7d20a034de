/**
 * Encodes the commands for the dead letters of refused publishes:
 *
 *     redrive   place topic message publisher autoCreate
 *     discard   hasPlace [place] letter
 *     mark      isFull
 *     place     after position topicId
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { readLetter, writeLetter } from "../dead-letters/letter-codec.ts";
import type { LetterPlace } from "../dead-letters/steering.ts";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../message-codec.ts";
import { readPublisher, writePublisher } from "../publisher-codec.ts";
import type { DiscardRefusedCommand, MarkRefusalsCommand, RedriveRefusedCommand } from "./commands.ts";

const CODE = 0xd0;

export const REDRIVE_REFUSED_CODEC: CommandCodec<RedriveRefusedCommand> = {
  code: [CODE, 1],
  write(writer, { place, topic, message, publisher, autoCreate }) {
    writePlace(writer, place);
    writer.text(topic);
    encodeOutgoingMessage(writer, message);
    writePublisher(writer, publisher);
    writer.byte(Number(autoCreate));
  },
  read: (reader) => ({
    kind: "redrive-refused",
    place: readPlace(reader),
    topic: reader.sharedText(),
    message: decodeOutgoingMessage(reader),
    publisher: readPublisher(reader),
    autoCreate: reader.flag(),
  }),
};

export const DISCARD_REFUSED_CODEC: CommandCodec<DiscardRefusedCommand> = {
  code: [CODE, 2],
  write(writer, { place, copy }) {
    writer.byte(Number(place !== null));
    if (place !== null) writePlace(writer, place);
    writeLetter(writer, copy);
  },
  read: (reader) => ({
    kind: "discard-refused",
    place: reader.flag() ? readPlace(reader) : null,
    copy: readLetter(reader),
  }),
};

export const MARK_REFUSALS_CODEC: CommandCodec<MarkRefusalsCommand> = {
  code: [CODE, 3],
  write: (writer, { isFull }) => writer.byte(Number(isFull)),
  read: (reader) => ({ kind: "mark-refusals", isFull: reader.flag() }),
};

function writePlace(writer: ByteWriter, { after, position, topicId }: LetterPlace): void {
  for (const value of [after, position, topicId]) writer.varint(value);
}

function readPlace(reader: ByteReader): LetterPlace {
  return { after: reader.varint(), position: reader.varint(), topicId: reader.varint() };
}
