/**
 * Encodes a message's publisher in a message file: its length as a varint, and then the encoding of
 * publisher-codec.ts. The length lets a reader skip or copy a publisher without decoding it.
 */
import { ByteReader } from "../../../base/codec/byte-reader.ts";
import { ByteWriter } from "../../../base/codec/byte-writer.ts";
import { type Publisher, publisherBytes } from "../../../state-machine/publisher.ts";
import { readPublisher, writePublisher } from "../../../state-machine/publisher-codec.ts";
import { UTF8_BYTES_PER_UNIT, writeVarint } from "./varints.ts";

/** The stored size of "no publisher": its length, and one byte. */
const NONE_BYTES = 2;
const scratch = new ByteWriter(1024);

/** Returns an upper bound on what `writeStoredPublisher` writes. */
export function storedPublisherBytesMax(publisher: Publisher | null): number {
  return NONE_BYTES + UTF8_BYTES_PER_UNIT * publisherBytes(publisher);
}

/** Writes a publisher at `start`, and returns the end offset. */
export function writeStoredPublisher(bytes: Buffer, start: number, publisher: Publisher | null): number {
  scratch.rewind(0);
  writePublisher(scratch, publisher);
  return scratch.copyTo(bytes, writeVarint(bytes, start, scratch.length));
}

/** Decodes the publisher whose encoding, without the length, is in `bytes` from `start` to `end`. */
export function decodeStoredPublisher(bytes: Buffer, start: number, end: number): Publisher | null {
  return start === end ? null : readPublisher(new ByteReader(bytes.subarray(start, end), "store_corrupt"));
}
