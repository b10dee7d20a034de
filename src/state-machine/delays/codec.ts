/**
 * The bytes of the commands about delayed publishes, after their code.
 *
 *     delay     key delayMs atMs expiry clientId publish
 *               expiry is 0 for never, else the seconds plus 1; the publish has its own code, and always its topic
 *     cancel    topic key
 */
import type { ByteReader } from "../../commands/codec/byte-reader.js";
import type { ByteWriter } from "../../commands/codec/byte-writer.js";
import type { CommandCodec, EnvelopeSoFar } from "../../commands/codec/command-codec.js";
import { PUBLISH_CODEC } from "../topics/codec.js";
import type { CancelDelayCommand, DelayCommand } from "./commands.js";

/** The expiry of a delayed publish: 32 bits of seconds, plus 1. */
const EXPIRY_MAX = 2 ** 32;

export const DELAY_CODEC: CommandCodec<DelayCommand> = {
  code: [0x28],
  write: encodeDelay,
  read: decodeDelay,
};

export const CANCEL_DELAY_CODEC: CommandCodec<CancelDelayCommand> = {
  code: [0x30],
  write(writer, { topic, key }) {
    writer.text(topic);
    writer.text(key);
  },
  read: (reader) => ({ kind: "cancel-delay", topic: reader.sharedText(), key: reader.text() }),
};

function encodeDelay(writer: ByteWriter, command: DelayCommand, { hasDeadline }: EnvelopeSoFar): void {
  writer.text(command.key);
  writer.varint(command.delayMs);
  writer.varint(command.atMs);
  writer.varint(command.expirySeconds === null ? 0 : command.expirySeconds + 1);
  writer.text(command.clientId);
  // As a publish of the usual shape, so that its codec sees no other and stays fast.
  const { topic, messages, autoCreate, idempotency, publisher, epoch, receipt } = command;
  writer.byte(PUBLISH_CODEC.code[0]);
  PUBLISH_CODEC.write(
    writer,
    { kind: "publish", topic, messages, autoCreate, idempotency, publisher, epoch, receipt },
    { lastTopic: null, hasDeadline },
  );
}

function decodeDelay(reader: ByteReader): DelayCommand {
  const key = reader.text();
  const delayMs = reader.varint();
  const atMs = reader.varint();
  const expiry = reader.varint();
  if (expiry > EXPIRY_MAX) throw reader.malformed("number out of range");
  const expirySeconds = expiry === 0 ? null : expiry - 1;
  const clientId = reader.sharedText();
  const flags = reader.byte();
  if ((flags & ~(PUBLISH_CODEC.flagBits ?? 0)) !== PUBLISH_CODEC.code[0])
    throw reader.malformed("a delay without a publish");
  const { topic, messages, autoCreate, idempotency, publisher, epoch, receipt } = PUBLISH_CODEC.read(
    reader,
    flags,
    null,
  );
  return {
    kind: "delay",
    topic,
    messages,
    autoCreate,
    idempotency,
    publisher,
    epoch,
    receipt,
    key,
    delayMs,
    atMs,
    expirySeconds,
    clientId,
  };
}
