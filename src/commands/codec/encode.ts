/**
 * Commands to bytes. Each is encoded when it is added, so that its payload may be used again at once; the envelope's
 * sequence and time are filled in when it is finished.
 */

import { FatalError } from "../../errors.js";
import type {
  Actor,
  Command,
  CreateTopicCommand,
  Deadline,
  DelayCommand,
  PublishCommand,
  SessionCommand,
  UpdateTopicCommand,
} from "../command.js";
import { isNewConsumerCommand } from "../consumer-versions.js";
import { writeActor, writeChanges } from "./access.js";
import { ByteWriter } from "./byte-writer.js";
import { encodeConsumerCommand } from "./consumers.js";
import * as format from "./format.js";
import { encodeMessage } from "./message.js";
import { writePacketId } from "./open-exchange.js";
import { encodePresenceCommand } from "./presence.js";
import { encodeSessionCommand } from "./session-format.js";
import { encodeUpkeep } from "./upkeep.js";

const DEFAULT_CAPACITY_HINT = 64 * 1024;

/** Encodes one envelope at a time: `begin`, `add` as often as wanted, `finish`, and again. */
export class EnvelopeEncoder {
  readonly #writer: ByteWriter;
  #count = 0;
  #begun = false;
  #hasDeadline = false;
  #version = format.FORMAT_VERSION_BASE;
  #lastTopic: string | null = null;
  #lastActor: Actor | null = null;

  /** `capacityHint`: bytes of a usual envelope. Larger ones work too. */
  constructor(capacityHint: number = DEFAULT_CAPACITY_HINT) {
    this.#writer = new ByteWriter(capacityHint);
  }

  /** Commands added since `begin`. */
  get count(): number {
    return this.#count;
  }

  /** Bytes of the envelope so far, header included. */
  get bytes(): number {
    return this.#writer.length;
  }

  /** Starts an envelope, discarding an unfinished one. An origin has at most 128 characters. */
  begin(origin: string, incarnation: number, deadline?: Deadline): void {
    if (origin.length > format.ORIGIN_LENGTH_MAX) throw new FatalError("invalid_command", "origin too long");
    const writer = this.#writer;
    writer.rewind(0);
    this.#count = 0;
    this.#lastTopic = null;
    this.#lastActor = null;
    writer.skip(format.HEADER_BYTES);
    this.#version = format.FORMAT_VERSION_BASE;
    writer.byteAt(format.FLAGS_AT, 0);
    writer.uint64At(format.INCARNATION_AT, incarnation);
    this.#hasDeadline = deadline !== undefined;
    if (deadline !== undefined) {
      this.#version = format.FORMAT_VERSION;
      writer.skip(format.DEADLINE_BYTES);
      writer.byteAt(format.FLAGS_AT, format.HAS_DEADLINE | (deadline.follows ? format.FOLLOWS : 0));
      writer.uint64At(format.DEADLINE_AT, deadline.atMs);
      writer.uint64At(format.LAG_AT, 0);
    }
    writer.text(origin);
    this.#begun = true;
  }

