/**
 * Decodes the batch of commands (the envelope) in a Raft log entry. The bytes are treated as untrusted even
 * though a cluster member wrote them: any input yields either a batch or a clear error, in linear time.
 */

import { ByteReader } from "../base/codec/byte-reader.ts";
import { FatalError } from "../base/errors.ts";
import { readActor } from "../state-machine/access/codec.ts";
import { NEWEST_CLUSTER_VERSION } from "../state-machine/cluster-version.ts";
import type { Command, CommandActor, Deadline, Envelope } from "../state-machine/command.ts";
import { COMMAND_RULES, PUBLISH_RULES } from "../state-machine/features.ts";
import {
  ADMISSION_SINCE,
  DEADLINES_SINCE,
  PUBLISHERS_SINCE,
  SCHEMAS_SINCE,
} from "../state-machine/replay-rules.ts";
import { readViolation } from "../state-machine/schemas/codec.ts";
import type { Violation } from "../state-machine/schemas/commands.ts";
import { type EncodedActor, encodeActor, isAnonymous } from "./anonymous-actor.ts";
import { codeTable } from "./code-table.ts";
import * as format from "./format.ts";

/**
 * The size of the shortest encoded command. The decoder uses it to reject a log entry that claims to contain
 * more commands than could fit in its bytes.
 */
const COMMAND_BYTES_MIN = 1;

const CODES = codeTable(COMMAND_RULES.map(({ codec }) => codec));

/** The anonymous actor that was decoded last. An actor never changes, so all batches may share the object. */
let lastAnonymous: EncodedActor | null = null;

/**
 * Decodes the output of `EnvelopeEncoder`. Payloads are views of `bytes`, which must not change afterwards.
 * Throws `FatalError` `invalid_command` for malformed bytes, `command_version` for those of a newer version.
 */
export function decodeEnvelope(bytes: Uint8Array): Envelope {
  const reader = new ByteReader(bytes, "invalid_command");
  const version = reader.byte();
  if (version > NEWEST_CLUSTER_VERSION) {
    throw new FatalError(
      "command_version",
      `the log holds commands of version ${version}, this node reads up to ${NEWEST_CLUSTER_VERSION}: start a newer release`,
    );
  }
  const allFlags = reader.byte();
  // The format versions that introduced these flags equal their cluster versions.
  const lacksCapacity = version >= ADMISSION_SINCE && (allFlags & format.LACKS_CAPACITY) !== 0;
  const recordsPublishers = version >= PUBLISHERS_SINCE && (allFlags & format.RECORDS_PUBLISHERS) !== 0;
  const hasRevision = version >= SCHEMAS_SINCE && (allFlags & format.HAS_SCHEMA_REVISION) !== 0;
  const flags =
    allFlags &
    ~(hasRevision ? format.HAS_SCHEMA_REVISION : 0) &
    ~(lacksCapacity ? format.LACKS_CAPACITY : 0) &
    ~(recordsPublishers ? format.RECORDS_PUBLISHERS : 0);
  const hasDeadline =
    version >= DEADLINES_SINCE &&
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
  const schemaRevision = hasRevision ? reader.varint() : 0;
  if (count * COMMAND_BYTES_MIN > reader.remaining) throw reader.malformed("count too large");
  const commands = decodeCommands(reader, count);
  const envelope: { -readonly [Field in keyof Envelope]: Envelope[Field] } = hasDeadline
    ? { origin, incarnation, sequence, timeMs, commands, lagMs, deadline: deadlineOf(atMs, flags) }
    : { origin, incarnation, sequence, timeMs, commands };
  if (lacksCapacity) envelope.lacksCapacity = true;
  if (recordsPublishers) envelope.recordsPublishers = true;
  if (hasRevision) envelope.schemaRevision = schemaRevision;
  return envelope;
}

function deadlineOf(atMs: number, flags: number): Deadline {
  const follows = (flags & format.FOLLOWS) !== 0;
  return (flags & format.OUTLIVED_LEADER) === 0
    ? { atMs, follows }
    : { atMs, follows, hasOutlivedLeader: true };
}

function decodeCommands(reader: ByteReader, count: number): Command[] {
  const commands: Command[] = new Array(count);
  let lastTopic: string | null = null;
  let actor: CommandActor | undefined;
  for (let i = 0; i < count; i += 1) {
    const marker = reader.byte();
    const cannotBeTold = marker === format.CANNOT_BE_TOLD;
    const lead = cannotBeTold ? reader.byte() : marker;
    const violation = lead === format.VIOLATION ? readViolation(reader) : undefined;
    const first = violation === undefined ? lead : reader.byte();
    const hasActor = first === format.ACTOR || first === format.SAME_ACTOR;
    if (first === format.ACTOR) actor = decodeActor(reader);
    const command = decodeCommand(reader, hasActor ? reader.byte() : first, lastTopic);
    if (hasActor) {
      if (actor === undefined) throw reader.malformed("no actor before");
      (command as { actor?: CommandActor }).actor = actor;
    }
    if (cannotBeTold) (command as { cannotBeTold?: true }).cannotBeTold = true;
    if (violation !== undefined) (command as { violation?: Violation }).violation = violation;
    if (command.kind === "publish") lastTopic = command.topic;
    commands[i] = command;
  }
  reader.end();
  return commands;
}

function decodeActor(reader: ByteReader): CommandActor {
  if (lastAnonymous !== null && reader.skipIfNext(lastAnonymous.bytes)) return lastAnonymous.actor;
  const actor = readActor(reader);
  if (isAnonymous(actor)) lastAnonymous = encodeActor(actor);
  return actor;
}

function decodeCommand(reader: ByteReader, first: number, lastTopic: string | null): Command {
  const found = CODES[first];
  if (found === PUBLISH_RULES.codec) return PUBLISH_RULES.codec.read(reader, first, lastTopic);
  const codec = Array.isArray(found) ? found[reader.byte()] : found;
  if (codec === undefined) throw reader.malformed("unknown command");
  return codec.read(reader, first, lastTopic);
}
