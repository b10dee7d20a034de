/**
 * The bytes of the commands about consumers, since version 6. After `CONSUMER` comes the command's place in `KINDS`. A number that
 * may be missing is written plus one, with 0 for none.
 *
 *     put      name revision settings seek pause redrives
 *     delete   consumer
 *     pull     consumer pull max waitMs
 *     ack      consumer count (job lease outcome [afterMs reason])...
 *     fill     consumer revision isRedrive after through trimmedThrough count job...
 *     bury     consumer job hasLetter [contentType properties payload]
 *     claim    consumer
 *     report   consumer revision endpoint reason
 *     receive  consumer topic autoCreate message
 */
import {
  ACK_OUTCOMES,
  type Acknowledgement,
  type BuryCommand,
  type ConsumerCommand,
  ENDPOINT_STATES,
  type FillCommand,
  type PutConsumerCommand,
} from "../command.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";
import { readFlag, readJobSource, readSettings, writeJobSource, writeSettings } from "./consumer-values.js";
import { CONSUMER } from "./format.js";
import { decodeMessage, encodeMessage } from "./message.js";

const KINDS = [
  "put-consumer",
  "delete-consumer",
  "pull",
  "ack",
  "fill",
  "bury",
  "claim-push",
  "report-push",
  "receive",
] as const;
const PAUSES = [null, false, true] as const;

export function encodeConsumerCommand(writer: ByteWriter, command: ConsumerCommand): void {
  writer.byte(CONSUMER);
  writer.byte(KINDS.indexOf(command.kind));
  if (command.kind === "put-consumer") {
    writePut(writer, command);
    return;
  }
  writer.varint(command.consumer);
  switch (command.kind) {
    case "pull":
      for (const value of [command.pull, command.max, command.waitMs]) writer.varint(value);
      break;
    case "ack":
      writer.varint(command.acks.length);
      for (const ack of command.acks) writeAck(writer, ack);
      break;
    case "fill":
      writeFill(writer, command);
      break;
    case "bury":
      writeBury(writer, command);
      break;
    case "receive":
      writer.text(command.topic);
      writer.byte(Number(command.autoCreate));
      encodeMessage(writer, command.message);
      break;
    case "report-push":
      writer.varint(command.revision);
      writer.byte(ENDPOINT_STATES.indexOf(command.endpoint));
      writer.text(command.reason);
  }
}

/** The first byte is read already. */
export function decodeConsumerCommand(reader: ByteReader): ConsumerCommand {
  const kind = reader.oneOf(KINDS);
  if (kind === "put-consumer") return readPut(reader);
  const consumer = reader.varint();
  switch (kind) {
    case "pull":
      return { kind, consumer, pull: reader.varint(), max: reader.varint(), waitMs: reader.varint() };
    case "ack":
      return { kind, consumer, acks: reader.list(readAck) };
    case "fill":
      return readFill(reader, consumer);
    case "bury":
      return { kind, consumer, job: reader.varint(), letter: readLetter(reader) };
    case "receive":
      return {
        kind,
        consumer,
        topic: reader.sharedText(),
        autoCreate: readFlag(reader),
        message: decodeMessage(reader),
      };
    case "report-push": {
      const revision = reader.varint();
      return { kind, consumer, revision, endpoint: reader.oneOf(ENDPOINT_STATES), reason: reader.text() };
    }
    default:
      return { kind, consumer };
  }
}

function writePut(writer: ByteWriter, command: PutConsumerCommand): void {
  writer.text(command.name);
  writer.varint(command.revision);
  writeSettings(writer, command.settings);
  writeOptional(writer, command.seek);
  writer.byte(PAUSES.indexOf(command.isPaused));
  writer.byte(Number(command.redrives));
}

function readPut(reader: ByteReader): PutConsumerCommand {
  return {
    kind: "put-consumer",
    name: reader.text(),
    revision: reader.varint(),
    settings: readSettings(reader),
    seek: readOptional(reader),
    isPaused: reader.oneOf(PAUSES),
    redrives: readFlag(reader),
  };
}

function hasReason(outcome: Acknowledgement["outcome"]): boolean {
  return outcome === "retry" || outcome === "dead";
}

function writeAck(writer: ByteWriter, { job, lease, outcome, afterMs, reason }: Acknowledgement): void {
  writer.varint(job);
  writer.varint(lease);
  writer.byte(ACK_OUTCOMES.indexOf(outcome));
  if (!hasReason(outcome)) return;
  writeOptional(writer, afterMs);
  writer.text(reason);
}

function readAck(reader: ByteReader): Acknowledgement {
  const job = reader.varint();
  const lease = reader.varint();
  const outcome = reader.oneOf(ACK_OUTCOMES);
  if (!hasReason(outcome)) return { job, lease, outcome, afterMs: null, reason: "" };
  return { job, lease, outcome, afterMs: readOptional(reader), reason: reader.text() };
}

function writeFill(writer: ByteWriter, command: FillCommand): void {
  writer.varint(command.revision);
  writer.byte(Number(command.isRedrive));
  writer.varint(command.after);
  writer.varint(command.through);
  writer.varint(command.trimmedThrough);
  writer.varint(command.jobs.length);
  for (const job of command.jobs) writeJobSource(writer, job);
}

function readFill(reader: ByteReader, consumer: number): FillCommand {
  return {
    kind: "fill",
    consumer,
    revision: reader.varint(),
    isRedrive: readFlag(reader),
    after: reader.varint(),
    through: reader.varint(),
    trimmedThrough: reader.varint(),
    jobs: reader.list(readJobSource),
  };
}

function writeBury(writer: ByteWriter, { job, letter }: BuryCommand): void {
  writer.varint(job);
  writer.byte(Number(letter !== null));
  if (letter === null) return;
  writer.text(letter.contentType);
  writer.blob(letter.properties);
  writer.blob(letter.payload);
}

function readLetter(reader: ByteReader): BuryCommand["letter"] {
  if (!readFlag(reader)) return null;
  return { contentType: reader.sharedText(), properties: reader.blob(), payload: reader.blob() };
}

function writeOptional(writer: ByteWriter, value: number | null): void {
  writer.varint(value === null ? 0 : value + 1);
}

function readOptional(reader: ByteReader): number | null {
  const value = reader.varint();
  return value === 0 ? null : value - 1;
}
