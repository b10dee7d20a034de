/** Which topics lose messages when a byte limit or a budget is full (docs/retention.md, "Eviction"). */
import fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { RetentionPolicy } from "../../../src/store/message-store.js";
import { SimulatedDisk } from "../../support/simulated-disk.js";
import {
  EMPTY_MARK,
  FOREVER,
  policy,
  readAll,
  rewriteAll,
  Stream,
} from "../contracts/message-store.stream.js";
import { opened } from "./store-on-disk.js";

const THERMOMETER = 1;
const CAMERA = 2;

async function started(segmentBytes: number) {
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes });
  const stream = new Stream();
  const publish = async (topicId: number, count: number, bytes: number): Promise<void> => {
    for (let i = 0; i < count; i += 1)
      store.append([stream.message(topicId, { payload: Buffer.alloc(bytes) })]);
    await store.sync();
  };
  return { store, stream, publish };
}

function budget(bytes: number, isProtected: boolean): RetentionPolicy {
  const rule = { filter: "#", bytes, whenFull: "drop" } as const;
  return policy({ topic: () => ({ ...FOREVER, rule, isProtected }) });
}

const POOLS: Record<string, (bytes: number) => RetentionPolicy> = {
  "the node's limit": (bytesMax) => policy({ bytesMax }),
  "the node's limit, with their own retention": (bytesMax) =>
    policy({ bytesMax, topic: () => ({ ...FOREVER, isProtected: true }) }),
  "a budget": (bytes) => budget(bytes, false),
  "a budget, with their own retention": (bytes) => budget(bytes, true),
};

describe.each(Object.entries(POOLS))("topics under %s", (_, limitedTo) => {
  it.each([20_000, 10_000_000])(
    "keep their readings beside a camera, in files of %i bytes",
    async (bytes) => {
      const { store, publish } = await started(bytes);
      const limits = limitedTo(1_000_000);
      await publish(THERMOMETER, 100, 5);
      for (const pictures of [300, 1, 20, 100]) {
        await publish(CAMERA, pictures, 10_000);
        await store.retain(limits);
        await rewriteAll(store);
        expect(store.stats(THERMOMETER).messages).toBe(100);
        expect(store.stats(CAMERA).messages).toBeGreaterThan(bytes < 1_000_000 ? 90 : 25);
        expect(store.stats(CAMERA).messages).toBeLessThan(bytes < 1_000_000 ? 101 : 128);
      }
    },
  );

  it("lose messages only if they are more than half as large as any other", async () => {
    const burst = fc.tuple(fc.integer({ min: 1, max: 6 }), fc.integer({ min: 1, max: 9 }), fc.nat(3));
    const bursts = fc.array(burst, { minLength: 20, maxLength: 40 });
    const property = fc.asyncProperty(bursts, fc.boolean(), async (all, mayPack) => {
      const { store, stream, publish } = await started(8_000);
      const capacity = mayPack ? 3_000 : 20_000;
      const limits = limitedTo(capacity);
      const sizes = () =>
        [1, 2, 3, 4, 5, 6]
          .map((id) => store.stats(id))
          .map((it) => ({ ...it, size: it.bytes + 32 * it.messages }));
      for (const [topicId, count, digits] of all) {
        await publish(topicId, count, 10 ** digits);
        const before = sizes();
        const isFull = store.bytes() + 40 * stream.all.length > capacity;
        await store.retain(limits);
        const after = sizes();
        const oldest = Math.min(
          ...after.map(({ firstPosition }) => firstPosition || Number.POSITIVE_INFINITY),
        );
        // A compressed topic of any size may be exempt. It is not if it is older than an evicted message.
        const evictedThrough = store.trimmedThrough({ accepts: () => true }, oldest);
        const rivals = after.filter(
          (it) => it.firstPosition < evictedThrough || (!mayPack && it.bytes > capacity / 8),
        );
        for (const [at, { size }] of before.entries()) {
          if (after[at]?.size === size) continue;
          expect(isFull).toBe(true);
          for (const rival of rivals) expect(size).toBeGreaterThan(rival.size / 2);
        }
        await rewriteAll(store, undefined, { mayCompress: mayPack });
        expect(store.bytes()).toBeLessThan(capacity + 8_000);
      }
      expect((await readAll(store)).messages.length).toBe(sizes().reduce((sum, it) => sum + it.messages, 0));
    });
    await fc.assert(property, { seed: 1, numRuns: 12, endOnFailure: true });
  });

  it("keep their newest messages for slow subscribers, even the largest", async () => {
    const { store, publish } = await started(4_000);
    for (let id = 10; id < 110; id += 1) await publish(id, 1, 1_000);
    await publish(CAMERA, 50, 1_000);
    await store.retain(limitedTo(100_000));
    expect(store.stats(CAMERA).messages).toBeGreaterThan(5);
    expect(store.stats(CAMERA).bytes).toBeLessThan(100_000 / 8);
  });
});

it("drops whole files of a uniform fleet, and rewrites none", async () => {
  const { store, stream } = await started(20_000);
  const bytesMax = 320_000;
  for (let round = 0; round < 100; round += 1) {
    for (let id = 1; id <= 50; id += 1)
      store.append([stream.message(id, { payload: Buffer.alloc(80 + id) })]);
    await store.retain(policy({ bytesMax }));
    expect(await rewriteAll(store)).toBe(0);
    expect(store.bytes()).toBeLessThanOrEqual(bytesMax);
  }
  expect(store.held.dead).toBe(0);
  expect(store.bytes()).toBeGreaterThan(0.9 * bytesMax);
});
