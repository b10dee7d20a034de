/** Full garbage collections, for tests of what stays in memory. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

setFlagsFromString("--expose-gc");
export const collect = runInNewContext("gc") as () => void;

/**
 * The bytes of the heap that are in use. After one collection the figure can be half a megabyte too high, since V8 compiles in the background
 * and discards code late.
 */
export function heapBytes(): number {
  let least = Number.POSITIVE_INFINITY;
  for (let round = 0; round < 4; round += 1) {
    collect();
    least = Math.min(least, process.memoryUsage().heapUsed);
  }
  return least;
}
