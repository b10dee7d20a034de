/**
 * Spaces out full garbage collections while memory grows for good. V8 counts about 50 KiB for each TLS connection and would collect after
 * every 160 of them: that frees nothing, and delays all clients each time.
 */
import { setFlagsFromString } from "node:v8";

/** The most that V8 would choose itself. */
const GROWING_PERCENT = 300;
/** V8 then chooses the factor itself. */
const AUTOMATIC = 0;

const growers = new Set<object>();

/** The heap may grow fourfold between two collections while any `grower` is growing. */
export function expectGrowth(grower: object, isGrowing: boolean): void {
  if (growers.has(grower) === isGrowing) return;
  if (isGrowing) growers.add(grower);
  else growers.delete(grower);
  setFlagsFromString(`--heap-growing-percent=${growers.size > 0 ? GROWING_PERCENT : AUTOMATIC}`);
}
