/** Encodes the content of a dead letter in a command, or the fact that its message is no longer stored. */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { readContent, writeContent } from "../message-codec.ts";
import { readPublisher, writePublisher } from "../publisher-codec.ts";
import type { Letter } from "./letter-format.ts";

/** What follows the first byte. The order is part of the stored format. */
const LETTER_KINDS = ["none", "content", "content and publisher"] as const;

export function writeLetter(writer: ByteWriter, letter: Letter | null): void {
  if (letter === null) {
    writer.byte(LETTER_KINDS.indexOf("none"));
    return;
  }
  const { publisher } = letter;
  writer.byte(LETTER_KINDS.indexOf(publisher === undefined ? "content" : "content and publisher"));
  writeContent(writer, letter);
  if (publisher !== undefined) writePublisher(writer, publisher);
}

export function readLetter(reader: ByteReader): Letter | null {
  const kind = reader.oneOf(LETTER_KINDS);
  if (kind === "none") return null;
  const content = readContent(reader);
  if (kind === "content") return content;
  const publisher = readPublisher(reader);
  if (publisher === null) throw reader.malformed("no publisher");
  return { ...content, publisher };
}
