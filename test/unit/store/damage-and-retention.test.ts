/** Tests retention while a file is damaged, and after its repair. */
import { describe, expect, it } from "vitest";
import type { RetentionRule } from "../../../src/state-machine/command.ts";
import type { TopicLimits } from "../../../src/store/retention-store.ts";
import { FOREVER, policy, readAll, Stream } from "../contracts/message-store.stream.ts";
import { fleet, PackedStore } from "./packed-store.ts";
import { path } from "./store-on-disk.ts";

const under = (limits: Partial<RetentionRule>): TopicLimits => ({
  ...FOREVER,
  last: limits.last,
  rule: { filter: "#", whenFull: "drop", ...limits } as RetentionRule,
});

it("after a lost compressed file is repaired, a member keeps as many messages within its disk quota as its peer does", async () => {
  const { all } = fleet(6, 400);
  const packSizes = { groupBytesMax: 1 << 20, pieceBytes: 4_000 };
  const filled = async () =>
    (await PackedStore.filled(all, { segmentBytes: 100_000, compressionSizes: packSizes })).pack();
  const [home, peer] = [await filled(), await filled()];
  const limits = under({ bytes: Math.ceil(1.2 * peer.store.bytes()) });
  const lost = home.packed()[0]!;
  for (const name of [lost, lost.replace(".seg", ".idx")]) await home.disk.unlink(name);
  expect(await (await home.start()).repair([peer.source])).toEqual(["repaired"]);
  for (const member of [peer, home]) {
    await member.store.retain(policy({ topic: () => limits }));
    expect(member.store.stats(1).messages).toBe(400);
  }
  await (await home.start()).expectToHave(all);
});

describe.each(["while it runs", "at a start"])("retention, with damage that the store finds %s", (when) => {
  const noticed = async (home: PackedStore) => (when === "at a start" ? home.start() : home);

  /** Builds a store with two topics, in which retention has removed part of each topic's oldest block of messages. */
  async function trimmedTo(limits: TopicLimits) {
    const stream = new Stream();
    const home = await new PackedStore({ segmentBytes: 2_000 }).start();
    const write = async (blocks: number): Promise<void> => {
      for (let block = 0; block < blocks; block += 1)
        await home.write(
          Array.from({ length: 20 }, (_, i) =>
            stream.message(1 + (i % 2), { payload: `<${stream.all.length + 1}>` }),
          ),
        );
    };
    const round = async (): Promise<number[]> => {
      await home.store.retain(policy({ topic: () => limits }));
      return [1, 2].map((id) => home.store.stats(id).messages);
    };
    const flipOldest = (): void => {
      const payload = `<${home.store.stats(1).firstPosition}>`;
      const files = home.disk.paths().filter((name) => name.endsWith(".seg"));
      const bytes = files.map((name) => home.disk.content(name)).find((file) => file.includes(payload))!;
      bytes[bytes.indexOf(payload)]! ^= 1;
    };
    await write(11);
    await round();
    return { home, stream, write, round, flipOldest };
  }

  it("skips only the damaged block, and removes it once all its messages are due for removal", async () => {
    const { home, stream, write, round, flipOldest } = await trimmedTo(under({ last: 107 }));
    flipOldest();
    await noticed(home);
    await home.write([stream.message(1), stream.message(2)]);
    const [waiting, other] = await round();
    expect([waiting! > 107, other]).toEqual([true, 107]);
    await write(20);
    expect(await round()).toEqual([107, 107]);
    const kept = (await readAll(home.store, { topics: { ids: [1] } })).messages;
    expect(kept.length).toBe(107);
    expect(home.disk.paths()).not.toContain(path(2, "seg"));
    await home.repair([]);
    await (await home.start()).expectToHave(stream.all.slice(-214));
  });

  it("still enforces a retention rule's disk quota", async () => {
    const { home, write, round, flipOldest } = await trimmedTo(under({ bytes: 3_000 }));
    const before = await round();
    flipOldest();
    await noticed(home);
    await write(20);
    await round();
    for (const [at, messages] of (await round()).entries()) {
      expect(messages).toBeLessThan(1.2 * before[at]!);
      expect(messages).toBeGreaterThan(0.8 * before[at]!);
    }
  });
});

it("losing a file together with its index stops retention only for the topics in that file", async () => {
  const stream = new Stream();
  const home = await new PackedStore({ segmentBytes: 2_000 }).start();
  for (const id of [1, 2])
    for (let block = 0; block < 30; block += 1)
      await home.write(Array.from({ length: 20 }, () => stream.message(id)));
  for (const kind of ["seg", "idx"]) await home.disk.unlink(path(1, kind));
  const limits = under({ last: 5, bytes: 1e6 });
  await home.store.retain(policy({ topic: () => limits }));
  expect([home.store.stats(1), home.store.stats(2)]).toMatchObject([
    { messages: 600, firstPosition: 1 },
    { messages: 5 },
  ]);
  const before = home.store.bytes();
  await home.pack();
  expect(home.store.bytes()).toBeLessThan(before);
});

it("a store with a lost file provides no snapshot until it is repaired, so that it cannot overwrite a peer's messages", async () => {
  const { all } = fleet(6, 400);
  const filled = () => PackedStore.filled(all, { segmentBytes: 100_000 });
  const [home, peer] = [await filled(), await filled()];
  for (const kind of ["seg", "idx"]) await home.disk.unlink(path(1, kind));
  const { store } = await home.start();
  const checkAll = async (): Promise<void> => {
    for (const file of store.files(await store.sync())) await store.check({ ...file, from: 0 });
  };
  await expect(checkAll()).rejects.toMatchObject({ code: "not_ready" });
  expect(await home.repair([peer.source])).toEqual(["repaired"]);
  await checkAll();
});
