/** Keeps the pauses of the garbage collector short while a crowd of connections arrives, whose objects all stay alive. */
import { setFlagsFromString } from "node:v8";

/**
 * V8 counts about 50 KiB outside the heap for each TLS connection. Left alone it would collect fully after every 160 of
 * them, and free nothing; fourfold growth is the most that it would choose itself. Young objects are collected early,
 * because that pause grows with the number of survivors.
 */
const GROWING = "--heap-growing-percent=300 --minor-gc-task-trigger=15";
/** V8's defaults. */
const USUAL = "--heap-growing-percent=0 --minor-gc-task-trigger=80";

const growers = new Set<object>();

/** The settings for growth hold while any `grower` is growing. */
export function expectGrowth(grower: object, isGrowing: boolean): void {
  if (growers.has(grower) === isGrowing) return;
  if (isGrowing) growers.add(grower);
  else growers.delete(grower);
  setFlagsFromString(growers.size > 0 ? GROWING : USUAL);
}
