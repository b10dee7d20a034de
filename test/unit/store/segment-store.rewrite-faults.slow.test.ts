/** Injects a fault at each disk call of a segment rewrite, which seals, compresses, merges and drops segments. */
import { expect, it } from "vitest";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { MountedDisk } from "../../sim/disks/sim-file-ports.ts";
import { SimFiles, systemError } from "../../sim/disks/sim-files.ts";
import { soundMount } from "../../sim/disks/sound-mount.ts";
import { Chance } from "../../sim/world/chance.ts";
import {
  EMPTY_MARK,
  policy,
  readAll,
  rewriteAll,
  Stream,
  show,
  topicOf,
} from "../contracts/message-store.stream.ts";

const DELETED = 2;

/** A disk with a small topic and a large deleted one, together with the store position of its last checkpoint. */
class Home {
  readonly files = new SimFiles();
  readonly stream = new Stream();
  readonly chance: Chance;
  mark = EMPTY_MARK;
  /** The number of disk calls until the fault. Then every call fails with EIO, or a single call fails with ENOSPC. */
  callsLeft = Number.POSITIVE_INFINITY;
  code: "EIO" | "ENOSPC" = "EIO";

  readonly mayCompress: boolean;

  constructor(seed: number, mayPack: boolean) {
    this.mayCompress = mayPack;
    this.chance = new Chance(seed);
    this.files.makeDirectory("/d", true);
  }

  async open(): Promise<SegmentStore> {
    const mount = soundMount(this.files, this.chance);
    mount.faults.outcome = (call) => {
      this.callsLeft -= 1;
      if (this.code === "EIO" ? this.callsLeft < 0 : this.callsLeft === -1)
        throw systemError(this.code, call);
      return "done";
    };
    const store = new SegmentStore({
      dir: "/d",
      disk: new MountedDisk(mount),
      segmentBytes: 2_000,
      recentBytesMax: 0,
    });
    await store.open(this.mark, (id) => (id === DELETED ? undefined : topicOf(id)));
    return store;
  }

  async fill(): Promise<SegmentStore> {
    const store = await this.open();
    for (let i = 0; i < 3; i += 1) {
      store.append([this.stream.message(1), this.stream.message(DELETED, { payload: "x".repeat(1_100) })]);
      this.mark = await store.sync();
    }
    store.forget(DELETED);
    return store;
  }

  async rewrite(store: SegmentStore): Promise<void> {
    await store.retain(policy({}));
    await rewriteAll(
      store,
      (mark) => {
        this.mark = mark;
      },
      { mayCompress: this.mayCompress },
    );
  }

  /** Checks that a restart has every message, and that a rewrite then leaves one segment with them and one empty segment. */
  async check(): Promise<void> {
    this.callsLeft = Number.POSITIVE_INFINITY;
    const store = await this.open();
    const kept = this.stream.all.filter(({ topic }) => topic.id !== DELETED);
    expect((await readAll(store)).messages.map(show)).toEqual(kept.map(show));
    expect(store.stats(1).messages).toBe(kept.length);
    await this.rewrite(store);
    const listed = store.files(this.mark);
    for (const file of listed) await store.check({ ...file, from: 0 });
    expect([...this.files.list("/d/messages")].sort()).toEqual(listed.map(({ name }) => name).sort());
    expect(listed.filter(({ name }) => name.endsWith(".seg"))).toHaveLength(2);
    expect(store.figures.compressedBytes > 0).toBe(this.mayCompress);
  }
}

const isDiskError = (error: unknown): void =>
  expect(error).toMatchObject({ code: expect.stringMatching(/^disk_/) });

const FAULTS = ["a power loss", "a crash, then a power loss during the start", "a full disk"];

it.each(
  FAULTS.flatMap(
    (fault) =>
      [
        [fault, "copies"],
        [fault, "packs"],
      ] as const,
  ),
)(
  "rewriting segment files loses no message after %s while the store %s the segments",
  async (fault, work) => {
    let [calls, survived] = [0, 0];
    for (let isMet = true; isMet; calls += 1) {
      const home = new Home(calls, work === "packs");
      const store = await home.fill();
      home.callsLeft = calls;
      if (fault === "a full disk") home.code = "ENOSPC";
      await home.rewrite(store).then(() => {
        survived += 1;
      }, isDiskError);
      isMet = home.callsLeft < 0;
      if (fault.startsWith("a crash")) {
        home.files.crash(home.chance, false);
        home.callsLeft = home.chance.whole(0, 60);
        await home.open().catch(isDiskError);
      }
      home.files.crash(home.chance, true);
      await home.check();
    }
    expect(calls).toBeGreaterThan(40);
    // A copy that runs out of disk space is abandoned without an error.
    if (fault === "a full disk") expect(survived).toBeGreaterThan(12);
  },
);
