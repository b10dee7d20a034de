/** Tests that snapshots which fail at a damaged message file do not keep that file from being repaired. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.ts";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";

/** Opens a replica whose messages fill several files. */
async function openMember() {
  const dir = await mkdtemp(join(tmpdir(), "jangada-snapshot-repair-"));
  await mkdir(join(dir, "messages"));
  const store = new SegmentStore({ dir: join(dir, "messages"), segmentBytes: 1_000, recentBytesMax: 0 });
  store.tolerateDamage({ onSuspect: () => undefined, repaired: async () => undefined });
  const replica = new Replica({
    stateStore: new MemoryStateStore(),
    messageStore: store,
    onEffect: () => undefined,
    onApplied: () => undefined,
    onBroken: () => undefined,
  });
  await replica.open();
  onTestFinished(async () => {
    await replica.abort();
    await rm(dir, { recursive: true, force: true });
  });
  const snapshots = new FileSnapshotStore({ dir: join(dir, "snapshots"), group: 0 });
  await snapshots.open();

  let index = 0;
  const publish = async () => {
    index += 1;
    const envelope = { ...envelopeOf(publishOf("t", `<${index}>`.padEnd(600, "x"))), sequence: index };
    replica.apply([{ index, term: 1, data: encodeEnvelope(envelope) }]);
    await replica.checkpoint();
  };
  for (let i = 0; i < 6; i += 1) await publish();

  const takeSnapshot = async () => {
    const pinned = await replica.pin();
    const meta = { index: pinned.index, term: 1, confState: EMPTY_CONF_STATE };
    await snapshots.create(meta, (sink) => pinned.write(sink)).finally(() => pinned.release());
    return pinned.index;
  };
  const damageFirstFile = async () => {
    const { name, path } = store.files(await store.sync())[0]!;
    const bytes = await readFile(path);
    bytes[bytes.indexOf("<1>")]! ^= 1;
    await writeFile(path, bytes);
    return name;
  };
  return { replica, repairs: store.repairs!, publish, takeSnapshot, damageFirstFile };
}

it("after a snapshot has failed at a damaged file, the next attempt does not hold the files until the repair", async () => {
  const [member, peer] = [await openMember(), await openMember()];
  const name = await member.damageFirstFile();
  await expect(member.takeSnapshot()).rejects.toMatchObject({ code: "not_ready" });
  await member.repairs.examine();

  await expect(member.replica.pin()).rejects.toMatchObject({ code: "not_ready" });
  const outcome = await member.repairs.repair(name, {
    sources: [(query) => peer.repairs.blocks(query)],
    givesUp: [],
    freeSpaceBytes: 1e9,
    atCheckpoint: (work) => member.replica.atCheckpoint(work),
  });
  expect(outcome).toEqual({ kind: "repaired", lost: [] });
  expect(await member.takeSnapshot()).toBe(6);
});

it("damage in a file that the last snapshot already contains does not stop snapshots, so the log stays bounded", async () => {
  const member = await openMember();
  await member.takeSnapshot();
  const name = await member.damageFirstFile();
  await member.repairs.scrub(async () => undefined);
  await member.repairs.examine();
  expect(member.repairs.awaitsRepair(name)).toBe(true);

  await member.publish();
  expect(await member.takeSnapshot()).toBe(7);
});
