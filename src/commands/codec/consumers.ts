/**
 * The bytes of the commands about consumers, since version 6. After `CONSUMER` comes the command's place in `KINDS`. A number that
 * may be missing is written plus one, with 0 for none.
 *
 *     put      name revision settings seek pause redrives
 *     delete   consumer
 *     pull     consumer pull max waitMs
 *     ack      consumer count (job lease outcome [afterMs reason])...
 *     fill     consumer revision flags after through trimmedThrough count job... [asOf]
 *     lanes    consumer revision hasLoss count (bookmark through count job...)...
 *     steer    consumer action kindOfTarget [number | job after]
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
  type FillLanesCommand,
  type JobSource,
  type PutConsumerCommand,
  type SteerJobCommand,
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
  "fill-lanes",
  "steer-job",
] as const;
const PAUSES = [null, false, true] as const;
const ACTIONS = ["redrive", "discard"] as const;
const TARGETS = ["job", "letter", "letters"] as const;
/** Flags of a fill. */
const REDRIVE = 1;
const HAS_AS_OF = 2;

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
    case "fill-lanes":
      writeLanes(writer, command);
      break;
    case "steer-job":
      writeSteer(writer, command);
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
    case "fill-lanes":
      return readLanes(reader, consumer);
    case "steer-job":
      return { kind, consumer, action: reader.oneOf(ACTIONS), target: readTarget(reader) };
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
  return outcome === "retry" || outcome === "dead" || outcome === "failed";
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
  writer.byte((command.isRedrive ? REDRIVE : 0) | (command.asOf === undefined ? 0 : HAS_AS_OF));
  writer.varint(command.after);
  writer.varint(command.through);
  writer.varint(command.trimmedThrough);
  writeJobs(writer, command.jobs);
  if (command.asOf !== undefined) writer.varint(command.asOf);
}

function writeJobs(writer: ByteWriter, jobs: readonly JobSource[]): void {
  writer.varint(jobs.length);
  for (const job of jobs) writeJobSource(writer, job);
}

function readFill(reader: ByteReader, consumer: number): FillCommand {
  const revision = reader.varint();
  const flags = reader.byte();
  if (flags >= 2 * HAS_AS_OF) throw reader.malformed("unknown flag");
  return {
    kind: "fill",
    consumer,
    revision,
    isRedrive: (flags & REDRIVE) !== 0,
    after: reader.varint(),
    through: reader.varint(),
    trimmedThrough: reader.varint(),
    jobs: reader.list(readJobSource),
    ...((flags & HAS_AS_OF) !== 0 && { asOf: reader.varint() }),
  };
}

function writeLanes(writer: ByteWriter, { revision, hasLoss, lanes }: FillLanesCommand): void {
  writer.varint(revision);
  writer.byte(Number(hasLoss));
  writer.varint(lanes.length);
  for (const { bookmark, through, jobs } of lanes) {
    writer.varint(bookmark);
    writer.varint(through);
    writeJobs(writer, jobs);
  }
}

function readLanes(reader: ByteReader, consumer: number): FillLanesCommand {
  return {
    kind: "fill-lanes",
    consumer,
    revision: reader.varint(),
    hasLoss: readFlag(reader),
    lanes: reader.list(() => ({
      bookmark: reader.varint(),
      through: reader.varint(),
      jobs: reader.list(readJobSource),
    })),
  };
}

function writeSteer(writer: ByteWriter, { action, target }: SteerJobCommand): void {
  writer.byte(ACTIONS.indexOf(action));
  if (target === "letters") writer.byte(TARGETS.indexOf(target));
  else if (typeof target === "number") {
    writer.byte(TARGETS.indexOf("job"));
    writer.varint(target);
  } else {
    writer.byte(TARGETS.indexOf("letter"));
    writeJobSource(writer, target);
    writer.varint(target.after);
  }
}

function readTarget(reader: ByteReader): SteerJobCommand["target"] {
  const kind = reader.oneOf(TARGETS);
  if (kind === "letters") return kind;
  return kind === "job" ? reader.varint() : { ...readJobSource(reader), after: reader.varint() };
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
