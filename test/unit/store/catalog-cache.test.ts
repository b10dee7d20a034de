/**
 * Tests that a store with many segments starts and applies retention without reading their indexes, and that it
 * then behaves like one that has read them all.
 */
import { describe, expect, test } from "vitest";
import { systemScheduler } from "../../../common/scheduler.ts";
import type { RetentionRule } from "../../../src/state-machine/command.ts";
import type { StoreMark } from "../../../src/store/message-store.ts";
import { SegmentCatalog } from "../../../src/store/messages/segments/segment-catalog.ts";
import { SuspectSegments } from "../../../src/store/messages/segments/suspects.ts";
import { TopicBitmap } from "../../../src/store/messages/segments/topic-bitmap.ts";
import type { RetentionPolicy } from "../../../src/store/retention-store.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { sample } from "../../support/effort.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import {
  EMPTY_MARK,
  FOREVER,
  policy,
  readAll,
  rewriteAll,
  Stream,
  show,
  topicOf,
} from "../contracts/message-store.stream.ts";
import { path, segmentsOf } from "./store-on-disk.ts";

const TOPICS = [1, 2, 3, 4, 5, 6, 7, 8];
const CACHE_FILES = ["/d/messages/counts.cache", "/d/messages/segments.cache"];

/** A store on a simulated disk, with the checkpoints that a replica would write. */
class Node {
  disk: SimulatedDisk;
  mark: StoreMark = EMPTY_MARK;
  store!: SegmentStore;
  readonly stream = new Stream();
  /** The topics that are deleted now, and those that were at the last checkpoint. */
  deleted = new Set<number>();
  savedDeleted = new Set<number>();
  /** The segments whose indexes have been read since the start. */
  readonly indexesRead = new Set<string>();
  readonly #cachedSegmentsMin: number;

  constructor(disk = new SimulatedDisk(), cachedSegmentsMin = 4) {
    this.disk = disk;
    this.#cachedSegmentsMin = cachedSegmentsMin;
  }

  async start(disk = this.disk): Promise<this> {
    this.disk = disk;
    this.indexesRead.clear();
    disk.open = async (name, mode) => {
      const file = await SimulatedDisk.prototype.open.call(disk, name, mode);
      const read = file.read.bind(file);
      return Object.assign(file, {
        read: (target: Uint8Array, position: number) => {
          if (name.endsWith(".idx")) this.indexesRead.add(name);
          return read(target, position);
        },
      });
    };
    const sizes = { segmentBytes: 1_000, recentBytesMax: 0, cachedSegmentsMin: this.#cachedSegmentsMin };
    this.store = new SegmentStore({ dir: "/d", disk, ...sizes });
    this.store.tolerateDamage({ onSuspect: () => undefined, repaired: async () => undefined });
    await this.store.open(this.mark, (id) => (this.savedDeleted.has(id) ? undefined : topicOf(id)));
    return this;
  }

  /** Starts a copy of this stopped node without the cache. */
  async twin(disk: SimulatedDisk): Promise<Node> {
    const twin = Object.assign(new Node(disk.copy()), { mark: this.mark, savedDeleted: this.savedDeleted });
    twin.deleted = this.deleted;
    for (const name of CACHE_FILES) await twin.disk.unlink(name).catch(() => undefined);
    return twin.start();
  }

  commit(mark: StoreMark): void {
    this.mark = mark;
    this.savedDeleted = new Set(this.deleted);
    this.store.checkpointed?.(mark);
  }

  async write(rounds: number, topics = TOPICS): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      this.store.append(this.stream.batch(...topics));
      this.commit(await this.store.sync());
    }
  }

  /** Runs retention and compaction, as a node does every ten seconds. */
  async round(parts: Partial<RetentionPolicy> = {}, compression = false): Promise<void> {
    const topic: RetentionPolicy["topic"] = (id) =>
      this.deleted.has(id) ? null : (parts.topic?.(id) ?? FOREVER);
    await this.store.retain(policy({ ...parts, topic }));
    const limits = { bytesMax: 1e12, mayCompress: compression };
    await rewriteAll(this.store, (mark) => this.commit(mark), limits);
  }

  async contents(): Promise<unknown> {
    const stats = TOPICS.map((id) => this.store.stats(id));
    const { messages } = await readAll(this.store);
    const latest: number[] = [];
    for (const id of TOPICS) {
      const query = {
        topics: { ids: [id] },
        through: this.store.lastPosition,
        last: 1,
        sinceMs: 0,
        nowMs: 0,
      };
      latest.push(await this.store.startOfHistory(query));
    }
    return { stats, latest, messages: messages.map(show), bytes: this.store.bytes() };
  }
}

