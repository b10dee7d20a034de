import type { ByteReader } from "./byte-reader.ts";
import type { ByteWriter } from "./byte-writer.ts";

/**
 * What the encoder remembers about the commands already written to a batch, which becomes one Raft log entry.
 * For example, a publish can omit its topic if the previous publish in the batch had the same one.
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
   * An encoded command starts with a byte that identifies its type. Some types use spare bits of that byte
   * for flags, and this is the mask of those bits. `write` sets them with `ByteWriter.addFlags`. Types that
   * are identified by two bytes cannot have such flags.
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
