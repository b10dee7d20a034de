/** Tests that the index of the active segment, which is in memory, does not grow with the number of removed topics. */
import { expect, test } from "vitest";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, Stream } from "../contracts/message-store.stream.ts";
import { opened, segmentsOf } from "./store-on-disk.ts";

test.each([
  ["removed topics end a segment early", true, 2],
  ["existing topics do not", false, 1],
])("many %s", async (_, areRemoved, segments) => {
  const disk = new SimulatedDisk();
  const store = await opened(disk, EMPTY_MARK, { segmentBytes: 2 ** 26 });
  const stream = new Stream();
  for (let from = 1; from <= 20_000; from += 1_000) {
    const ids = Array.from({ length: 1_000 }, (_, at) => from + at);
    store.append(stream.batch(...ids));
    await store.sync();
    if (areRemoved) for (const id of ids) store.forget(id);
  }
  expect(segmentsOf(disk)).toHaveLength(segments);
});
