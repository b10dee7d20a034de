/**
 * Checks a file of the Raft log for corruption while the node is running. It verifies the file's size, its
 * header and the checksums of its frames. The reads are asynchronous, and throttled by the caller.
 */
import { type Disk, type Pace, readFully } from "../../common/disk.ts";
import { FRAME_HEADER_BYTES, isBodyIntact, readFrameHeader } from "./frame.ts";
import type { SegmentFile } from "./segment-file.ts";
import { decodeHeader } from "./segment-header.ts";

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
  // Await only real reads. A segment can have many small frames, and each `await` allocates.
  const has = (at: number, length: number): boolean => at + length <= from + window.length;
  const load = async (at: number, length: number): Promise<void> => {
    from = at;
    window = Buffer.alloc(Math.max(length, Math.min(READ_BYTES, end - at)));
    await pace(await readFully(file, window, at));
  };
  try {
    await load(0, headerBytes);
    const header = window.subarray(0, headerBytes);
    decodeHeader(path, (bytes) => header.subarray(0, bytes));
    for (let at = headerBytes; at < end;) {
      if (!has(at, FRAME_HEADER_BYTES)) await load(at, FRAME_HEADER_BYTES);
      const frame = readFrameHeader(window, at - from, seed);
      if (frame === null) return false;
      at += FRAME_HEADER_BYTES;
      if (!has(at, frame.bodyBytes)) await load(at, frame.bodyBytes);
      if (!isBodyIntact(window.subarray(at - from, at - from + frame.bodyBytes), frame, seed)) return false;
      at += frame.bodyBytes;
    }
    return (await file.size()) >= capacity;
  } finally {
    await file.close();
  }
}
