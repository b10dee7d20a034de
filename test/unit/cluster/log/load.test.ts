/** Tests asynchronous reads of old entries, on the real disk. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { segmentName } from "../../../../cluster/log/segment-file.ts";
import { SegmentLog } from "../../../../cluster/log/segment-log.ts";
import type { Disk } from "../../../../common/disk.ts";
import { nodeDisk } from "../../../../common/node-disk.ts";
import { entry, marker, plain, readAll } from "../../contracts/log-store.contract.ts";

/** Returns a log with 41 entries in several segments. Each frame overwrites the last entry of the previous one. */
async function filled(beforeRead = async (): Promise<unknown> => undefined) {
  const dir = await mkdtemp(join(tmpdir(), "jangada-load-"));
  const blocked = vi.fn();
  const open: Disk["open"] = async (path, mode) => {
    const file = await nodeDisk.open(path, mode);
    const [read, readSync] = [file.read.bind(file), file.readSync.bind(file)];
    file.read = (target, at) => beforeRead().then(() => read(target, at));
    file.readSync = (target, at) => blocked() ?? readSync(target, at);
    return file;
  };
  const log = new SegmentLog({
    dir,
    group: 0,
    segmentBytes: 4096,
    cacheBytesMax: 500,
    durability: "os",
    disk: { ...nodeDisk, open },
  });
  onTestFinished(() => log.close().then(() => rm(dir, { recursive: true })));
  await log.open();
  for (let first = 1; first < 40; first += 2)
    await log.append({ entries: [0, 1, 2].map((nth) => entry(first + nth, first, "x".repeat(200))) });
  return { log, dir, blocked };
}

test.each([1, 1_500, 1e6])(
  "loading the log in batches of %i bytes returns all its entries without a blocking read",
  async (bytes) => {
    const { log, blocked } = await filled();
    const all = readAll(log);
    blocked.mockClear();
    for (const { index } of all) {
      const loaded = await log.load(index, bytes);
      expect(plain(loaded)).toEqual(plain(all.slice(index - 1, index - 1 + Math.max(1, loaded.length))));
      expect((loaded.length - 3) * 200).toBeLessThan(bytes);
    }
    expect(blocked).not.toHaveBeenCalled();
    expect([log.isCached(40), log.isCached(41)]).toEqual([false, true]);
    expect([log.bytes(1), log.bytes(21) * 2, log.bytes(42)]).toEqual([log.bytes(), log.bytes(), 0]);
  },
);

test("loading entries succeeds even if their segment is compacted meanwhile", async () => {
  const { log } = await filled(() => nodeDisk.idle(50));
  const expected = plain(log.entries(1, 2, 1e6));
  const [loaded] = await Promise.all([log.load(1, 1), log.compact(marker(39, 39))]);
  expect(plain(loaded)).toEqual(expected);
  await expect(log.load(1, 1)).rejects.toMatchObject({ code: "log_compacted" });
});

test("loading a damaged entry fails with log_corrupt", async () => {
  const { log, dir } = await filled();
  const path = join(dir, segmentName(1));
  const bytes = await readFile(path);
  bytes[bytes.indexOf("xxxxxxxx")] = 0;
  await writeFile(path, bytes);
  await expect(log.load(1, 1)).rejects.toMatchObject({ code: "log_corrupt" });
});
