/**
 * Bytes to commands. The input is not trusted, although a member wrote it: any byte string gives an envelope or one clear
 * error, in linear time.
 */

import { FatalError } from "../../errors.js";
import type {
  Actor,
  Command,
  CreateTopicCommand,
  DelayCommand,
  Envelope,
  GenesisCommand,
  OutgoingMessage,
  PublishCommand,
  UpdateTopicCommand,
} from "../command.js";
import { readActor, readChanges } from "./access.js";
import { ByteReader } from "./byte-reader.js";
import { decodeConsumerCommand } from "./consumers.js";
import * as format from "./format.js";
import { decodeMessage } from "./message.js";
import { readPacketId } from "./open-exchange.js";
import { decodePresenceCommand } from "./presence.js";
import { decodeSessionCommand } from "./session-format.js";
import { decodeUpkeep } from "./upkeep.js";

/** The shortest command is one byte, the shortest message two: this bounds the counts. */
const COMMAND_BYTES_MIN = 1;
const MESSAGE_BYTES_MIN = 2;
/** The expiry of a delayed publish: 32 bits of seconds, plus 1. */
const EXPIRY_MAX = 2 ** 32;

/**
 * Decodes the output of `EnvelopeEncoder`. Payloads are views of `bytes`, which must not change afterwards. Throws
 * `FatalError` `invalid_command` for malformed bytes, `command_version` for those of a newer version.
 */
export function decodeEnvelope(bytes: Uint8Array): Envelope {
  const reader = new ByteReader(bytes, "invalid_command");
  const version = reader.byte();
  if (version > format.FORMAT_VERSION) {
    throw new FatalError(
      "command_version",
      `the log holds commands of version ${version}, this node reads up to ${format.FORMAT_VERSION}: start a newer release`,
    );
  }
  const flags = reader.byte();
  const hasDeadline =
    version > format.FORMAT_VERSION_ACTORS &&
    (flags & ~(format.FOLLOWS | format.OUTLIVED_LEADER)) === format.HAS_DEADLINE;
  if (version === 0 || (flags !== 0 && !hasDeadline)) throw reader.malformed("not an envelope");
  const count = reader.uint32();
  const sequence = reader.uint64();
  const timeMs = reader.uint64();
  const incarnation = reader.uint64();
  const atMs = hasDeadline ? reader.uint64() : 0;
  const lagMs = hasDeadline ? reader.uint64() : 0;
  const origin = reader.sharedText();
  if (origin.length > format.ORIGIN_LENGTH_MAX) throw reader.malformed("origin too long");
  if (count * COMMAND_BYTES_MIN > reader.remaining) throw reader.malformed("count too large");
  const commands: Command[] = [];
  let lastTopic: string | null = null;
  let actor: Actor | undefined;
  for (let i = 0; i < count; i += 1) {
    const first = reader.byte();
    const hasActor = first === format.ACTOR || first === format.SAME_ACTOR;
    if (first === format.ACTOR) actor = readActor(reader);
    const command = decodeCommand(reader, hasActor ? reader.byte() : first, lastTopic);
    if (hasActor) {
      if (actor === undefined) throw reader.malformed("no actor before");
      (command as { actor?: Actor }).actor = actor;
    }
    if (command.kind === "publish") lastTopic = command.topic;
    commands.push(command);
  }
  reader.end();
  if (!hasDeadline) return { origin, incarnation, sequence, timeMs, commands };
  const deadline = {
    atMs,
    follows: (flags & format.FOLLOWS) !== 0,
    ...((flags & format.OUTLIVED_LEADER) !== 0 && { hasOutlivedLeader: true as const }),
  };
  return { origin, incarnation, sequence, timeMs, commands, lagMs, deadline };
}

