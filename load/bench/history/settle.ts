/** Keeps all of a benchmark's history, and waits until it is compressed. */
import { metricOf } from "../../lib/http-client.ts";
import type { Address, Server } from "../../lib/server.ts";
import { delay } from "../../lib/support.ts";

/** Flags that keep retention from removing any reading. */
export const KEEP_ALL = ["--retention-bytes", "100GiB", "--retention-age", "365d"];
/** This is longer than the interval between two compression rounds. */
const SETTLE_MS = 12_000;
const SEGMENT_BYTES = 64 * 2 ** 20;

/** Whether full segments are waiting for compression. Always false for an older build that lacks the metric. */
async function hasFullSegments(http: Address): Promise<boolean> {
  const bytes = await metricOf(http, "jangada_store_bytes");
  return bytes - (await metricOf(http, "jangada_store_packed_bytes")) > SEGMENT_BYTES;
}

/** Waits until the node has finished compressing and merging its segments. */
export async function settle({ http }: Pick<Server, "http">): Promise<void> {
  for (let before = -1; ; await delay(SETTLE_MS)) {
    const bytes = await metricOf(http, "jangada_store_bytes");
    if (Number.isNaN(bytes)) throw new Error("the node's metrics cannot be read; it may require a login");
    if (bytes === before && !(await hasFullSegments(http))) return;
    before = bytes;
  }
}
