import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";

/**
 * The state of the envelope (the encoded batch of commands) that can affect how the next command is encoded.
 */
export interface EnvelopeSoFar {
  /** The topic of the previous publish command in the envelope, or `null` if there is none. */
  readonly lastTopic: string | null;
  readonly hasDeadline: boolean;
}

export interface CommandCodec<Command> {
  /**
   * The unique one- or two-byte type code that precedes the command. The envelope's encoder and decoder
   * handle it, not `write` and `read`.
   */
  readonly code: readonly [first: number] | readonly [first: number, second: number];
  /**
   * The mask of the bits in a one-byte type code that carry the command's flags. `write` sets them with
   * `ByteWriter.addFlags`.
   */
  readonly flagBits?: number;
  /** Encodes the command. Throws `FatalError` with code `invalid_command` if a number is out of range. */
  readonly write: (writer: ByteWriter, command: Command, envelope: EnvelopeSoFar) => void;
  /** Decodes the command. `first` is the first byte of its type code, including the flag bits. */
  readonly read: (reader: ByteReader, first: number, lastTopic: string | null) => Command;
}
