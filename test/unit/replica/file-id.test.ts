/** Tests which differences between two file ids count as proof of a copy. */
import { expect, it } from "vitest";
import { type FileSystemTraits, fileIdOf, isOtherFile } from "../../../src/replica/directory/file-id.ts";

const SYSTEMS: Readonly<Record<string, FileSystemTraits>> = {
  ext4: { type: 0xef53, hasBirthTimes: true, keepsInodes: true },
  "ext4 without birth times": { type: 0xef53, hasBirthTimes: false, keepsInodes: true },
  Btrfs: { type: 0x9123_683e, hasBirthTimes: true, keepsInodes: true },
  exFAT: { type: 0x2011_bab0, hasBirthTimes: true, keepsInodes: false },
  FUSE: { type: 0x6573_5546, hasBirthTimes: false, keepsInodes: false },
};

function systemsThatNotice(recorded: string, ino: bigint, birthtimeNs: bigint): string[] {
  return Object.entries(SYSTEMS)
    .filter(([, traits]) => isOtherFile(recorded, fileIdOf({ ino, birthtimeNs }, traits), traits))
    .map(([name]) => name);
}

it("a new inode number shows a copy only where a remount keeps the numbers", () => {
  expect(systemsThatNotice("7-100", 8n, 100n)).toEqual(["ext4", "ext4 without birth times", "Btrfs"]);
});

it("a new birth time shows a copy only where it is real and survives a power cut", () => {
  expect(systemsThatNotice("7-100", 7n, 200n)).toEqual(["ext4", "exFAT"]);
});

it("a birth time that appears or disappears, as with a change of kernel, shows nothing", () => {
  expect([systemsThatNotice("7-0", 7n, 100n), systemsThatNotice("7-100", 7n, 0n)]).toEqual([[], []]);
});
