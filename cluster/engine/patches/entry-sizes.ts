/**
 * Patch: entries are measured by the bytes of their payloads.
 *
 * Without it, the engine uses the length of their JSON encoding, which is slow and overstates binary data
 * tenfold.
 *
 * Upstream fix: none, because only the TypeScript port does this.
 */
import engineUtil from "@coaty/consensus.raft/ported/util.js";

/** Patches all instances of the engine, which look these functions up on `engineUtil` at every call. */
export function patchEntrySizes(): void {
  engineUtil.payloadSize = payloadSize;
  engineUtil.limitSize = limitSize;
}

interface Sized {
  readonly data: unknown;
}

/** Returns the size of an entry's payload in bytes, or 0 for a membership change or an empty entry. */
export function payloadSize(entry: Sized): number {
  return entry.data instanceof Uint8Array ? entry.data.byteLength : 0;
}

/** Returns the longest prefix of `entries` that fits in `bytesMax` payload bytes, but at least one entry. */
export function limitSize<Item extends Sized>(entries: Item[], bytesMax: number): Item[] {
  let bytes = 0;
  for (let i = 0; i < entries.length; i += 1) {
    const entry = entries[i];
    if (entry !== undefined) bytes += payloadSize(entry);
    if (i > 0 && bytes > bytesMax) return entries.slice(0, i);
  }
  return entries;
}
