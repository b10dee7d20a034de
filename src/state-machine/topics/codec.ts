/**
 * Encodes the commands that publish messages and manage topics, for the Raft log. Each row lists the fields
 * that follow a command's type code. `[x]` is optional, and `count x...` is a list preceded by its length.
 *
 *     publish   [topic] [key digest] [session [epoch packetId]] [count] message...   (../message-codec.ts)
 *     create    topic [ageMs] [bytes]
 *     update    topic [ageMs] [bytes]
 *     delete    topic
 *     end       count (topicId newestPosition)...
 *
 * - A publish omits its topic if the previous publish in the log entry has the same one.
 * - `key` is an idempotency key, and `digest` is a hash of the request.
 * - `session` is the MQTT session's id times 2, plus 1 if `epoch`, its connection counter, follows.
 * - `packetId` is 0 except for a QoS 2 publish from a persistent session.
 * - `ageMs` and `bytes` are retention limits. `end` removes topics that retention has emptied.
 */

import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec, EnvelopeSoFar } from "../../base/codec/command-codec.ts";
import { readPacketId, writePacketId } from "../../base/codec/packet-id.ts";
import { FatalError } from "../../base/errors.ts";
import type { OutgoingMessage } from "../message.ts";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../message-codec.ts";
import type {
  CreateTopicCommand,
  DeleteTopicCommand,
  EndTopicsCommand,
  EvictTopicsCommand,
  PublishCommand,
  UpdateTopicCommand,
} from "./commands.ts";

/** The flag bits of an encoded `publish` command. */
const PUBLISH_SAME_TOPIC = 0x08;
const PUBLISH_AUTO_CREATE = 0x10;
const PUBLISH_IDEMPOTENT = 0x20;
/**
 * The flag bit for an encoded `publish` command with several messages, which are preceded by their count.
 * Without it, exactly one message follows.
 */
const PUBLISH_SEVERAL = 0x40;
/**
 * The flag bit for an encoded `publish` command that includes the id of the publishing session or a QoS 2
 * packet identifier.
 */
const PUBLISH_SESSION = 0x80;
const PUBLISH_BITS = 0xf8;

/** The flag bits of an encoded `create-topic` command. */
const CREATE_IF_MISSING = 0x08;
const CREATE_AGE = 0x10;
const CREATE_BYTES = 0x20;
const CREATE_BITS = 0x38;

/**
 * The flag bits of an encoded `update-topic` command. Each retention field can be set, or reset to its
 * default.
 */
const UPDATE_AGE = 0x08;
const UPDATE_AGE_DEFAULT = 0x10;
const UPDATE_BYTES = 0x20;
const UPDATE_BYTES_DEFAULT = 0x40;
const UPDATE_BITS = 0x78;

/** The minimum encoded size of a message, used to validate the message count during decoding. */
const MESSAGE_BYTES_MIN = 2;

export const PUBLISH_CODEC: CommandCodec<PublishCommand> = {
  code: [0x01],
  flagBits: PUBLISH_BITS,
  write: encodePublish,
  read: decodePublish,
};

export const CREATE_TOPIC_CODEC: CommandCodec<CreateTopicCommand> = {
  code: [0x02],
  flagBits: CREATE_BITS,
  write: encodeCreate,
  read: decodeCreate,
};

export const UPDATE_TOPIC_CODEC: CommandCodec<UpdateTopicCommand> = {
  code: [0x03],
  flagBits: UPDATE_BITS,
  write: encodeUpdate,
  read: decodeUpdate,
};

export const DELETE_TOPIC_CODEC: CommandCodec<DeleteTopicCommand> = {
  code: [0x04],
  write: (writer, { topic }) => writer.text(topic),
  read: (reader) => ({ kind: "delete-topic", topic: reader.sharedText() }),
};

export const END_TOPICS_CODEC: CommandCodec<EndTopicsCommand> = {
  code: [0x17],
  write: writeListedTopics,
  read: (reader) => ({ kind: "end-topics", topics: readListedTopics(reader) }),
};

export const EVICT_TOPICS_CODEC: CommandCodec<EvictTopicsCommand> = {
  code: [0xa8, 1],
  write: writeListedTopics,
  read: (reader) => ({ kind: "evict-topics", topics: readListedTopics(reader) }),
};

function writeListedTopics(writer: ByteWriter, { topics }: Pick<EndTopicsCommand, "topics">): void {
  writer.varint(topics.length);
  for (const { id, newestPosition } of topics) {
    writer.varint(id);
    writer.varint(newestPosition);
  }
}

function readListedTopics(reader: ByteReader): EndTopicsCommand["topics"] {
  return reader.list(() => ({ id: reader.varint(), newestPosition: reader.varint() }));
}

function encodePublish(writer: ByteWriter, command: PublishCommand, envelope: EnvelopeSoFar): void {
  const sameTopic = command.topic === envelope.lastTopic;
  const { messages, idempotency, sessionNumber, receipt } = command;
  const first = messages[0];
  if (first === undefined) throw new FatalError("invalid_command", "a publish has at least one message");
  let flags = 0;
  if (sameTopic) flags |= PUBLISH_SAME_TOPIC;
  if (command.autoCreate) flags |= PUBLISH_AUTO_CREATE;
  if (idempotency !== null) flags |= PUBLISH_IDEMPOTENT;
  if (messages.length > 1) flags |= PUBLISH_SEVERAL;
  if (sessionNumber !== 0 || receipt !== null) flags |= PUBLISH_SESSION;
  writer.addFlags(flags);
  if (!sameTopic) writer.text(command.topic);
  if (idempotency !== null) {
    writer.text(idempotency.key);
    writer.text(idempotency.digest);
  }
  if ((flags & PUBLISH_SESSION) !== 0) encodeSession(writer, command, envelope.hasDeadline);
  if (messages.length === 1) {
    encodeOutgoingMessage(writer, first);
    return;
  }
  writer.varint(messages.length);
  for (const message of messages) encodeOutgoingMessage(writer, message);
}

