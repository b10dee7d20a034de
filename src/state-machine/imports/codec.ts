/**
 * Encodes the `import` command for the Raft log. These fields follow its type code:
 *
 *     topic autoCreate after count message...   (message-codec.ts)
 */
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../message-codec.ts";
import type { ImportCommand } from "./commands.ts";

export const IMPORT_CODEC: CommandCodec<ImportCommand> = {
  code: [0x90, 1],
  write(writer, { topic, autoCreate, after, messages }) {
    writer.text(topic);
    writer.byte(Number(autoCreate));
    writer.varint(after);
    writer.varint(messages.length);
    for (const message of messages) encodeOutgoingMessage(writer, message);
  },
  read: (reader) => ({
    kind: "import",
    topic: reader.sharedText(),
    autoCreate: reader.byte() !== 0,
    after: reader.varint(),
    messages: reader.list(() => decodeOutgoingMessage(reader)),
  }),
};
