/**
 * Encodes commands into envelopes. Each command is encoded when it is added, so the caller can reuse its
 * payload buffer immediately. The sequence number and time are filled in at the end.
 */

import { ByteWriter } from "../base/codec/byte-writer.js";
import { FatalError } from "../base/errors.js";
import { sinceOfActor, writeActor } from "../state-machine/access/codec.js";
import { DEADLINES_SINCE, FIRST_CLUSTER_VERSION } from "../state-machine/cluster-version.js";
import type { Command, CommandActor, Deadline, PublishCommand } from "../state-machine/command.js";
import { PUBLISH_RULES, rulesOf } from "../state-machine/features.js";
import * as format from "./format.js";

const DEFAULT_CAPACITY_HINT = 64 * 1024;

/**
 * A reusable encoder for envelopes (batches of commands). For each envelope, call `begin`, then `add` for
 * each command, then `finish`.
 */
export class EnvelopeEncoder {
  readonly #writer: ByteWriter;
  #count = 0;
  #begun = false;
  /** The lowest cluster version that supports everything added to the envelope so far. */
  #clusterVersion = FIRST_CLUSTER_VERSION;
  readonly #soFar: { lastTopic: string | null; hasDeadline: boolean } = {
    lastTopic: null,
    hasDeadline: false,
  };
  #lastActor: CommandActor | null = null;

  /** `capacityHint` is the initial buffer size in bytes. The buffer grows for larger envelopes. */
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

  /**
   * Starts a new envelope, discarding any unfinished one. `origin` identifies the proposer, and has at most
   * 128 characters.
   */
  begin(origin: string, incarnation: number, deadline?: Deadline): void {
    if (origin.length > format.ORIGIN_LENGTH_MAX) throw new FatalError("invalid_command", "origin too long");
    const writer = this.#writer;
    writer.rewind(0);
    this.#count = 0;
    this.#soFar.lastTopic = null;
    this.#lastActor = null;
    writer.skip(format.HEADER_BYTES);
    this.#clusterVersion = FIRST_CLUSTER_VERSION;
    writer.byteAt(format.FLAGS_AT, 0);
    writer.uint64At(format.INCARNATION_AT, incarnation);
    this.#soFar.hasDeadline = deadline !== undefined;
    if (deadline !== undefined) {
      this.#clusterVersion = DEADLINES_SINCE;
      writer.skip(format.DEADLINE_BYTES);
      writer.byteAt(format.FLAGS_AT, format.HAS_DEADLINE | (deadline.follows ? format.FOLLOWS : 0));
      writer.uint64At(format.DEADLINE_AT, deadline.atMs);
      writer.uint64At(format.LAG_AT, 0);
    }
    writer.text(origin);
    this.#begun = true;
  }

  /**
   * Appends a command, copying its payloads, and returns the envelope's size so far. Throws `FatalError` with
   * code `invalid_command` for a publish without messages or a number out of range (by default, not a
   * non-negative safe integer). The envelope is then left unchanged.
   */
  add(command: Command): number {
    if (!this.#begun) throw new FatalError("invalid_command", "an envelope has to be begun first");
    const before = this.#writer.length;
    try {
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
   * Completes the envelope and returns it in an exact-size buffer that the caller owns. Call `begin` before
   * the next `add`.
   */
  finish(sequence: number, timeMs: number): Uint8Array {
    if (!this.#begun) throw new FatalError("invalid_command", "an envelope has to be begun first");
    const writer = this.#writer;
    writer.byteAt(0, format.envelopeVersionOf(this.#clusterVersion));
    writer.uint32At(format.COUNT_AT, this.#count);
    writer.uint64At(format.SEQUENCE_AT, sequence);
    writer.uint64At(format.TIME_AT, timeMs);
    this.#begun = false;
    this.#count = 0;
    return writer.take();
  }

  #encode(command: Command): void {
    const { codec, since } = rulesOf(command);
    for (const byte of codec.code) this.#writer.byte(byte);
    codec.write(this.#writer, command, this.#soFar);
    this.#clusterVersion = Math.max(this.#clusterVersion, since(command));
  }

  /**
   * Encodes a publish command. This hot path uses `PUBLISH_RULES` directly instead of looking up the codec.
   */
  #encodePublish(command: PublishCommand): void {
    const { codec, since } = PUBLISH_RULES;
    this.#writer.byte(codec.code[0]);
    codec.write(this.#writer, command, this.#soFar);
    this.#clusterVersion = Math.max(this.#clusterVersion, since(command));
    this.#soFar.lastTopic = command.topic;
  }

  #encodeActor(actor: CommandActor): void {
    const last = this.#lastActor;
    const isSame = last !== null && last.revision === actor.revision && last.identity === actor.identity;
    this.#writer.byte(isSame ? format.SAME_ACTOR : format.ACTOR);
    if (!isSame) writeActor(this.#writer, actor);
    this.#clusterVersion = Math.max(this.#clusterVersion, sinceOfActor(actor));
  }
}