function encodeSession(writer: ByteWriter, command: PublishCommand, withEpoch: boolean): void {
  const { sessionNumber, receipt } = command;
  const epoch = receipt?.epoch ?? (withEpoch ? command.epoch : undefined);
  if (!Number.isSafeInteger(sessionNumber))
    throw new FatalError("invalid_command", `no session: ${sessionNumber}`);
  writer.varint(2 * sessionNumber + (epoch === undefined ? 0 : 1));
  if (epoch === undefined) return;
  writer.varint(epoch);
  if (receipt === null) writer.byte(0);
  else writePacketId(writer, receipt.packetId);
}

function decodePublish(reader: ByteReader, flags: number, lastTopic: string | null): PublishCommand {
  const topic = (flags & PUBLISH_SAME_TOPIC) !== 0 ? lastTopic : reader.sharedText();
  if (topic === null) throw reader.malformed("no topic before");
  const autoCreate = (flags & PUBLISH_AUTO_CREATE) !== 0;
  const idempotency =
    (flags & PUBLISH_IDEMPOTENT) !== 0 ? { key: reader.text(), digest: reader.text() } : null;
  let sessionNumber = 0;
  let epoch: number | undefined;
  let receipt: PublishCommand["receipt"] = null;
  if ((flags & PUBLISH_SESSION) !== 0) {
    const doubled = reader.varint();
    sessionNumber = Math.floor(doubled / 2);
    if (doubled % 2 === 1) {
      const given = reader.varint();
      const packetId = readPacketId(reader, 0);
      if (packetId === 0) epoch = given;
      else receipt = { epoch: given, packetId };
    }
    if (sessionNumber === 0 && receipt === null) throw reader.malformed("no session");
  }
  const messages = (flags & PUBLISH_SEVERAL) !== 0 ? decodeMessages(reader) : [decodeOutgoingMessage(reader)];
  return { kind: "publish", topic, messages, autoCreate, idempotency, sessionNumber, epoch, receipt };
}

function decodeMessages(reader: ByteReader): OutgoingMessage[] {
  const count = reader.varint();
  if (count < 2 || count * MESSAGE_BYTES_MIN > reader.remaining) throw reader.malformed("bad count");
  const messages: OutgoingMessage[] = [];
  for (let i = 0; i < count; i += 1) messages.push(decodeOutgoingMessage(reader));
  return messages;
}

function encodeCreate(writer: ByteWriter, command: CreateTopicCommand): void {
  const { ageMs, bytes } = command.retention;
  let flags = 0;
  if (command.ifMissing) flags |= CREATE_IF_MISSING;
  if (ageMs !== undefined) flags |= CREATE_AGE;
  if (bytes !== undefined) flags |= CREATE_BYTES;
  writer.addFlags(flags);
  writer.text(command.topic);
  if (ageMs !== undefined) writer.varint(ageMs);
  if (bytes !== undefined) writer.varint(bytes);
}

function decodeCreate(reader: ByteReader, flags: number): CreateTopicCommand {
  const topic = reader.sharedText();
  const ageMs = (flags & CREATE_AGE) !== 0 ? { ageMs: reader.varint() } : {};
  const bytes = (flags & CREATE_BYTES) !== 0 ? { bytes: reader.varint() } : {};
  return {
    kind: "create-topic",
    topic,
    retention: { ...ageMs, ...bytes },
    ifMissing: (flags & CREATE_IF_MISSING) !== 0,
  };
}

function encodeUpdate(writer: ByteWriter, command: UpdateTopicCommand): void {
  const { ageMs, bytes } = command.retention;
  let flags = 0;
  if (ageMs === null) flags |= UPDATE_AGE_DEFAULT;
  else if (ageMs !== undefined) flags |= UPDATE_AGE;
  if (bytes === null) flags |= UPDATE_BYTES_DEFAULT;
  else if (bytes !== undefined) flags |= UPDATE_BYTES;
  writer.addFlags(flags);
  writer.text(command.topic);
  if (typeof ageMs === "number") writer.varint(ageMs);
  if (typeof bytes === "number") writer.varint(bytes);
}

function decodeUpdate(reader: ByteReader, flags: number): UpdateTopicCommand {
  const topic = reader.sharedText();
  const ageMs = decodeChange(reader, flags, UPDATE_AGE, UPDATE_AGE_DEFAULT);
  const bytes = decodeChange(reader, flags, UPDATE_BYTES, UPDATE_BYTES_DEFAULT);
  return {
    kind: "update-topic",
    topic,
    retention: { ...(ageMs === undefined ? {} : { ageMs }), ...(bytes === undefined ? {} : { bytes }) },
  };
}

function decodeChange(
  reader: ByteReader,
  flags: number,
  set: number,
  toDefault: number,
): number | null | undefined {
  const isSet = (flags & set) !== 0;
  const isDefault = (flags & toDefault) !== 0;
  if (isSet && isDefault) throw reader.malformed("a field both set and not");
  if (isSet) return reader.varint();
  return isDefault ? null : undefined;
}
