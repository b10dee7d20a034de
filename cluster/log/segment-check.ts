/** Checks an open segment of the log as the next start would, without blocking and at the caller's pace. */
import { type Disk, type Pace, readFully } from "../../common/disk.js";
import { bodyChecks, FRAME_HEADER_BYTES, readFrameHeader } from "./frame.js";
import type { SegmentFile } from "./segment-file.js";
import { decodeHeader } from "./segment-header.js";

const READ_BYTES = 256 * 1024;

/** Opens the file by its name, because the log's descriptor would hide that it is missing. May reject with `log_corrupt` too. */
export async function isSoundSegment(disk: Disk, segment: SegmentFile, pace: Pace): Promise<boolean> {
  const { path, seed, headerBytes, capacity, end } = segment;
  const file = await disk.open(path, "read");
  let from = 0;
  let window = Buffer.alloc(0);
  const read = async (at: number, length: number): Promise<Buffer> => {
    if (at + length > from + window.length) {
      [from, window] = [at, Buffer.alloc(Math.max(length, Math.min(READ_BYTES, end - at)))];
      await pace(await readFully(file, window, at));
    }
    return window.subarray(at - from, at - from + length);
  };
  try {
    const header = await read(0, headerBytes);
    decodeHeader(path, (bytes) => header.subarray(0, bytes));
    for (let at = headerBytes; at < end; ) {
      const frame = readFrameHeader(await read(at, FRAME_HEADER_BYTES), 0, seed);
      at += FRAME_HEADER_BYTES;
      if (frame === null || !bodyChecks(await read(at, frame.bodyBytes), frame, seed)) return false;
      at += frame.bodyBytes;
    }
    return (await file.size()) >= capacity;
  } finally {
    await file.close();
  }
}
