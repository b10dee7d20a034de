/**
 * Checks a file of the Raft log for corruption while the node is running. It verifies the file's size, its
 * header and the checksums of its frames. The reads are asynchronous, and throttled by the caller.
 */
import { type Disk, type Pace, readFully } from "../../common/disk.js";
import { FRAME_HEADER_BYTES, isBodyIntact, readFrameHeader } from "./frame.js";
import type { SegmentFile } from "./segment-file.js";
import { decodeHeader } from "./segment-header.js";

const READ_BYTES = 256 * 1024;

/**
 * Returns whether a log segment is intact, or rejects with `log_corrupt` if its header is not. Reopens the
 * file by path, because the log's open descriptor would not reveal that the file was deleted.
 */
export async function isLogSegmentIntact(disk: Disk, segment: SegmentFile, pace: Pace): Promise<boolean> {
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
      if (frame === null || !isBodyIntact(await read(at, frame.bodyBytes), frame, seed)) return false;
      at += frame.bodyBytes;
    }
    return (await file.size()) >= capacity;
  } finally {
    await file.close();
  }
}