  /**
   * Adds a command and returns the bytes so far. Payloads are copied. Throws `FatalError` `invalid_command` for a number that
   * is out of range (a safe integer from 0 up, if nothing narrower is said) or a publish without messages; the envelope is then as it
   * was before.
   */
  add(command: Command): number {
    if (!this.#begun) throw new FatalError("invalid_command", "an envelope has to be begun first");
    const before = this.#writer.length;
    try {
      if (command.actor !== undefined) this.#encodeActor(command.actor);
      const version = encodeCommand(this.#writer, command, this.#lastTopic, this.#hasDeadline);
      if (version > this.#version) this.#version = version;
    } catch (error) {
      this.#writer.rewind(before);
      throw error;
    }
    if (command.kind === "publish") this.#lastTopic = command.topic;
    if (command.actor !== undefined) this.#lastActor = command.actor;
    this.#count += 1;
    return this.#writer.length;
  }

  /** The envelope's bytes, exactly sized and never touched again. `begin` has to be called before the next `add`. */
  finish(sequence: number, timeMs: number): Uint8Array {
    if (!this.#begun) throw new FatalError("invalid_command", "an envelope has to be begun first");
    const writer = this.#writer;
    writer.byteAt(0, this.#version);
    writer.uint32At(format.COUNT_AT, this.#count);
    writer.uint64At(format.SEQUENCE_AT, sequence);
    writer.uint64At(format.TIME_AT, timeMs);
    this.#begun = false;
    this.#count = 0;
    return writer.take();
  }

  #encodeActor(actor: Actor): void {
    const last = this.#lastActor;
    const isSame = last !== null && last.revision === actor.revision && last.login === actor.login;
    this.#writer.byte(isSame ? format.SAME_ACTOR : format.ACTOR);
    if (!isSame) writeActor(this.#writer, actor);
    this.#version = Math.max(this.#version, format.FORMAT_VERSION_ACTORS);
  }
}

/** Returns the oldest version of the format that can say the command. */
function encodeCommand(
  writer: ByteWriter,
  command: Command,
  lastTopic: string | null,
  withEpoch: boolean,
): number {
  switch (command.kind) {
    case "publish":
      encodePublish(writer, command, command.topic === lastTopic, withEpoch);
      break;
    case "create-topic":
      encodeCreate(writer, command);
      break;
    case "update-topic":
      encodeUpdate(writer, command);
      break;
    case "delete-topic":
      writer.byte(format.KIND_DELETE);
      writer.text(command.topic);
      break;
    case "genesis":
      writer.byte(format.KIND_GENESIS | (command.renews === undefined ? 0 : format.GENESIS_RENEWS));
      writer.text(command.streamTag);
      if (command.renews !== undefined) writer.text(command.renews);
      break;
    case "adopt-behaviour":
    case "end-topics":
      encodeUpkeep(writer, command);
      return format.FORMAT_VERSION_UPKEEP;
    case "admit-edge":
      encodeUpkeep(writer, command);
      return format.FORMAT_VERSION_ACTORS;
    case "change-access":
      writer.byte(format.CHANGE_ACCESS);
      writeChanges(writer, command.changes);
      return format.FORMAT_VERSION_ACCESS;
    case "log-out":
      writer.byte(format.LOG_OUT);
      writer.text(command.user);
      writer.text(command.cookie);
      writer.varint(command.expiresAtMs);
      return format.FORMAT_VERSION_ACTORS;
    case "delay":
      encodeDelay(writer, command, withEpoch);
      return format.FORMAT_VERSION_ACTORS;
    case "cancel-delay":
      writer.byte(format.CANCEL_DELAY);
      writer.text(command.topic);
      writer.text(command.key);
      return format.FORMAT_VERSION_ACTORS;
    case "put-consumer":
    case "delete-consumer":
    case "pull":
    case "ack":
    case "fill":
    case "fill-lanes":
    case "steer-job":
    case "bury":
    case "receive":
    case "claim-push":
    case "report-push":
      encodeConsumerCommand(writer, command);
      return isNewConsumerCommand(command) ? format.FORMAT_VERSION : format.FORMAT_VERSION_ACTORS;
    case "hold-presence":
    case "release-presence":
    case "announce-clients":
      encodePresenceCommand(writer, command);
      return format.FORMAT_VERSION_ACTORS;
    default:
      encodeSessionCommand(writer, command);
      return versionOfSessionCommand(command);
  }
  return format.FORMAT_VERSION_BASE;
}

function versionOfSessionCommand(command: SessionCommand): number {
  if (command.kind === "progress") {
    const { entries } = command;
    if (entries.some(({ window, begun }) => window !== undefined || begun !== undefined))
      return format.FORMAT_VERSION_ACTORS;
    if (entries.some(({ inflight }) => inflight !== undefined)) return format.FORMAT_VERSION_INFLIGHT;
  } else if (command.kind === "open-session") {
    if (command.arrivedMs !== undefined) return format.FORMAT_VERSION;
    if (command.withoutTopic) return format.FORMAT_VERSION_ACTORS;
    if (command.login !== undefined) return format.FORMAT_VERSION_ACCESS;
  } else if (command.kind === "close-session" && command.reason !== undefined)
    return format.FORMAT_VERSION_ACTORS;
  return format.FORMAT_VERSION_BASE;
}

function encodeDelay(writer: ByteWriter, command: DelayCommand, withEpoch: boolean): void {
  writer.byte(format.DELAY);
  writer.text(command.key);
  writer.varint(command.delayMs);
  writer.varint(command.atMs);
  writer.varint(command.expirySeconds === null ? 0 : command.expirySeconds + 1);
  writer.text(command.clientId);
  // As a publish of the usual shape, so that `encodePublish` sees no other and stays fast.
  const { topic, messages, autoCreate, idempotency, publisher, epoch, receipt } = command;
  encodePublish(
    writer,
    { kind: "publish", topic, messages, autoCreate, idempotency, publisher, epoch, receipt },
    false,
    withEpoch,
  );
}

function encodePublish(
  writer: ByteWriter,
  command: PublishCommand,
  sameTopic: boolean,
  withEpoch: boolean,
): void {
  const { messages, idempotency, publisher, receipt } = command;
  const first = messages[0];
  if (first === undefined) throw new FatalError("invalid_command", "a publish has at least one message");
  let flags = format.KIND_PUBLISH;
  if (sameTopic) flags |= format.PUBLISH_SAME_TOPIC;
  if (command.autoCreate) flags |= format.PUBLISH_AUTO_CREATE;
  if (idempotency !== null) flags |= format.PUBLISH_IDEMPOTENT;
  if (messages.length > 1) flags |= format.PUBLISH_SEVERAL;
  if (publisher !== 0 || receipt !== null) flags |= format.PUBLISH_SESSION;
  writer.byte(flags);
  if (!sameTopic) writer.text(command.topic);
  if (idempotency !== null) {
    writer.text(idempotency.key);
    writer.text(idempotency.digest);
  }
  if ((flags & format.PUBLISH_SESSION) !== 0) encodePublisher(writer, command, withEpoch);
  if (messages.length === 1) {
    encodeMessage(writer, first);
    return;
  }
  writer.varint(messages.length);
  for (const message of messages) encodeMessage(writer, message);
}

function encodePublisher(writer: ByteWriter, command: PublishCommand, withEpoch: boolean): void {
  const { publisher, receipt } = command;
  const epoch = receipt?.epoch ?? (withEpoch ? command.epoch : undefined);
  if (!Number.isSafeInteger(publisher)) throw new FatalError("invalid_command", `no session: ${publisher}`);
  writer.varint(2 * publisher + (epoch === undefined ? 0 : 1));
  if (epoch === undefined) return;
  writer.varint(epoch);
  if (receipt === null) writer.byte(0);
  else writePacketId(writer, receipt.packetId);
}

function encodeCreate(writer: ByteWriter, command: CreateTopicCommand): void {
  const { ageMs, bytes } = command.retention;
  let flags = format.KIND_CREATE;
  if (command.ifMissing) flags |= format.CREATE_IF_MISSING;
  if (ageMs !== undefined) flags |= format.CREATE_AGE;
  if (bytes !== undefined) flags |= format.CREATE_BYTES;
  writer.byte(flags);
  writer.text(command.topic);
  if (ageMs !== undefined) writer.varint(ageMs);
  if (bytes !== undefined) writer.varint(bytes);
}

function encodeUpdate(writer: ByteWriter, command: UpdateTopicCommand): void {
  const { ageMs, bytes } = command.retention;
  let flags = format.KIND_UPDATE;
  if (ageMs === null) flags |= format.UPDATE_AGE_DEFAULT;
  else if (ageMs !== undefined) flags |= format.UPDATE_AGE;
  if (bytes === null) flags |= format.UPDATE_BYTES_DEFAULT;
  else if (bytes !== undefined) flags |= format.UPDATE_BYTES;
  writer.byte(flags);
  writer.text(command.topic);
  if (typeof ageMs === "number") writer.varint(ageMs);
  if (typeof bytes === "number") writer.varint(bytes);
}
