/**
 * Encodes a batch of commands (an envelope) as the payload of one Raft log entry. Each command is encoded
 * when it is added, so the caller can reuse its payload buffer immediately. The batch's sequence number and
 * timestamp are filled in at the end.
 */

import { ByteWriter } from "../base/codec/byte-writer.ts";
import { FatalError } from "../base/errors.ts";
import { sinceOfIdentity, writeActor } from "../state-machine/access/codec.ts";
import { BASE_FORMAT_VERSION, REFUSED_LETTERS_SINCE } from "../state-machine/cluster-version.ts";
import type { Command, CommandActor, Deadline, PublishCommand } from "../state-machine/command.ts";
import { PUBLISH_RULES, rulesOf, sinceOfCommand } from "../state-machine/features.ts";
import { SCHEMAS_SINCE } from "../state-machine/replay-rules.ts";
import { writeViolation } from "../state-machine/schemas/codec.ts";
import { type EncodedActor, encodeActor, isAnonymous } from "./anonymous-actor.ts";
import * as format from "./format.ts";

const DEFAULT_CAPACITY_HINT = 64 * 1024;

/**
 * A reusable encoder for envelopes (batches of commands). For each envelope, call `begin`, then `add` for
 * each command, then `finish`.
 */
export class EnvelopeEncoder {
  readonly #writer: ByteWriter;
  #count = 0;
  #begun = false;
  /**
   * The lowest cluster version that supports every command in the current batch. The batch is written in that
   * version's format, so that older nodes can read it.
   */
  #clusterVersion = BASE_FORMAT_VERSION;
  readonly #soFar: { lastTopic: string | null; hasDeadline: boolean } = {
    lastTopic: null,
    hasDeadline: false,
  };
  #lastActor: CommandActor | null = null;
  #anonymous: EncodedActor | null = null;

  /**
   * Creates an encoder for batches of commands. Its buffer starts at `capacityHint` bytes, and grows as
   * needed.
   */
  constructor(capacityHint: number = DEFAULT_CAPACITY_HINT) {
    this.#writer = new ByteWriter(capacityHint);
  }

  /** The number of commands in the batch that is being encoded. */
  get count(): number {
    return this.#count;
  }

  /** The encoded size of the current batch of commands so far, including its header. */
  get bytes(): number {
    return this.#writer.length;
  }

  /**
   * Starts encoding a new batch of commands for the Raft log, discarding any unfinished one. `origin` is the
   * id of the proposing node, in at most 128 characters. `incarnation` is a number that increases whenever
   * that node restarts. The state machine rejects the commands if they reach the log after `deadline`.
   */
  begin(
    origin: string,
    incarnation: number,
    deadline?: Deadline,
    recordsPublishers = false,
    schemaRevision = 0,
  ): void {
    if (origin.length > format.ORIGIN_LENGTH_MAX) throw new FatalError("invalid_command", "origin too long");
    const writer = this.#writer;
    writer.rewind(0);
    this.#count = 0;
    this.#soFar.lastTopic = null;
    this.#lastActor = null;
    writer.skip(format.HEADER_BYTES);
    this.#clusterVersion = BASE_FORMAT_VERSION;
    let flags = 0;
    writer.uint64At(format.INCARNATION_AT, incarnation);
    this.#soFar.hasDeadline = deadline !== undefined;
    if (deadline !== undefined) {
      writer.skip(format.DEADLINE_BYTES);
      flags = format.HAS_DEADLINE | (deadline.follows ? format.FOLLOWS : 0);
      writer.uint64At(format.DEADLINE_AT, deadline.atMs);
      writer.uint64At(format.LAG_AT, 0);
    }
    if (recordsPublishers) flags |= format.RECORDS_PUBLISHERS;
    writer.text(origin);
    if (schemaRevision > 0) {
      this.#clusterVersion = SCHEMAS_SINCE;
      flags |= format.HAS_SCHEMA_REVISION;
      writer.varint(schemaRevision);
    }
    writer.byteAt(format.FLAGS_AT, flags);
    this.#begun = true;
  }

  /**
   * Appends a command to the batch being encoded, copying its payloads, and returns the batch's size in
   * bytes.
   *
   * Throws `FatalError` `invalid_command` for a publish without messages, or for a number that its field
   * cannot hold. Most numeric fields hold non-negative safe integers. The batch is unchanged after an error.
   */
  add(command: Command): number {
    if (!this.#begun) throw new FatalError("invalid_command", "an envelope has to be begun first");
    const before = this.#writer.length;
    try {
      if (command.cannotBeTold) {
        this.#writer.byte(format.CANNOT_BE_TOLD);
        this.#clusterVersion = Math.max(this.#clusterVersion, REFUSED_LETTERS_SINCE);
      }
      if (command.violation !== undefined) {
        this.#writer.byte(format.VIOLATION);
        writeViolation(this.#writer, command.violation);
        this.#clusterVersion = Math.max(this.#clusterVersion, SCHEMAS_SINCE);
      }
      if (command.actor !== undefined) this.#encodeActor(command.actor);
      if (command.kind === "publish") this.#encodePublish(command);
      else this.#encode(command);
    } catch (error) {
      this.#writer.rewind(before);
      throw error;
    }
    if (command.actor !== undefined) this.#lastActor = command.actor;
    this.#count += 1;
    return this.#writer.length;
  }

  /**
   * Completes the batch of commands by writing its sequence number and timestamp into the header. Returns the
   * encoded batch in an exact-size buffer that the caller owns. Call `begin` to start the next batch.
   */
  finish(sequence: number, timeMs: number): Uint8Array {
    if (!this.#begun) throw new FatalError("invalid_command", "an envelope has to be begun first");
    const writer = this.#writer;
    writer.byteAt(0, this.#clusterVersion);
    writer.uint32At(format.COUNT_AT, this.#count);
    writer.uint64At(format.SEQUENCE_AT, sequence);
    writer.uint64At(format.TIME_AT, timeMs);
    this.#begun = false;
    this.#count = 0;
    return writer.take();
  }

  #encode(command: Command): void {
    const { codec } = rulesOf(command);
    for (const byte of codec.code) this.#writer.byte(byte);
    codec.write(this.#writer, command, this.#soFar);
    this.#clusterVersion = Math.max(this.#clusterVersion, sinceOfCommand(command));
  }

  /**
   * Encodes a publish command. Publishing is the hot path, so this method skips the codec lookup that other
   * commands go through.
   */
  #encodePublish(command: PublishCommand): void {
    const { codec } = PUBLISH_RULES;
    this.#writer.byte(codec.code[0]);
    codec.write(this.#writer, command, this.#soFar);
    this.#soFar.lastTopic = command.topic;
  }

  #encodeActor(actor: CommandActor): void {
    const isRepeated = this.#lastActor !== null && isSame(this.#lastActor, actor);
    this.#writer.byte(isRepeated ? format.SAME_ACTOR : format.ACTOR);
    if (isRepeated) return;
    if (isAnonymous(actor)) {
      if (this.#anonymous === null || !isSame(this.#anonymous.actor, actor))
        this.#anonymous = encodeActor(actor);
      this.#writer.encoded(this.#anonymous.bytes);
    } else {
      writeActor(this.#writer, actor);
      this.#clusterVersion = Math.max(this.#clusterVersion, sinceOfIdentity(actor.identity));
    }
  }
}

function isSame(one: CommandActor, other: CommandActor): boolean {
  return one.revision === other.revision && one.identity === other.identity;
}