function decodeCommand(reader: ByteReader, flags: number, lastTopic: string | null): Command {
  switch (flags & format.KIND_MASK) {
    case format.KIND_PUBLISH:
      return decodePublish(reader, flags, lastTopic);
    case format.KIND_CREATE:
      return decodeCreate(reader, flags);
    case format.KIND_UPDATE:
      return decodeUpdate(reader, flags);
    case format.KIND_DELETE:
      if (flags !== format.KIND_DELETE) throw reader.malformed("unknown flag");
      return { kind: "delete-topic", topic: reader.sharedText() };
    case format.KIND_GENESIS:
      return decodeGenesis(reader, flags);
    case format.KIND_SESSION:
      return decodeSessionCommand(reader, flags);
    case format.KIND_UPKEEP:
      return decodeUpkeep(reader, flags);
    default:
      if (flags === format.PRESENCE) return decodePresenceCommand(reader);
      if (flags === format.CONSUMER) return decodeConsumerCommand(reader);
      if (flags === format.LOG_OUT)
        return { kind: "log-out", user: reader.text(), cookie: reader.text(), expiresAtMs: reader.varint() };
      if (flags === format.DELAY) return decodeDelay(reader);
      if (flags === format.CANCEL_DELAY)
        return { kind: "cancel-delay", topic: reader.sharedText(), key: reader.text() };
      if (flags !== format.CHANGE_ACCESS) throw reader.malformed("unknown command");
      return { kind: "change-access", changes: readChanges(reader) };
  }
}

function decodeGenesis(reader: ByteReader, flags: number): GenesisCommand {
  if ((flags & ~(format.KIND_MASK | format.GENESIS_RENEWS)) !== 0) throw reader.malformed("unknown flag");
  const streamTag = reader.text();
  const renews = (flags & format.GENESIS_RENEWS) === 0 ? {} : { renews: reader.text() };
  return { kind: "genesis", streamTag, ...renews };
}

function decodePublish(reader: ByteReader, flags: number, lastTopic: string | null): PublishCommand {
  if ((flags & ~(format.KIND_MASK | format.PUBLISH_BITS)) !== 0) throw reader.malformed("unknown flag");
  const topic = (flags & format.PUBLISH_SAME_TOPIC) !== 0 ? lastTopic : reader.sharedText();
  if (topic === null) throw reader.malformed("no topic before");
  const autoCreate = (flags & format.PUBLISH_AUTO_CREATE) !== 0;
  const idempotency =
    (flags & format.PUBLISH_IDEMPOTENT) !== 0 ? { key: reader.text(), digest: reader.text() } : null;
  let publisher = 0;
  let epoch: number | undefined;
  let receipt: PublishCommand["receipt"] = null;
  if ((flags & format.PUBLISH_SESSION) !== 0) {
    const doubled = reader.varint();
    publisher = Math.floor(doubled / 2);
    if (doubled % 2 === 1) {
      const given = reader.varint();
      const packetId = readPacketId(reader, 0);
      if (packetId === 0) epoch = given;
      else receipt = { epoch: given, packetId };
    }
    if (publisher === 0 && receipt === null) throw reader.malformed("no publisher");
  }
  const messages = (flags & format.PUBLISH_SEVERAL) !== 0 ? decodeMessages(reader) : [decodeMessage(reader)];
  return { kind: "publish", topic, messages, autoCreate, idempotency, publisher, epoch, receipt };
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
  if ((flags & format.KIND_MASK) !== format.KIND_PUBLISH) throw reader.malformed("a delay without a publish");
  const { topic, messages, autoCreate, idempotency, publisher, epoch, receipt } = decodePublish(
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

function decodeMessages(reader: ByteReader): OutgoingMessage[] {
  const count = reader.varint();
  if (count < 2 || count * MESSAGE_BYTES_MIN > reader.remaining) throw reader.malformed("bad count");
  const messages: OutgoingMessage[] = [];
  for (let i = 0; i < count; i += 1) messages.push(decodeMessage(reader));
  return messages;
}

function decodeCreate(reader: ByteReader, flags: number): CreateTopicCommand {
  if ((flags & ~(format.KIND_MASK | format.CREATE_BITS)) !== 0) throw reader.malformed("unknown flag");
  const topic = reader.sharedText();
  const ageMs = (flags & format.CREATE_AGE) !== 0 ? { ageMs: reader.varint() } : {};
  const bytes = (flags & format.CREATE_BYTES) !== 0 ? { bytes: reader.varint() } : {};
  return {
    kind: "create-topic",
    topic,
    retention: { ...ageMs, ...bytes },
    ifMissing: (flags & format.CREATE_IF_MISSING) !== 0,
  };
}

function decodeUpdate(reader: ByteReader, flags: number): UpdateTopicCommand {
  if ((flags & ~(format.KIND_MASK | format.UPDATE_BITS)) !== 0) throw reader.malformed("unknown flag");
  const topic = reader.sharedText();
  const ageMs = decodeChange(reader, flags, format.UPDATE_AGE, format.UPDATE_AGE_DEFAULT);
  const bytes = decodeChange(reader, flags, format.UPDATE_BYTES, format.UPDATE_BYTES_DEFAULT);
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
