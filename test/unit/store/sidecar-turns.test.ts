/** The index of a full file takes short turns, but longer ones while messages pile up behind it. */
import { expect, it } from "vitest";
import { GrowingIndex } from "../../../src/store/messages/segment-index.js";
import { encodeSidecar } from "../../../src/store/messages/sidecar.js";

const ROWS = 50_000;

it.each([
  [0, 50],
  [500, 10],
  [100_000, 5],
])("with %i new messages in each turn, 50,000 rows take %i turns", async (arrivals, expected) => {
  const index = new GrowingIndex();
  index.addGroup({ firstPosition: 1, lastPosition: ROWS, bytes: 100 * ROWS, blocks: ROWS }, 40);
  for (let at = 0; at < ROWS; at += 1) {
    const place = { offset: 72 + 100 * at, length: 90, messages: 1, bytes: 60 };
    const positions = { firstPosition: 1 + at, lastPosition: 1 + at };
    index.addBlock({ topicId: 1 + (at % 100), ...place, ...positions, newestTimestampMs: 1e12 });
  }
  let turns = 0;
  const count = (): void => {
    turns += 1;
    next = setImmediate(count);
  };
  let next = setImmediate(count);
  const facts = { number: 1, bytes: 100 * ROWS + 72, basePosition: 0, lastPosition: ROWS };
  await encodeSidecar(index, facts, () => ROWS + turns * arrivals);
  clearImmediate(next);
  expect(turns).toBe(expected);
});
