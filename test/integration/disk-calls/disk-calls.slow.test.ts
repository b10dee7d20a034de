/** Tests a node when one of its disk calls fails. It tries only some calls; `npm run campaign disk-calls` tries them all. */

import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { sample } from "../../support/effort.ts";
import { needsLinux } from "../../support/linux.ts";
import { FailingCalls } from "./failing-calls.ts";
import { FAILURES, sweep } from "./sweep.ts";

/** The distance between the disk calls that are made to fail. It is prime, so that the sample includes every kind of call. */
const STEP = sample(79, 23);

beforeEach((context) => needsLinux(context, "/proc/self/fd"));

describe("a disk call that fails", () => {
  test.each(FAILURES)("with %s causes no acknowledged message to be lost or duplicated", async (failure) => {
    // Begin by failing a call that startup depends on, so that at least one of the failures stops the node.
    const first = 2 + FAILURES.indexOf(failure);
    const report = await sweep({ failure, first, step: STEP, width: 2 });
    expect(report.violations).toEqual([]);
    expect(report.acknowledged).toBeGreaterThan(0);
    if (failure === "short") expect(report.wentOn).toBe(report.hits);
    else expect(report.stoppedItself + report.didNotStart).toBeGreaterThan(0);
  });
});

describe("in the simulated disk, a file whose sync failed", () => {
  /** Writes and syncs the parts in turn, and returns the content that a real disk would hold. */
  async function heldAfter(offsets: number[], parts: string[], failing: number): Promise<string> {
    const directory = temporaryDirectory("disk-calls");
    const path = join(directory, "file");
    // Call 1 opens the file. Each part then takes a write and a sync.
    const disk = new FailingCalls(directory, 1 + 2 * failing, "EIO");
    const file = await open(path, "w+");
    for (const [at, text] of parts.entries()) {
      await file.write(Buffer.from(text), 0, text.length, offsets[at]);
      await file.datasync().catch(() => undefined);
    }
    await file.close();
    expect(disk.failed).toBe("datasync");
    disk.end();
    const text = await readFile(path, "latin1");
    removeDirectory(directory);
    return text;
  }

  test.each([
    ["keeps the bytes synced before", [0, 3], ["one", "two"], 2, "one"],
    ["is empty if that was its first sync", [0], ["one"], 1, ""],
    ["has a hole after a later sync", [0, 3, 6], ["one", "two", "three"], 2, "one\0\0\0three"],
    ["has its old bytes after a later sync", [0, 0, 3], ["......", "one", "two"], 2, "...two"],
  ])("%s", async (_, offsets, parts, failing, held) => {
    expect(await heldAfter(offsets, parts, failing)).toBe(held);
  });
});
