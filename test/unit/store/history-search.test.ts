/** Counts the reads with which a search finds the last messages of many topics. */
import { expect, it, onTestFinished, vi } from "vitest";
import { SegmentReader } from "../../../src/store/messages/reading/segment-reader.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, Stream } from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

it.each([11, 110])(
  "the last messages of topics that lie %i positions apart take few reads",
  async (distance) => {
    const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 10_000_000 });
    const stream = new Stream();
    const through = 130 * distance;
    for (let id = 1; id <= through; id += 1) store.append(stream.batch(id));
    await store.sync();
    const reads = vi.spyOn(SegmentReader.prototype, "readRecent");
    onTestFinished(() => reads.mockRestore());
    const topics = { ids: Array.from({ length: 120 }, (_, nth) => (nth + 1) * distance) };
    const start = await store.startOfHistory({ topics, last: 100, sinceMs: 0, nowMs: 0, through });
    expect(start).toBe(21 * distance - 1);
    expect(reads.mock.calls.length).toBeLessThanOrEqual(3);
  },
);
