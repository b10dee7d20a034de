/**
 * Reports a node's live memory. The node loads this file with `node --expose-gc --import`. On SIGUSR2, it collects
 * garbage and then prints its memory usage, so that the result does not depend on when V8 last collected.
 */
import { readFileSync } from "node:fs";
import { getHeapSpaceStatistics } from "node:v8";
import { MEMORY_LINE, type Memory } from "./memory.ts";

const MIB = 1024 * 1024;

/** Returns the anonymous resident memory. File-backed pages, such as LMDB's, vary with the system's page cache. */
function anonymousMiB(): number {
  const status = readFileSync("/proc/self/status", "utf8");
  return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1]) / 1024;
}

/** Returns the size of the heap spaces in which V8 keeps compiled code. They hold no JavaScript values. */
function codeBytes(): number {
  return getHeapSpaceStatistics()
    .filter((space) => /^(code|trusted)_/.test(space.space_name))
    .reduce((sum, space) => sum + space.space_used_size, 0);
}

function measure(): Memory {
  const { heapUsed, heapTotal, external } = process.memoryUsage();
  const code = codeBytes();
  return {
    heapMiB: (heapUsed - code) / MIB,
    codeMiB: code / MIB,
    buffersMiB: external / MIB,
    outsideMiB: anonymousMiB() - heapTotal / MIB,
    resources: process.getActiveResourcesInfo().length,
  };
}

process.on("SIGUSR2", () => {
  globalThis.gc?.();
  // Collect twice. The finalizers of the first collection release buffers, and the second collection frees the objects that held them.
  setImmediate(() => {
    globalThis.gc?.();
    process.stdout.write(`${JSON.stringify({ msg: MEMORY_LINE, ...measure() })}\n`);
  });
});
