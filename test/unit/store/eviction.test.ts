/** Tests which topics lose messages when the node's byte limit or a rule's disk quota is full (docs/storage/retention.md, "Eviction"). */
import { createCipheriv } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { RetentionPolicy } from "../../../src/store/retention-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import {
  EMPTY_MARK,
  FOREVER,
  policy,
  positions,
  readAll,
  rewriteAll,
  Stream,
} from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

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
    "keep small sensor readings while a camera fills the capacity, with files of %i bytes",
    async (bytes) => {
      const { store, publish } = await started(bytes);
      const limits = limitedTo(1_000_000);
      await publish(THERMOMETER, 100, 5);
      for (const pictures of [300, 1, 20, 100]) {
        await publish(CAMERA, pictures, 10_000);
        await store.retain(limits);
        await rewriteAll(store);
        expect(store.stats(THERMOMETER).messages).toBe(100);
        expect(store.stats(CAMERA).messages).toBeGreaterThan(bytes < 1_000_000 ? 90 : 45);
        expect(store.stats(CAMERA).messages).toBeLessThan(bytes < 1_000_000 ? 101 : 128);
      }
    },
  );

  it("keep small sensor readings while twenty cameras fill the capacity", async () => {
    const { store, publish } = await started(100_000);
    await publish(THERMOMETER, 100, 5);
    for (let round = 0; round < 20; round += 1) {
      for (let id = 10; id < 30; id += 1) await publish(id, 1, 5_000);
      await store.retain(limitedTo(1_000_000));
    }
    expect(store.stats(THERMOMETER).messages).toBe(100);
    expect(store.stats(10).messages).toBeLessThan(11);
  });

  it("lose nothing while they use a fifth of the capacity and a camera fills the rest", async () => {
    const { store, publish } = await started(100_000);
    await publish(THERMOMETER, 200, 1_000);
    await publish(CAMERA, 200, 10_000);
    await store.retain(limitedTo(1_000_000));
    expect(store.stats(THERMOMETER).messages).toBe(200);
  });

  it("keep small sensor readings when one picture is larger than the capacity", async () => {
    const { store, publish } = await started(20_000);
    await publish(THERMOMETER, 100, 5);
    await publish(CAMERA, 2, 150_000);
    await store.retain(limitedTo(100_000));
    expect([THERMOMETER, CAMERA].map((id) => store.stats(id).messages)).toEqual([100, 1]);
  });

  it.each([
    ["all readings once they are compressed", true, 1_500],
    ["uncompressed readings for as long as pictures", false, 900],
  ])("keep %s", async (_, compression, readingsMin) => {
    const { store, stream } = await started(100_000);
    const cipher = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16));
    for (let i = 0; i < 1_500; i += 1) {
      const payload = JSON.stringify({ power: i % 7, name: "plug".repeat(35) });
      store.append([stream.message(THERMOMETER, { payload })]);
      if (i % 7 === 0)
        store.append([stream.message(10 + (i % 20), { payload: cipher.update(Buffer.alloc(5_000)) })]);
    }
    await store.sync();
    await rewriteAll(store, undefined, { mayCompress: compression });
    await store.retain(limitedTo(1_000_000));
    expect(store.trimmedThrough({ ids: [10] })).toBeGreaterThan(0);
    expect(store.stats(THERMOMETER).messages).toBeGreaterThanOrEqual(readingsMin);
  });

  it("lose the messages of the oldest small topics first, while a larger recent topic keeps all of its messages", async () => {
    const { store, publish } = await started(64_000);
    for (let id = 10; id < 210; id += 1) await publish(id, 2, 200);
    await publish(1, 40, 200);
    await store.retain(limitedTo(100_000));
    const kept = Array.from({ length: 200 }, (_, at) => store.stats(10 + at).messages);
    expect(store.stats(1).messages).toBe(40);
    expect([kept[0], kept.at(-1)]).toEqual([0, 2]);
    expect(kept).toEqual(kept.toSorted());
  });

  it.each([4_000, 10_000_000])(
    "keep a burst's newest messages, up to an eighth of the capacity, with files of %i bytes",
    async (bytes) => {
      const { store, publish } = await started(bytes);
      for (let id = 10; id < 110; id += 1) await publish(id, 1, 1_000);
      for (let i = 0; i < 50; i += 1) await publish(1 + (i % 2), 1, 1_000);
      await store.retain(limitedTo(100_000));
      expect(store.stats(1).messages + store.stats(2).messages).toBeOneOf([11, 12, 13]);
    },
  );
});

