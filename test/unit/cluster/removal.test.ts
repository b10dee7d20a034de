/** Tests that after a removal the remaining members can form a quorum, even if they all restart. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { EntryKind } from "../../../cluster/base/types.ts";
import { changeOf } from "../../../cluster/log/change-data.ts";
import { leads, type Member, MemoryGroup } from "../../support/memory-group.ts";
import { emptyLogImage, MemoryLog, type MemoryLogImage } from "../../support/memory-log.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";

let group: MemoryGroup;
let again: MemoryGroup;

beforeEach(() => {
  group = new MemoryGroup(new MemoryNetwork());
  again = new MemoryGroup(new MemoryNetwork());
});

afterEach(async () => {
  await group.stop();
  await again.stop();
});

/** A fake disk. After hold(), it stores the next membership change, but that sync and all later ones block. */
class HeldDisk {
  readonly image = emptyLogImage();
  readonly log = new MemoryLog(this.image, () => this.#sync());
  #holdsFrom = Number.POSITIVE_INFINITY;
  #waiting: (() => void)[] = [];

  /** Makes the next membership change the last entry that the disk accepts. */
  hold(): void {
    this.#holdsFrom = this.#changes() + 1;
  }

  release(): void {
    this.#holdsFrom = Number.POSITIVE_INFINITY;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** Returns the log that a restart would find now. */
  copy(): MemoryLogImage {
    return { ...this.image, entries: [...this.image.entries] };
  }

  #changes(): number {
    return this.image.entries.filter(({ kind }) => kind === EntryKind.ConfChange).length;
  }

  async #sync(): Promise<void> {
    if (this.#changes() < this.#holdsFrom) return;
    await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }
}

interface Begun {
  readonly leader: Member;
  readonly others: readonly Member[];
  readonly disks: ReadonlyMap<string, HeldDisk>;
}

async function begun(ids: readonly string[]): Promise<Begun> {
  const disks = new Map(ids.map((id) => [id, new HeldDisk()]));
  const members = ids.map((id) =>
    group.member(id, ids, { image: disks.get(id)!.image, log: disks.get(id)!.log }),
  );
  for (const each of members) await each.start();
  await group.until(() => members.some(leads), "one leads");
  const leader = members.find(leads)!;
  await group.until(() => leader.node.changes.isFounded, "they have met");
  await group.pass(5);
  return { leader, others: members.filter((member) => member !== leader), disks };
}

test("in a group of two, a member's removal takes effect only after the leader has synced the removal to disk", async () => {
  const { leader, others, disks } = await begun(["1", "2"]);
  const [out] = others as [Member];
  const disk = disks.get(leader.id)!;
  disk.hold();
  const removed = leader.node.changes.remove(out.id);
  await group.pass(30);
  expect(disk.image.entries.at(-1)).toMatchObject({ kind: EntryKind.ConfChange });
  expect(out.failures).toEqual([]);
  expect(out.node.status().voters).toContain(out.id);
  disk.release();
  await group.settled(removed, "it is removed");

  const alone = again.member(leader.id, [], { image: disk.copy(), snapshots: leader.snapshots });
  await alone.start();
  await again.until(() => leads(alone), "it leads");
});

test("a member's removal completes only when a majority of the remaining members has synced the removal to disk", async () => {
  const { leader, others, disks } = await begun(["1", "2", "3", "4"]);
  const [out, ...left] = others as [Member, Member, Member];
  const [first, second] = left.map(({ id }) => disks.get(id)!) as [HeldDisk, HeldDisk];
  for (const disk of [first, second]) disk.hold();
  let isAnswered = false;
  const removed = leader.node.changes.remove(out.id).then(() => {
    isAnswered = true;
  });
  await group.pass(25);
  expect(leader.node.status().voters).not.toContain(out.id);
  expect(isAnswered).toBe(false);
  second.release();
  await group.settled(removed, "it is removed");

  const copies = [first.copy(), second.copy()];
  first.release();
  const back = left.map(({ id }, nth) => again.member(id, [], { image: copies[nth]! }));
  for (const each of back) await each.start();
  await again.until(() => back.some(leads), "one of two leads");
});

test("the leader does not tell a removed member that its removal is committed, so the member cannot stop too early", async () => {
  const ids = ["1", "2", "3", "4"];
  /** The highest commit index that was sent to each member. */
  const told = new Map<string, number>();
  const members = ids.map((id) => {
    const transport = group.network.join(id);
    const send = transport.send.bind(transport);
    transport.send = (to, frame) => {
      if (frame.kind === "raft") told.set(to, Math.max(told.get(to) ?? 0, frame.message.commit));
      send(to, frame);
    };
    return group.member(id, ids, { transport });
  });
  for (const each of members) await each.start();
  await group.until(
    () => members.some((each) => leads(each) && each.node.changes.isFounded),
    "they have met",
  );
  await group.pass(5);
  const leader = members.find(leads)!;
  const [out, other] = members.filter((member) => member !== leader) as [Member, Member];
  await group.settled(leader.node.changes.remove(out.id), "it is removed");
  const changes = leader.image.entries.filter(({ kind }) => kind === EntryKind.ConfChange);
  const removal = changes.find((entry) => changeOf(entry)?.kind === "remove")!.index;
  expect(told.get(other.id)).toBeGreaterThanOrEqual(removal);
  expect(told.get(out.id)).toBeLessThan(removal);
});

test("a leadership transfer just after a removal waits until the target has applied the removal", async () => {
  const { leader, others, disks } = await begun(["1", "2", "3", "4"]);
  const [out, slow] = others as [Member, Member];
  disks.get(slow.id)!.hold();
  await group.settled(leader.node.changes.remove(out.id), "it is removed");
  const transferred = leader.node.changes.transfer(slow.id, true);
  await group.pass(25);
  expect(leads(leader)).toBe(true);
  disks.get(slow.id)!.release();
  expect(await group.settled(transferred, "it has taken over")).toBe(slow.id);
});