async function filled(rounds = 200): Promise<Node> {
  const node = await new Node().start();
  await node.write(rounds);
  await node.round();
  expect(segmentsOf(node.disk).length).toBeGreaterThan(rounds / 3);
  return node;
}

describe("a store with many segments", () => {
  test("reads no old index to start after a crash, or for its first round of retention", async () => {
    const node = await filled();
    const before = await node.contents();
    await node.start(node.disk.afterProcessDeath());
    await node.round();
    expect([...node.indexesRead]).toEqual([]);
    expect(await node.contents()).toEqual(before);
  });

  test.each<[string, RetentionRule | undefined]>([
    ["without rules", undefined],
    ["under a rule", { filter: "topic/#", ageMs: 1e12 } as RetentionRule],
  ])("at its size limit, %s, reads only the indexes at its ends after a crash", async (_what, rule) => {
    const node = await filled();
    const bytesMax = node.store.bytes();
    // Each start has rule objects of its own, like a state that was loaded again.
    const limits = (): Partial<RetentionPolicy> => {
      const own = { ...FOREVER, ...(rule && { rule: { ...rule } }) };
      return { bytesMax, topic: () => own };
    };
    const first = limits();
    for (let round = 0; round < 3; round += 1) {
      await node.write(4);
      await node.round(first);
    }
    await node.start(node.disk.afterProcessDeath());
    const oldest = node.store.stats(1).firstPosition;
    await node.write(4);
    await node.round(limits());
    expect(node.store.stats(1).firstPosition).toBeGreaterThan(oldest);
    expect(node.indexesRead.size).toBeLessThan(12);
  });

  test("counts a topic again that was deleted after the last checkpoint", async () => {
    const node = await filled(40);
    const before = node.store.stats(3);
    node.deleted.add(3);
    await node.store.retain(
      policy({ topic: (id) => (id === 3 ? null : { ...FOREVER, bytes: id === 1 ? 99 : 1e9 }) }),
    );
    await node.start(node.disk.afterProcessDeath());
    expect(node.store.stats(3)).toEqual(before);
  });

  test.each<[string, (disk: SimulatedDisk) => unknown]>([
    ["damaged counts", (disk) => disk.content(CACHE_FILES[0]!).fill(1, 20, 24)],
    ["an empty file of counts", (disk) => disk.replace(CACHE_FILES[0]!, Buffer.alloc(0))],
    ["a damaged list of segments", (disk) => disk.content(CACHE_FILES[1]!).fill(7, 40, 44)],
    ["a missing index", (disk) => disk.unlink(path(3, "idx"))],
    ["a truncated index", (disk) => disk.replace(path(3, "idx"), Buffer.alloc(9))],
  ])("starts with all messages despite %s", async (_what, harm) => {
    const node = await filled(40);
    const before = await node.contents();
    await node.store.close();
    await harm(node.disk);
    await node.start();
    expect(await node.contents()).toEqual(before);
    expect(node.store.repairs?.isIntact).toBe(true);
  });

  test("notices a missing segment at startup, and keeps no cache while it is damaged", async () => {
    const node = await filled(40);
    await node.store.close();
    await node.disk.unlink(path(3, "seg"));
    await node.start();
    expect(node.store.repairs?.isIntact).toBe(false);
    await node.store.close();
    expect(node.disk.paths().filter((name) => name.includes(".cache"))).toEqual([]);
  });

  test("ignores a cache from before the removals of a release that does not update it", async () => {
    const node = await filled(40);
    const saved = CACHE_FILES.map((name) => Buffer.from(node.disk.content(name)));
    await node.round({ topic: (id) => ({ ...FOREVER, bytes: id === 2 ? 200 : 1e9 }) });
    const before = await node.contents();
    await node.store.close();
    for (const [at, name] of CACHE_FILES.entries()) node.disk.replace(name, saved[at]!);
    expect(await (await node.start()).contents()).toEqual(before);
  });

  test.each(Array.from({ length: sample(4, 100) }, (_, at) => at + 1))(
    "starts as it would without the cache, after random work (seed %i)",
    async (seed) => {
      const random = seededRandom(seed);
      const below = (count: number): number => Math.floor(random.unit() * count);
      const node = await new Node(new SimulatedDisk(() => random.unit()), 2).start();
      const rule = { filter: "topic/2", bytes: 3_000 } as RetentionRule;
      const deletes = seed % 2 === 1;
      let cachedStarts = 0;
      for (let life = 0; life < 12; life += 1) {
        const [cut, last] = [1 + below(8), 5 + below(40)];
        const limits: Partial<RetentionPolicy> = {
          bytesMax: 15_000 + below(30_000),
          topic: (id) => ({
            ...FOREVER,
            ...(id === cut && { last }),
            ...(id === 2 && life % 4 > 1 && { rule }),
          }),
        };
        for (let step = 0; step < 12; step += 1) {
          const topics = TOPICS.filter((id) => !node.deleted.has(id) && below(3) > 0);
          node.store.append(node.stream.batch(...topics, ...topics));
          const mark = await node.store.sync();
          if (below(3) === 0) node.commit(mark);
          if (deletes && below(60) === 0) node.deleted.add(3 + below(6));
          if (below(3) === 0) await node.round(limits, below(4) === 0);
        }
        const disk = below(4) === 0 ? node.disk.afterPowerLoss() : node.disk.afterProcessDeath();
        const twin = await node.twin(disk);
        await node.start(disk);
        if (node.indexesRead.size < twin.indexesRead.size) cachedStarts += 1;
        expect(await node.contents()).toEqual(await twin.contents());
        for (const { store } of [node, twin]) store.append(node.stream.from(node.mark.position));
        for (const each of [node, twin]) await each.round(limits);
        // A new measurement also attributes messages to a deleted topic that retention had removed before the
        // deletion. The twin may therefore compact a segment sooner.
        if (deletes) continue;
        expect(await node.contents()).toEqual(await twin.contents());
        expect(node.store.held).toEqual(twin.store.held);
      }
      expect(cachedStarts).toBeGreaterThan(4);
    },
  );
});

test("the topic bitmaps of 5,000 segments stay within their memory limit, and still have every topic", () => {
  const catalog = new SegmentCatalog(
    "/d",
    new SimulatedDisk(),
    new SuspectSegments(null),
    systemScheduler,
    2 ** 20,
  );
  const ids = Array.from({ length: 2_000 }, (_, at) => at * 37);
  const { lowest, highest, bits } = TopicBitmap.of(ids);
  const sizes = {
    bytes: 1,
    indexBytes: 1,
    blocks: 1,
    decompressedBytes: 1,
    isCompressed: false,
    witness: null,
  };
  for (let number = 1; number <= 5_000; number += 1) {
    const marks = new TopicBitmap(lowest, highest, bits);
    catalog.sealed.push({
      kind: "sealed",
      number,
      basePosition: number - 1,
      lastPosition: number,
      marks,
      ...sizes,
    });
  }
  catalog.sweep();
  expect(catalog.sealed.reduce((sum, { marks }) => sum + marks.bytes, 0)).toBeLessThanOrEqual(2 ** 20);
  for (const { marks } of [catalog.sealed[0]!, catalog.sealed.at(-1)!])
    expect(ids.filter((id) => !marks.mayHave(id))).toEqual([]);
});
