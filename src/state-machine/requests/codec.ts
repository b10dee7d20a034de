/**
 * The binary encoding of the reply command. These fields follow the command code:
 *
 *     reply     topic message
 */
import type { CommandCodec } from "../../base/codec/command-codec.js";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../topics/message-codec.js";
import { type ReplyCommand, replyCommand } from "./commands.js";

export const REPLY_CODEC: CommandCodec<ReplyCommand> = {
  code: [0x58, 0x01],
  write(writer, { topic, message }) {
    writer.text(topic);
    encodeOutgoingMessage(writer, message);
  },
  read: (reader) => replyCommand(reader.text(), decodeOutgoingMessage(reader)),
};
