/** Tests that the soak test's memory probe counts all live memory of a process, and no garbage. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { memoryOf, probeArgs } from "../../load/campaigns/soak/memory.ts";
import { Child } from "../../load/lib/children.ts";
import { PATIENCE_MS } from "../support/until.ts";

const PROGRAM = `
const held = [];
require("node:readline").createInterface({ input: process.stdin }).on("line", (line) => {
  const [what, count] = line.split(" ");
  for (let at = 0; at < Number(count); at++) {
    if (what === "functions") {
      const compiled = new Function("a", "a = a * a + a;".repeat(200) + "return " + at);
      compiled(1);
      held.push(compiled);
      continue;
    }
    const piece = what === "buffers" ? Buffer.alloc(1024 * 1024, 1) : { a: at, b: 2, c: 3, d: 4, e: 5 };
    if (what !== "waste") held.push(piece);
  }
  console.log("done");
});
console.log("done");
`;

describe("the memory probe", () => {
  let child: Child;
  const done = (): Promise<true> =>
    child.waitForLine((line) => (line === "done" ? true : undefined), PATIENCE_MS, "its word");
  const tell = async (line: string): Promise<void> => {
    const heard = done();
    child.write(line);
    await heard;
  };

  beforeEach(async () => {
    // The flag makes V8 compile a function to machine code at its first call.
    child = await Child.start(process.execPath, [...probeArgs(), "--always-sparkplug", "-e", PROGRAM]);
    await done();
  });

  afterEach(async () => {
    await child.stop("SIGKILL");
  });

  it("detects a leak of small objects, and ignores garbage", async () => {
    await tell("waste 200000");
    const before = await memoryOf(child);
    await tell("waste 500000");
    const wasted = await memoryOf(child);
    await tell("objects 100000");
    const leaked = await memoryOf(child);
    expect(Math.abs(wasted.heapMiB - before.heapMiB)).toBeLessThan(1);
    // The leak is 100,000 objects of 64 bytes, plus an array slot for each.
    expect(leaked.heapMiB - wasted.heapMiB).toBeGreaterThan(6);
    expect(Math.abs(leaked.codeMiB - wasted.codeMiB)).toBeLessThan(0.5);
  });

  it("reports compiled code separately", async () => {
    const before = await memoryOf(child);
    await tell("functions 1000");
    const after = await memoryOf(child);
    expect(after.codeMiB - before.codeMiB).toBeGreaterThan(2);
  });

  it("reports buffers separately from the heap", async () => {
    const before = await memoryOf(child);
    await tell("buffers 20");
    const after = await memoryOf(child);
    expect(after.buffersMiB - before.buffersMiB).toBeCloseTo(20, 0);
    expect(after.outsideMiB - before.outsideMiB).toBeGreaterThan(15);
    expect(Math.abs(after.heapMiB - before.heapMiB)).toBeLessThan(1);
  });
});
