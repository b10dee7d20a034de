/**
 * Reads and writes newline-delimited JSON (NDJSON). Splitting a body returns views of it, without copying.
 */

import { limits } from "../../../base/limits/limits.ts";

const CR = 13;
const LF = 10;

/** The heartbeat of an NDJSON stream. */
export const BLANK_LINE = "\n";

function isBlank(bytes: Uint8Array, start: number, end: number): boolean {
  for (let i = start; i < end; i += 1) {
    const byte = bytes[i];
    if (byte !== 32 && byte !== 9 && byte !== CR) return false;
  }
  return true;
}

/** The UTF-8 byte order mark that Windows programs write. It is stripped from the first line. */
const UTF8_MARK = Buffer.from([0xef, 0xbb, 0xbf]);

/**
 * Whether a body is UTF-16, as PowerShell's `>` writes it: a byte order mark followed by an ASCII character.
 */
export function isUtf16(body: Buffer): boolean {
  const [first, second, third, fourth] = body;
  return (
    (first === 0xff && second === 0xfe && fourth === 0) || (first === 0xfe && second === 0xff && third === 0)
  );
}

/** Returns an upper bound on the number of lines in a body. */
export function countLines(body: Buffer): number {
  let lines = 1;
  for (let at = body.indexOf(LF); at !== -1 && lines < limits.batchMessagesMax; at = body.indexOf(LF, at + 1))
    lines += 1;
  return lines;
}

/**
 * Splits a body into lines, removing the line endings (LF or CRLF) and skipping blank lines. Returns `null`
 * if there are more than `linesMax` lines.
 */
export function splitLines(body: Buffer, linesMax: number): Buffer[] | null {
  const lines: Buffer[] = [];
  const begins = body.subarray(0, UTF8_MARK.length).equals(UTF8_MARK) ? UTF8_MARK.length : 0;
  for (let start = begins; start < body.length;) {
    const found = body.indexOf(LF, start);
    const next = found === -1 ? body.length : found;
    const end = next > start && body[next - 1] === CR ? next - 1 : next;
    if (!isBlank(body, start, end)) {
      if (lines.length === linesMax) return null;
      lines.push(body.subarray(start, end));
    }
    start = next + 1;
  }
  return lines;
}

/**
 * Returns the NDJSON line which tells a streaming client that retention deleted messages between the event
 * ids `after` and `resumedAt`. If the stream covers several topics, messages from that range that were not
 * deleted may still follow.
 */
export function gapLine(after: string, resumedAt: string, nothingLeft = false): string {
  return `{"gap":${gapJson(after, resumedAt, nothingLeft)}}\n`;
}

export function gapJson(after: string, resumedAt: string, nothingLeft: boolean): string {
  return JSON.stringify({ after, resumedAt, ...(nothingLeft && { nothingLeft }) });
}

/**
 * Returns the NDJSON line that follows the last message of a stream with `until=end`. A client that
 * reconnects with the cursor `id` gets a 204 response.
 */
export function endLine(topic: string, id: string): string {
  return `{"end":{"topic":${JSON.stringify(topic)},"id":"${id}"}}\n`;
}

/** Returns the NDJSON line which reports that the topic was deleted. It is the stream's last line. */
export function deletedLine(topic: string): string {
  return `{"deleted":{"topic":${JSON.stringify(topic)}}}\n`;
}
