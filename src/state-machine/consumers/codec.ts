/**
 * Encodes the commands of consumers (work queues over topics) for the Raft log. Each row lists the fields
 * that follow a command's type code. `[x]` is optional, and `count x...` is a list preceded by its length.
 *
 *     put      name revision settings seek pause flags [skipped]
 *     delete   consumer
 *     pull     consumer pull max waitMs
 *     ack      consumer count (job lease outcome [afterMs reason])...
 *     fill     consumer revision flags after through trimmedThrough count job... [asOf]
 *     lanes    consumer revision hasLoss count (bookmark through count job...)...
 *     steer    consumer action kindOfTarget [number | job after]
 *     bury     consumer job kindOfLetter [contentType properties payload [publisher]]
 *     claim    consumer
 *     report   consumer revision endpoint reason
 *     receive  consumer topic flags message
 *     erase    prefix
 *     mark     consumer flags [lost]
 *
 * - `fill` and `lanes` add stored messages to the queue as jobs.
 * - `steer` retries or discards a job for an operator, and `bury` turns a failed job into a dead letter.
 * - `claim` takes over pushing to the consumer's endpoint, and `report` gives that endpoint's status.
 * - `receive` stores a message that arrived through an MQTT bridge.
 *
 * A number that can be `null` is stored as its value plus one, or 0 for `null`. commands.ts describes the
 * fields.
 */

import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { readLetter, writeLetter } from "../dead-letters/letter-codec.ts";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../message-codec.ts";
import {
  ACK_OUTCOMES,
  type AckCommand,
  type BuryCommand,
  type ClaimPushCommand,
  type DeleteConsumerCommand,
  ENDPOINT_STATES,
  type EraseLettersCommand,
  type FillCommand,
  type FillLanesCommand,
  type JobAcknowledgement,
  type JobSource,
  type MarkBacklogCommand,
  type PullCommand,
  type PutConsumerCommand,
  type ReceiveCommand,
  type ReportPushCommand,
  type SteerJobCommand,
} from "./commands.ts";
import {
  readConsumerSettings,
  readJobSource,
  writeConsumerSettings,
  writeJobSource,
} from "./consumer-values.ts";

const FIRST_BYTE = 0x38;
const PAUSES = [null, false, true] as const;
const ACTIONS = ["redrive", "discard"] as const;
const TARGETS = ["job", "letter", "letters"] as const;
/** The flag bits of an encoded `fill` command. */
const REDRIVE = 1;
const HAS_AS_OF = 2;
/** The flag bits of an encoded `put` command are `REDRIVE` and this one. */
const HAS_SKIPPED = 2;
/** The flag bits of an encoded `mark` command. */
const FULL = 1;
const HAS_LOST = 2;

export const PUT_CONSUMER_CODEC: CommandCodec<PutConsumerCommand> = {
  code: [FIRST_BYTE, 0],
  write: writePut,
  read: readPut,
};

export const DELETE_CONSUMER_CODEC: CommandCodec<DeleteConsumerCommand> = {
  code: [FIRST_BYTE, 1],
  write: (writer, { consumer }) => writer.varint(consumer),
  read: (reader) => ({ kind: "delete-consumer", consumer: reader.varint() }),
};

export const PULL_CODEC: CommandCodec<PullCommand> = {
  code: [FIRST_BYTE, 2],
  write(writer, { consumer, pull, max, waitMs }) {
    for (const value of [consumer, pull, max, waitMs]) writer.varint(value);
  },
  read: (reader) => ({
    kind: "pull",
    consumer: reader.varint(),
    pull: reader.varint(),
    max: reader.varint(),
    waitMs: reader.varint(),
  }),
};

export const ACK_CODEC: CommandCodec<AckCommand> = {
  code: [FIRST_BYTE, 3],
  write(writer, { consumer, acks }) {
    writer.varint(consumer);
    writer.varint(acks.length);
    for (const ack of acks) writeAck(writer, ack);
  },
  read: (reader) => ({ kind: "ack", consumer: reader.varint(), acks: reader.list(readAck) }),
};

