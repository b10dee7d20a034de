/**
 * Reads the terms and indexes that the log and the peer protocol store as 64-bit floats.
 *
 * V8 keeps a number that was read as a float on the heap, even if it is whole. Storing one in a field that has
 * held only small integers changes the layout of all objects of that shape. V8 then discards the optimised
 * code of the whole commit path, and can go on recompiling some functions for as long as an object with
 * the old layout is in use.
 */

/** Returns the same number, as a small integer if it is one. */
export function unboxed(value: number): number {
  const whole = Math.trunc(value);
  return whole === value ? whole : value;
}

/** Reads a float that should be whole. The caller must still check that it is. */
export function readWholeNumber(bytes: Buffer, at: number): number {
  return unboxed(bytes.readDoubleLE(at));
}
