/** A store that compresses in tiny units, so that a few hundred messages cover every layout of a compressed segment. */
import { expect } from "vitest";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import type { StoreMark } from "../../../src/store/message-store.ts";
import type { BlockSource, Shortfall } from "../../../src/store/repairs.ts";
import type { RewritePolicy } from "../../../src/store/retention-store.ts";
import type { SegmentStoreOptions } from "../../../src/store/segment-parts.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, readAll, rewriteAll, Stream, show, topicOf } from "../contracts/message-store.stream.ts";

/** Each device sends a reading in each round, a millisecond after the one before. */
export function fleet(devices: number, rounds: number): Stream {
  const stream = new Stream();
  for (let i = 0; i < devices * rounds; i += 1)
    stream.message(1 + (i % devices), {
      payload: `{"temperature":${20 + ((i * i) % 97) / 10},"battery":100}`,
    });
  return stream;
}

export class PackedStore {
  disk = new SimulatedDisk();
  mark: StoreMark = EMPTY_MARK;
  store!: SegmentStore;
  readonly deleted = new Set<number>();
  readonly source: BlockSource = (asked) => this.store.repairs!.blocks(asked);
  readonly #options: Partial<SegmentStoreOptions>;

  constructor(options: Partial<SegmentStoreOptions> = {}) {
    this.#options = options;
  }

  static async filled(
    messages: readonly StoredMessage[],
    options: Partial<SegmentStoreOptions> = {},
    together = 20,
  ) {
    const home = await new PackedStore(options).start();
    for (let at = 0; at < messages.length; at += together)
      await home.write(messages.slice(at, at + together));
    return home;
  }

  async start(disk = this.disk.copy()): Promise<this> {
    const packSizes = { groupBytesMax: 4_000, pieceBytes: 300 };
    const store = new SegmentStore({
      dir: "/d",
      disk,
      segmentBytes: 12_000,
      recentBytesMax: 0,
      compressionSizes: packSizes,
      ...this.#options,
    });
    store.tolerateDamage({ onSuspect: () => undefined, repaired: async () => undefined });
    await store.open(this.mark, (id) => (this.deleted.has(id) || id > 1e6 ? undefined : topicOf(id)));
    return Object.assign(this, { disk, store });
  }

  twin(): Promise<PackedStore> {
    return Object.assign(new PackedStore(this.#options), { mark: this.mark }).start(this.disk.copy());
  }

  async write(messages: readonly StoredMessage[]): Promise<void> {
    this.store.append(messages);
    this.mark = await this.store.sync();
  }

  /** Compresses and merges until nothing is left to do. */
  async pack(policy: Partial<RewritePolicy> = {}): Promise<this> {
    const commit = (mark: StoreMark) => Object.assign(this, { mark });
    for (
      let rounds = 0;
      (await rewriteAll(this.store, commit, { mayCompress: true, ...policy })) > 0;
      rounds += 1
    )
      expect(rounds).toBeLessThan(20);
    return this;
  }

  /** The paths of the compressed segments, oldest first. */
  packed(): string[] {
    return this.disk
      .paths()
      .filter((name) => name.endsWith(".seg") && this.disk.content(name)[8] === 2)
      .sort();
  }

  async damaged() {
    await this.store.repairs!.scrub(async () => undefined);
    await this.store.repairs!.examine();
    return this.store.repairs!.damaged;
  }

  async repair(sources: BlockSource[], givesUp: Shortfall[] = []): Promise<string[]> {
    const atCheckpoint: RewritePolicy["atCheckpoint"] = async (work) =>
      work(await this.write([]).then(() => this.mark));
    const kinds: string[] = [];
    for (const { name } of await this.damaged())
      kinds.push(
        (
          await this.store.repairs!.repair(name, {
            sources,
            givesUp,
            freeSpaceBytes: 1e9,
            atCheckpoint,
          })
        ).kind,
      );
    return kinds;
  }

  async expectToHave(messages: readonly StoredMessage[]): Promise<void> {
    const text = (some: readonly StoredMessage[]) => some.map(show).join("\n");
    expect(text((await readAll(this.store)).messages)).toBe(text(messages));
    for (const id of [...new Set(messages.map(({ topic }) => topic.id))].slice(0, 40)) {
      const own = messages.filter(({ topic }) => topic.id === id);
      expect(text((await readAll(this.store, { topics: { ids: [id] } })).messages)).toBe(text(own));
      const bytes = own.reduce((sum, { payload }) => sum + payload.length, 0);
      expect(this.store.stats(id)).toEqual({ messages: own.length, bytes, firstPosition: own[0]!.position });
    }
    for (const file of this.store.files(this.mark)) await this.store.check({ ...file, from: 0 });
    expect(await this.damaged()).toEqual([]);
  }

  /** Restarts the store, and counts the bytes that it then reads from files of one kind. */
  async counting(kind: "seg" | "idx"): Promise<{ bytes: number }> {
    const [disk, count] = [this.disk.copy(), { bytes: 0 }];
    const open = disk.open.bind(disk);
    disk.open = async (name, mode) => {
      const file = await open(name, mode);
      if (!name.endsWith(kind)) return file;
      const read: typeof file.read = (target, position) => {
        count.bytes += target.length;
        return file.read(target, position);
      };
      return { ...file, read };
    };
    await this.start(disk);
    return count;
  }
}
