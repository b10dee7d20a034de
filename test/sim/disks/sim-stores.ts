/** The in-memory stores on a simulated disk, which has latency and can lose unfinished writes. */

import type { SnapshotMeta } from "../../../cluster/base/types.ts";
import type { LogAppend } from "../../../cluster/log/log-store.ts";
import type { SnapshotSink, SnapshotSource } from "../../../cluster/log/snapshot-store.ts";
import type { StoredMessage, TopicRef } from "../../../src/state-machine/message.ts";
import type { StoreMark } from "../../../src/store/message-store.ts";
import type { RetentionOutcome, RetentionPolicy } from "../../../src/store/retention-store.ts";
import type { StateStoreChange } from "../../../src/store/state/state-store.ts";
import { MemoryLog } from "../../support/memory-log.ts";
import { MemorySnapshotStore } from "../../support/memory-snapshot-store.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { type MemoryMessageImage, MemoryMessageStore } from "../../support/memory-store.ts";
import type { SimDisk } from "./sim-disk.ts";

export class SimLog extends MemoryLog {
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    super(disk.log);
    this.#disk = disk;
  }

  override append(batch: LogAppend): Promise<void> {
    return this.#disk.write(() => super.append(batch));
  }

  override compact(marker: SnapshotMeta): Promise<void> {
    return this.#disk.write(() => super.compact(marker));
  }
}

type Chunks = Parameters<MemoryStateStore["replace"]>[0];
type ChunkOf<Iterable> = Iterable extends AsyncIterable<infer Chunk> ? Chunk : never;

async function* again<Item>(items: readonly Item[]): AsyncGenerator<Item> {
  yield* items;
}

export class SimStateStore extends MemoryStateStore {
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    super(disk.state);
    this.#disk = disk;
  }

  override commit(changes: Iterable<StateStoreChange>): Promise<void> {
    const all = [...changes];
    return this.#disk.write(() => super.commit(all));
  }

  /** Reads all chunks before writing. After a crash, the simulator may have to finish the write without the dead process. */
  override async replace(chunks: Chunks): Promise<void> {
    const all: ChunkOf<Chunks>[] = [];
    for await (const chunk of chunks) all.push(chunk);
    await this.#disk.write(() => super.replace(again(all)));
  }
}

/** A message store with write-back caching: only synced messages are certain to survive a crash. */
export class SimMessageStore extends MemoryMessageStore {
  readonly #disk: SimDisk;
  /** The image that the in-memory store writes to. The store assumes that these writes are durable at once. */
  readonly #believed: MemoryMessageImage;

  constructor(disk: SimDisk, believed: MemoryMessageImage = { ...disk.messages }) {
    super(believed);
    this.#disk = disk;
    this.#believed = believed;
  }

  /** Opens the store. If a received snapshot's messages end at the checkpoint's position (`mark`), they replace the stored messages. */
  override async open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void> {
    const { staged, messages } = this.#disk;
    if (staged !== null && staged.position === mark.position) {
      const files = [{ name: staged.name, bytes: staged.bytes.byteLength }];
      await super.replace(files, async () => staged.bytes);
    }
    await super.open(mark, resolve);
    this.#disk.staged = null;
    Object.assign(messages, this.#believed);
    this.#disk.unsynced = [];
  }

  override append(messages: readonly StoredMessage[]): void {
    super.append(messages);
    this.#disk.unsynced.push(...messages);
  }

  override async sync(): Promise<StoreMark> {
    const mark = await this.takeMark();
    const { messages, syncedThrough, floors } = this.#believed;
    await this.#disk.write(() => {
      Object.assign(this.#disk.messages, { messages, syncedThrough, floors });
      this.#disk.unsynced = this.#disk.unsynced.filter(({ position }) => position > syncedThrough);
    });
    return mark;
  }

  /** Returns a mark for the current end of the store. `sync` makes the messages up to that mark durable. */
  protected takeMark(): Promise<StoreMark> {
    return super.sync();
  }

  override async retain(policy: RetentionPolicy): Promise<RetentionOutcome> {
    const outcome = await super.retain(policy);
    const { floors } = this.#believed;
    await this.#disk.write(() => {
      this.#disk.messages.floors = floors;
    });
    return outcome;
  }

  override async replace(
    files: readonly { readonly name: string; readonly bytes: number }[],
    read: (name: string, offset: number, length: number) => Promise<Uint8Array>,
  ): Promise<void> {
    await super.replace(files, read);
    const file = files[0];
    if (file === undefined) return;
    const bytes = await read(file.name, 0, file.bytes);
    const { position } = JSON.parse(Buffer.from(bytes).toString("utf8"));
    await this.#disk.write(() => {
      this.#disk.staged = { position, name: file.name, bytes };
    });
  }
}

export class SimSnapshotStore extends MemorySnapshotStore {
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    super(disk.snapshots, MemoryMessageStore.source);
    this.#disk = disk;
  }

  override create(
    meta: SnapshotMeta,
    fill: (sink: SnapshotSink) => Promise<unknown>,
  ): Promise<SnapshotSource> {
    const disk = this.#disk;
    return super.create(meta, async (sink) => {
      await fill({
        write: async (name, bytes) => {
          await disk.wait();
          await sink.write(name, bytes);
        },
        link: (name, path, bytes) => sink.link(name, path, bytes),
      });
      await disk.wait();
    });
  }
}
