/** Tests that a data directory notices a log that was put back from a copy, and nothing else. */
import fs from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, it } from "vitest";
import { SegmentLog } from "../../../cluster/log/segment-log.ts";
import { type DataDirectory, openDataDirectory } from "../../../src/replica/directory/data-directory.ts";
import { LogFileIds } from "../../../src/replica/directory/log-file-ids.ts";
import { encodeIdentity } from "../../../src/replica/directory/node-identity.ts";
import { testDirectory } from "../../support/cleanup.ts";

const SEGMENT = "groups/0/log/0000000001.seg";
const END_MARK = "groups/0/log/end.mark";
const RECORD = "groups/0/file-ids.json";

let root: string;
const path = (name: string): string => join(root, name);

beforeEach(async () => {
  root = testDirectory("file-ids");
  const directory = await open();
  fs.mkdirSync(directory.logDir);
  for (const name of [SEGMENT, END_MARK]) fs.writeFileSync(path(name), "entries");
  await directory.keepHasRun();
  await directory.unlock();
});

function open(): Promise<DataDirectory> {
  return openDataDirectory(root, "1", 0, 1_000);
}

/** Starts and stops a node that deals with a copy, and returns whether it found one. */
async function findsCopy(): Promise<boolean> {
  const directory = await open();
  await directory.keepIsCopy(false);
  await directory.unlock();
  return directory.isCopy;
}

/** Replaces a file as rsync does, with a new one that is renamed into place. */
function replace(name: string): void {
  fs.copyFileSync(path(name), path("incoming"));
  fs.renameSync(path("incoming"), path(name));
}

describe("a data directory", () => {
  it.each([SEGMENT, END_MARK, RECORD])("is a copy if only %s was replaced", async (name) => {
    replace(name);
    expect([await findsCopy(), await findsCopy()]).toEqual([true, false]);
  });

  it("is a copy if its log was replaced while the node was running", async () => {
    const running = await open();
    replace(SEGMENT);
    await running.unlock();
    expect(await findsCopy()).toBe(true);
  });

  it("is a copy if a segment that began after startup was replaced", async () => {
    fs.rmSync(path("groups/0/log"), { recursive: true });
    fs.rmSync(path("node.json"));
    const running = await open();
    const onSegment = (): void => void running.keepLogFileIds?.();
    const log = new SegmentLog({
      dir: running.logDir,
      group: 0,
      segmentBytes: 4_096,
      durability: "fsync",
      onSegment,
    });
    await log.open();
    await log.close();
    await expect.poll(() => fs.readFileSync(path(RECORD), "utf8")).toContain("0000000001.seg");
    replace(SEGMENT);
    await running.unlock();
    expect(await findsCopy()).toBe(true);
  });

  it("is a copy once if an operator has marked it", async () => {
    fs.writeFileSync(path("copied"), "");
    expect([await findsCopy(), await findsCopy()]).toEqual([true, false]);
  });

  it("is no copy after its files were written, deleted or given other permissions", async () => {
    fs.appendFileSync(path(END_MARK), "more");
    fs.renameSync(path(SEGMENT), path("groups/0/log/0000000002.seg"));
    for (const name of ["node.json", END_MARK, RECORD]) fs.chmodSync(path(name), 0o660);
    expect(await findsCopy()).toBe(false);
  });

  it.each([
    ["empty", () => ""],
    ["cut short", (text: string) => text.slice(0, 50)],
    ["damaged", (text: string) => text.replace('.seg":"', '.seg":"1')],
  ])("is no copy if its record is %s", async (_, damage) => {
    fs.writeFileSync(path(RECORD), damage(fs.readFileSync(path(RECORD), "utf8")));
    expect(await findsCopy()).toBe(false);
  });

  it("is no copy if an older release has run since its files were replaced", async () => {
    replace(SEGMENT);
    const {
      check: _check,
      hasFileIds: _hasFileIds,
      ...older
    } = JSON.parse(fs.readFileSync(path("node.json"), "utf8"));
    fs.writeFileSync(path("node.json"), encodeIdentity(older));
    expect([await findsCopy(), await findsCopy()]).toEqual([false, false]);
  });
});

it("without birth times, a record that is deleted and copied back rarely gets its inode again", async () => {
  const ids = new LogFileIds(path("groups/0"), "log", { type: 1, hasBirthTimes: false, keepsInodes: true });
  const trials = 30;
  let found = 0;
  for (let trial = 0; trial < trials; trial += 1) {
    await ids.discard();
    await ids.record();
    expect(await ids.showsCopy()).toBe(false);
    const text = fs.readFileSync(path(RECORD));
    fs.rmSync(path(RECORD));
    fs.writeFileSync(path(RECORD), text);
    if (await ids.showsCopy()) found += 1;
  }
  // Another process can take the skipped inodes during a trial. Without them, ext4 would hide nearly every copy.
  expect(found).toBeGreaterThan(trials / 2);
});

describe("without birth times or stable inode numbers", () => {
  const idsOn = (type: number): LogFileIds =>
    new LogFileIds(path("groups/0"), "log", { type, hasBirthTimes: false, keepsInodes: false });

  beforeEach(async () => {
    await idsOn(1).discard();
    await idsOn(1).record();
  });

  it("new inode numbers show nothing, but a broken hard link shows a copy", async () => {
    replace(SEGMENT);
    expect(await idsOn(1).showsCopy()).toBe(false);
    replace(END_MARK);
    expect(await idsOn(1).showsCopy()).toBe(true);
  });

  it("a deleted link shows nothing", async () => {
    fs.rmSync(path("groups/0/end.link"));
    expect(await idsOn(1).showsCopy()).toBe(false);
  });

  it("another type of file system shows a copy", async () => {
    expect(await idsOn(2).showsCopy()).toBe(true);
  });
});
