/**
 * Runs before each test file of the gate, and puts its temporary folders in shared memory, where a sync costs nothing.
 * Tests of crashes and disks keep the real disk, and so do all tests on a machine without enough shared memory.
 */
import { readFileSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "vitest";

const MEMORY = "/dev/shm";
/** A node keeps 512 MiB of its disk free, and some tests store about as much. */
const FREE_BYTES_MIN = 1.5 * 2 ** 30;
const NEEDS_DISK = /\/test\/.*(crash|corruption|disk|durab|contracts\/|cluster\/log\/|directory|faults)/;

/** Some tests run scripts from their temporary folders, which a `noexec` mount forbids. */
function hasMemory(): boolean {
  if (process.platform !== "linux") return false;
  const mount = readFileSync("/proc/mounts", "utf8")
    .split("\n")
    .findLast((line) => line.includes(` ${MEMORY} `));
  if (mount === undefined || mount.includes("noexec")) return false;
  const { bavail, frsize } = statfsSync(MEMORY);
  return bavail * frsize >= FREE_BYTES_MIN;
}

// Files share a process, so the first one records the real folder for the others.
process.env["TEST_DISK"] ??= tmpdir();
const needsDisk = NEEDS_DISK.test(expect.getState().testPath ?? "");
process.env["TMPDIR"] = !needsDisk && hasMemory() ? MEMORY : process.env["TEST_DISK"];