it("a full disk quota evicts exactly the messages that the manual's eviction rule selects", async () => {
  const message = fc.record({
    id: fc.oneof(fc.constant(1), fc.integer({ min: 2, max: 6 }), fc.integer({ min: 7, max: 60 })),
    bytes: fc.integer({ min: 200, max: 900 }),
  });
  const messages = fc.array(message, { minLength: 100, maxLength: 100 });
  const capacities = fc.integer({ min: 5_000, max: 60_000 });
  const property = fc.property(messages, capacities, async (all, capacity) => {
    const { store, publish } = await started(8_000);
    const kept = new Set<{ id: number; position: number; size: number }>();
    const total = (list = [...kept]) => list.reduce((sum, { size }) => sum + size, 0);
    for (const { id, bytes } of all) {
      await publish(id, 1, bytes);
      const [survey] = await store.survey([budget(1e9, false)]);
      kept.add({ id, position: store.lastPosition, size: survey!.rules.get("#")!.diskBytes - total() });
    }
    const old = [...kept].filter((_, at, list) => total(list.slice(at + 1)) > capacity / 8);
    const firstExempt = [...kept][old.length];
    passes: for (const threshold of [capacity / 4, capacity / 32, 0]) {
      const isLarge = (one: { id: number }) => total([...kept].filter(({ id }) => id === one.id)) > threshold;
      if (threshold === capacity / 32 && total([...kept].filter(isLarge)) <= capacity / 3) continue;
      for (const next of [...kept].filter((it) => it.position <= firstExempt!.position)) {
        if (!isLarge(next)) continue;
        if (total() - next.size < capacity) break passes;
        if (next !== firstExempt) kept.delete(next);
      }
    }
    await store.retain(budget(capacity, false));
    expect(positions(await readAll(store))).toEqual([...kept].map(({ position }) => position));
  });
  await fc.assert(property, { seed: 1, numRuns: 15, endOnFailure: true });
});

it("eviction rewrites no file when the topics' rates follow Zipf's law", async () => {
  const { store, stream } = await started(64_000);
  const bytesMax = 272_000;
  let rewritten = 0;
  for (let tick = 0; tick < 600; tick += 1) {
    for (let id = 1; id <= 2_000; id += 1)
      if ((tick + Math.floor(id * ((id * Math.SQRT2) % 1))) % id === 0)
        store.append([stream.message(id, { payload: Buffer.alloc(200) })]);
    if (tick % 8 !== 0) continue;
    await store.retain(policy({ bytesMax }));
    rewritten += await rewriteAll(store, undefined, { bytesMax });
  }
  expect(store.stats(1).messages).toBeLessThan(300);
  expect(rewritten).toBe(0);
});

it("eviction drops whole files and rewrites none when all topics have the same rate", async () => {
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

it("charges a budget for its own compressed bytes, however well its neighbours compress", async () => {
  const { store, stream } = await started(2_000_000);
  const rule = { filter: "noise/#", bytes: 60_000, whenFull: "drop" } as const;
  const limits = policy({ topic: (id) => (id % 2 === 0 ? { ...FOREVER, rule } : FOREVER) });
  const cipher = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16));
  const publish = async () => {
    for (let i = 0; i < 40; i += 1) {
      const payload = i % 2 === 0 ? cipher.update(Buffer.alloc(1_000)) : Buffer.alloc(20_000);
      store.append([stream.message(10 + i, { payload })]);
    }
    await store.sync();
    await store.retain(limits);
    await rewriteAll(store, undefined, { mayCompress: true });
  };
  for (let round = 0; round < 6; round += 1) await publish();
  const { messages } = await readAll(store);
  expect(messages.filter(({ topic }) => topic.id % 2 === 0).length).toBeOneOf([55, 56, 57, 58, 59]);
  expect(messages.filter(({ topic }) => topic.id % 2 === 1)).toHaveLength(120);
});
