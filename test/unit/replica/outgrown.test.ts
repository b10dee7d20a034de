/** Tests when a snapshot is replaced to free disk space. An old snapshot keeps files on disk that retention has already removed. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.ts";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import type { SnapshotSource } from "../../../cluster/log/snapshot-store.ts";
import { isOutgrown } from "../../../src/replica/applying/outgrown-snapshot.ts";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { STATE_FILE } from "../../../src/replica/applying/state-file.ts";
import { takeBackup } from "../../../src/services/backup/take-backup.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { documentOf } from "../../support/patches.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { FOREVER, policy } from "../contracts/message-store.stream.ts";

const MIB = 1024 * 1024;

describe("a snapshot is worth replacing", () => {
  const segments = (count: number) =>
    Array.from({ length: count }, (_, nth) => ({ name: `${nth}.seg`, bytes: 64 * MIB }));
  const files = (count: number) => [...segments(count), { name: STATE_FILE, bytes: MIB }];
  const without = (count: number, gone: number) =>
    new Set(
      segments(count)
        .slice(gone)
        .map(({ name }) => name),
    );

  it("when retention has removed over a quarter of its bytes, and more than one segment", () => {
    expect(isOutgrown(files(4), without(4, 0), null)).toBe(false);
    expect(isOutgrown(files(4), without(4, 1), null)).toBe(false);
    expect(isOutgrown(files(4), without(4, 2), null)).toBe(true);
    expect(isOutgrown(files(40), without(40, 10), null)).toBe(false);
    expect(isOutgrown(files(40), without(40, 11), null)).toBe(true);
  });

  it("when retention has removed most of it, even if that is less than one segment", () => {
    const of = (state: number, gone: number) => [
      { name: STATE_FILE, bytes: state * MIB },
      { name: "gone", bytes: gone * MIB },
    ];
    expect(isOutgrown(of(1, 30), new Set(), null)).toBe(true);
    expect(isOutgrown(of(20, 30), new Set(), null)).toBe(false);
    expect(isOutgrown(of(0, 3), new Set(), null)).toBe(false);
  });

  it("sooner on a full disk, if the new snapshot fits and frees more space than it takes", () => {
    expect(isOutgrown(files(40), without(40, 0), 100 * MIB)).toBe(false);
    expect(isOutgrown(files(40), without(40, 1), 100 * MIB)).toBe(true);
    expect(isOutgrown([{ name: STATE_FILE, bytes: 65 * MIB }, ...segments(1)], new Set(), 500 * MIB)).toBe(
      false,
    );
    expect(isOutgrown(files(40), without(40, 1), 2 * MIB)).toBe(false);
  });
});

describe("a replica that is short of disk space", () => {
  let dir: string;
  const opened: Replica[] = [];

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "jangada-outgrown-"));
  });

  afterEach(async () => {
    for (const replica of opened.splice(0)) await replica.abort();
    await rm(dir, { recursive: true, force: true });
  });

  async function open(
    name: string,
    diskLeftBytes = () => MIB,
  ): Promise<{ replica: Replica; store: SegmentStore }> {
    await mkdir(join(dir, name));
    const store = new SegmentStore({ dir: join(dir, name), segmentBytes: 1_000 });
    const replica = new Replica({
      stateStore: new MemoryStateStore(),
      messageStore: store,
      onEffect: () => undefined,
      onApplied: () => undefined,
      diskLeftBytes,
      onBroken: () => undefined,
    });
    await replica.open();
    opened.push(replica);
    return { replica, store };
  }

  it("abandons a snapshot that would leave no space for a checkpoint", async () => {
    let leftBytes = 100 * MIB;
    const { replica } = await open("here", () => leftBytes);
    const snapshots = new FileSnapshotStore({ dir: join(dir, "snapshots"), group: 0 });
    await snapshots.open();
    const apply = (index: number, ...commands: Command[]): void =>
      replica.apply([
        { index, term: 1, data: encodeEnvelope({ ...envelopeOf(...commands), sequence: index }) },
      ]);
    const take = async (meanwhile = (): void => undefined): Promise<SnapshotSource> => {
      const pinned = await replica.pin();
      meanwhile();
      const meta = { index: pinned.index, term: 1, confState: EMPTY_CONF_STATE };
      return snapshots.create(meta, (sink) => pinned.write(sink)).finally(() => pinned.release());
    };
    apply(1, documentOf("a", 1e6));
    const large = await take();
    leftBytes = MIB / 2;
    await expect(take(() => apply(2, documentOf("b", 1e6)))).rejects.toMatchObject({ code: "disk_full" });
    expect(replica.hasOutgrown(large)).toBe(false);

    apply(3, { kind: "delete-topic", topic: "a" }, { kind: "delete-topic", topic: "b" });
    expect(replica.hasOutgrown(large)).toBe(true);
    expect(replica.hasOutgrown(await take())).toBe(false);
  });

  it("writes nothing of a snapshot that cannot fit", async () => {
    const { replica } = await open("here", () => 6 * MIB);
    const commands = ["a", "b", "c", "d"].map((topic) => documentOf(topic, 1e6));
    replica.apply([{ index: 1, term: 1, data: encodeEnvelope({ ...envelopeOf(...commands), sequence: 1 }) }]);
    let bytes = 0;
    const count = async ({ byteLength }: Uint8Array): Promise<void> => {
      bytes += byteLength;
    };
    const pinned = await replica.pin();
    const writing = pinned.write({ write: (_, chunk) => count(chunk), link: async () => 0 });
    await expect(writing).rejects.toMatchObject({ code: "disk_full" });
    pinned.release();
    expect(bytes).toBe(0);
  });

  it("needs no free disk space for a backup", async () => {
    const { replica } = await open("here", () => 0);
    const commands = ["a", "b"].map((topic) => documentOf(topic, 1e6));
    replica.apply([{ index: 1, term: 1, data: encodeEnvelope({ ...envelopeOf(...commands), sequence: 1 }) }]);
    let bytes = 0;
    await takeBackup(replica, { nodeId: "1", eventId: "0-0-abcd" }, async ({ byteLength }) => {
      bytes += byteLength;
    });
    expect(bytes).toBeGreaterThan(4e6);
  });

  it("frees the space of removed messages by taking a new snapshot at the same index", async () => {
    const { replica, store } = await open("here");
    const snapshots = new FileSnapshotStore({ dir: join(dir, "snapshots"), group: 0 });
    await snapshots.open();
    const take = async (): Promise<SnapshotSource> => {
      const pinned = await replica.pin();
      const meta = { index: pinned.index, term: 1, confState: EMPTY_CONF_STATE };
      const source = await snapshots.create(meta, (sink) => pinned.write(sink));
      pinned.release();
      return source;
    };
    const commands = Array.from({ length: 20 }, (_, nth) => publishOf("t", `${nth}`.repeat(200)));
    replica.apply([{ index: 1, term: 1, data: encodeEnvelope({ ...envelopeOf(...commands), sequence: 1 }) }]);
    const full = await take();
    expect(replica.hasOutgrown(full)).toBe(false);

    await store.retain(policy({ nowMs: Number.MAX_SAFE_INTEGER, topic: () => ({ ...FOREVER, ageMs: 0 }) }));
    expect(replica.hasOutgrown(full)).toBe(true);
    const small = await take();
    expect(replica.hasOutgrown(small)).toBe(false);
    const bytesOf = ({ files }: SnapshotSource): number => files.reduce((sum, { bytes }) => sum + bytes, 0);
    expect(bytesOf(small)).toBeLessThan(bytesOf(full) / 2);

    const other = await open("elsewhere");
    await other.replica.restore(small);
    expect([other.replica.appliedIndex, other.replica.machine.head]).toEqual([1, 20]);
  });
});
