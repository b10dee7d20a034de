import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";

/**
 * The context for encoding the next command of a batch that becomes one Raft log entry. A command's encoding
 * can depend on what the batch already contains.
 */
export interface EnvelopeSoFar {
  /** The topic of the previous publish command in the batch being encoded, or `null` if there is none. */
  readonly lastTopic: string | null;
  readonly hasDeadline: boolean;
}

export interface CommandCodec<Command> {
  /**
   * The one or two bytes that identify this type of command in a Raft log entry. They precede the command's
   * fields. The caller writes and reads these bytes, so `write` and `read` handle only the fields.
   */
  readonly code: readonly [first: number] | readonly [first: number, second: number];
  /**
   * The mask of the bits in the command's first byte that hold flags instead of the command's type. Only
   * commands with a one-byte type code can have such flags. `write` sets them with `ByteWriter.addFlags`.
   */
  readonly flagBits?: number;
  /** Encodes the command. Throws `FatalError` with code `invalid_command` if a number is out of range. */
  readonly write: (writer: ByteWriter, command: Command, envelope: EnvelopeSoFar) => void;
  /**
   * Decodes one command of a batch from `reader`. `first` is the command's first byte, already consumed,
   * which holds its type and any flags. `lastTopic` is the topic of the previous publish in the batch, if
   * any.
   */
  readonly read: (reader: ByteReader, first: number, lastTopic: string | null) => Command;
}
