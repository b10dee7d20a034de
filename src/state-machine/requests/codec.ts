/**
 * Encodes the command that carries the reply to a request through the Raft log. The command's type code is
 * followed by the request's Response Topic and the reply message:
 *
 *     reply     topic message
 */
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../message-codec.ts";
import { type ReplyCommand, replyCommand } from "./commands.ts";

export const REPLY_CODEC: CommandCodec<ReplyCommand> = {
  code: [0x58, 0x01],
  write(writer, { topic, message }) {
    writer.text(topic);
    encodeOutgoingMessage(writer, message);
  },
  read: (reader) => replyCommand(reader.text(), decodeOutgoingMessage(reader)),
};
