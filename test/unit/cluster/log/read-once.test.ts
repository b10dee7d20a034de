/** Tests how many bytes the log reads from disk when one record is larger than the requested batch. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { EntryKind } from "../../../../cluster/base/types.ts";
import { SegmentLog } from "../../../../cluster/log/segment-log.ts";
import type { Disk } from "../../../../common/disk.ts";
import { nodeDisk } from "../../../../common/node-disk.ts";

const RECORD_BYTES = 16_000_000;
const BATCH_BYTES = 700_000;

/** Wraps the real disk so that the size of each read is added to `reads`. */
function countingDisk(reads: number[]): Disk {
  const open: Disk["open"] = async (path, mode) => {
    const file = await nodeDisk.open(path, mode);
    const [read, readSync] = [file.read.bind(file), file.readSync.bind(file)];
    const count = (bytes: number): number => {
      reads.push(bytes);
      return bytes;
    };
    file.read = (target, at) => read(target, at).then(count);
    file.readSync = (target, at) => count(readSync(target, at));
    return file;
  };
  return { ...nodeDisk, open };
}

test.each([4_000, 500_000, 4_000_000])(
  "a 16 MB log record with entries of %i bytes is read from disk only once, in batches",
  async (entryBytes) => {
    const dir = await mkdtemp(join(tmpdir(), "jangada-read-once-"));
    const reads: number[] = [];
    const disk = countingDisk(reads);
    const options = { dir, group: 0, segmentBytes: 4096, cacheBytesMax: 0, durability: "os", disk } as const;
    let log = new SegmentLog(options);
    onTestFinished(() => log.close().then(() => rm(dir, { recursive: true })));
    const entries = Array.from({ length: RECORD_BYTES / entryBytes }, (_, nth) => ({
      term: 1,
      index: nth + 1,
      kind: EntryKind.Command,
      data: Buffer.alloc(entryBytes, `${nth},`),
    }));
    const toApply = (lo: number) => log.entries(lo, entries.length + 1, BATCH_BYTES);
    const toSend = (lo: number) => log.load(lo, BATCH_BYTES);

    async function expectEachReadsOnce(): Promise<void> {
      for (const read of [toApply, toSend]) {
        reads.length = 0;
        for (let done = 0; done < entries.length;) {
          const batch = await read(done + 1);
          expect(batch.every(({ data }, nth) => entries[done + nth]!.data.equals(data))).toBe(true);
          done += batch.length;
        }
        expect(reads.reduce((sum, bytes) => sum + bytes)).toBe(RECORD_BYTES);
        expect(Math.max(...reads)).toBeLessThanOrEqual(Math.max(BATCH_BYTES, entryBytes));
      }
    }

    await log.open();
    await log.append({ entries });
    await expectEachReadsOnce();
    await log.close();
    log = new SegmentLog(options);
    await log.open();
    await expectEachReadsOnce();
  },
);