export const FILL_CODEC: CommandCodec<FillCommand> = {
  code: [FIRST_BYTE, 4],
  write: writeFill,
  read: readFill,
};

export const BURY_CODEC: CommandCodec<BuryCommand> = {
  code: [FIRST_BYTE, 5],
  write: writeBury,
  read: (reader) => ({
    kind: "bury",
    consumer: reader.varint(),
    job: reader.varint(),
    letter: readLetter(reader),
  }),
};

export const ERASE_LETTERS_CODEC: CommandCodec<EraseLettersCommand> = {
  code: [0x90, 2],
  write: (writer, { prefix }) => writer.text(prefix),
  read: (reader) => ({ kind: "erase-letters", prefix: reader.text() }),
};

export const CLAIM_PUSH_CODEC: CommandCodec<ClaimPushCommand> = {
  code: [FIRST_BYTE, 6],
  write: (writer, { consumer }) => writer.varint(consumer),
  read: (reader) => ({ kind: "claim-push", consumer: reader.varint() }),
};

export const REPORT_PUSH_CODEC: CommandCodec<ReportPushCommand> = {
  code: [FIRST_BYTE, 7],
  write(writer, { consumer, revision, endpoint, reason }) {
    writer.varint(consumer);
    writer.varint(revision);
    writer.byte(ENDPOINT_STATES.indexOf(endpoint));
    writer.text(reason);
  },
  read: (reader) => ({
    kind: "report-push",
    consumer: reader.varint(),
    revision: reader.varint(),
    endpoint: reader.oneOf(ENDPOINT_STATES),
    reason: reader.text(),
  }),
};

const RECEIVE_AUTO_CREATE = 1;
const RECEIVE_STATE_REPORT = 2;

export const RECEIVE_CODEC: CommandCodec<ReceiveCommand> = {
  code: [FIRST_BYTE, 8],
  write(writer, { consumer, topic, autoCreate, message, isStateReport }) {
    writer.varint(consumer);
    writer.text(topic);
    writer.byte((autoCreate ? RECEIVE_AUTO_CREATE : 0) | (isStateReport ? RECEIVE_STATE_REPORT : 0));
    encodeOutgoingMessage(writer, message);
  },
  read(reader) {
    const consumer = reader.varint();
    const topic = reader.sharedText();
    const flags = reader.byte();
    if (flags > RECEIVE_AUTO_CREATE + RECEIVE_STATE_REPORT) throw reader.malformed("unknown flag");
    const autoCreate = (flags & RECEIVE_AUTO_CREATE) !== 0;
    const message = decodeOutgoingMessage(reader);
    const command: ReceiveCommand = { kind: "receive", consumer, topic, autoCreate, message };
    return (flags & RECEIVE_STATE_REPORT) === 0 ? command : { ...command, isStateReport: true };
  },
};

export const FILL_LANES_CODEC: CommandCodec<FillLanesCommand> = {
  code: [FIRST_BYTE, 9],
  write: writeLanes,
  read: readLanes,
};

export const STEER_JOB_CODEC: CommandCodec<SteerJobCommand> = {
  code: [FIRST_BYTE, 10],
  write: writeSteer,
  read: (reader) => ({
    kind: "steer-job",
    consumer: reader.varint(),
    action: reader.oneOf(ACTIONS),
    target: readTarget(reader),
  }),
};

export const MARK_BACKLOG_CODEC: CommandCodec<MarkBacklogCommand> = {
  code: [FIRST_BYTE, 11],
  write(writer, { consumer, isFull, lost }) {
    writer.varint(consumer);
    writer.byte((isFull ? FULL : 0) | (lost === undefined ? 0 : HAS_LOST));
    if (lost !== undefined) writer.varint(lost);
  },
  read(reader) {
    const consumer = reader.varint();
    const flags = reader.byte();
    if (flags >= 2 * HAS_LOST) throw reader.malformed("unknown flag");
    const lost = (flags & HAS_LOST) !== 0 && { lost: reader.varint() };
    return { kind: "mark-backlog", consumer, isFull: (flags & FULL) !== 0, ...lost };
  },
};

