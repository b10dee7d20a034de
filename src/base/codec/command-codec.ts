import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";

/** The parts of an envelope on which the bytes of a command may depend. */
export interface EnvelopeSoFar {
  /** That of the last publish; `null` before the first. */
  readonly lastTopic: string | null;
  readonly hasDeadline: boolean;
}

export interface CommandCodec<Command> {
  /** The one or two bytes that lead the command, and no other. The envelope writes and reads them. */
  readonly code: readonly [first: number] | readonly [first: number, second: number];
  /** The bits of a code of one byte that are the command's own flags. `write` sets them with `ByteWriter.addFlags`. */
  readonly flagBits?: number;
  /** Throws `FatalError` `invalid_command` for a number that is out of range. */
  readonly write: (writer: ByteWriter, command: Command, envelope: EnvelopeSoFar) => void;
  /** `first` is the first byte of the code, with its flags. */
  readonly read: (reader: ByteReader, first: number, lastTopic: string | null) => Command;
}