function writePut(writer: ByteWriter, command: PutConsumerCommand): void {
  writer.text(command.name);
  writer.varint(command.revision);
  writeConsumerSettings(writer, command.settings);
  writeOptional(writer, command.seek);
  writer.byte(PAUSES.indexOf(command.isPaused));
  writer.byte((command.redrives ? REDRIVE : 0) | (command.skipped === undefined ? 0 : HAS_SKIPPED));
  if (command.skipped !== undefined) writer.varint(command.skipped);
}

function readPut(reader: ByteReader): PutConsumerCommand {
  const fields = {
    name: reader.text(),
    revision: reader.varint(),
    settings: readConsumerSettings(reader),
    seek: readOptional(reader),
    isPaused: reader.oneOf(PAUSES),
  };
  const flags = reader.byte();
  if (flags >= 2 * HAS_SKIPPED) throw reader.malformed("unknown flag");
  const skipped = (flags & HAS_SKIPPED) === 0 ? {} : { skipped: reader.varint() };
  return { kind: "put-consumer", ...fields, redrives: (flags & REDRIVE) !== 0, ...skipped };
}

function hasReason(outcome: JobAcknowledgement["outcome"]): boolean {
  return outcome === "retry" || outcome === "dead" || outcome === "failed";
}

function writeAck(writer: ByteWriter, { job, lease, outcome, afterMs, reason }: JobAcknowledgement): void {
  writer.varint(job);
  writer.varint(lease);
  writer.byte(ACK_OUTCOMES.indexOf(outcome));
  if (!hasReason(outcome)) return;
  writeOptional(writer, afterMs);
  writer.text(reason);
}

function readAck(reader: ByteReader): JobAcknowledgement {
  const job = reader.varint();
  const lease = reader.varint();
  const outcome = reader.oneOf(ACK_OUTCOMES);
  if (!hasReason(outcome)) return { job, lease, outcome, afterMs: null, reason: "" };
  return { job, lease, outcome, afterMs: readOptional(reader), reason: reader.text() };
}

function writeFill(writer: ByteWriter, command: FillCommand): void {
  writer.varint(command.consumer);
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

function readFill(reader: ByteReader): FillCommand {
  const consumer = reader.varint();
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

function writeLanes(writer: ByteWriter, { consumer, revision, hasLoss, lanes }: FillLanesCommand): void {
  writer.varint(consumer);
  writer.varint(revision);
  writer.byte(Number(hasLoss));
  writer.varint(lanes.length);
  for (const { bookmark, through, jobs } of lanes) {
    writer.varint(bookmark);
    writer.varint(through);
    writeJobs(writer, jobs);
  }
}

function readLanes(reader: ByteReader): FillLanesCommand {
  return {
    kind: "fill-lanes",
    consumer: reader.varint(),
    revision: reader.varint(),
    hasLoss: reader.flag(),
    lanes: reader.list(() => ({
      bookmark: reader.varint(),
      through: reader.varint(),
      jobs: reader.list(readJobSource),
    })),
  };
}

function writeSteer(writer: ByteWriter, { consumer, action, target }: SteerJobCommand): void {
  writer.varint(consumer);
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

function writeBury(writer: ByteWriter, { consumer, job, letter }: BuryCommand): void {
  writer.varint(consumer);
  writer.varint(job);
  writeLetter(writer, letter);
}

function writeOptional(writer: ByteWriter, value: number | null): void {
  writer.varint(value === null ? 0 : value + 1);
}

function readOptional(reader: ByteReader): number | null {
  const value = reader.varint();
  return value === 0 ? null : value - 1;
}
