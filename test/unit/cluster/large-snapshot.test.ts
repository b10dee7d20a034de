/** Tests the transfer of snapshots with many files, between stores on simulated disks. */
import { expect, test } from "vitest";
import { EMPTY_CONF_STATE, type PeerMessage } from "../../../cluster/base/types.ts";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import { SnapshotReceiver } from "../../../cluster/snapshot-receiver.ts";
import { SNAPSHOT_METHODS, SnapshotSender } from "../../../cluster/snapshot-sender.ts";
import { isOutgrown } from "../../../src/replica/applying/outgrown-snapshot.ts";
import { storeFileName } from "../../../src/store/messages/format/segment-format.ts";
import { isSealedFile } from "../../../src/store/snapshot-files.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker, turnOfLoop } from "../../support/memory-group.ts";
import { MemorySnapshotStore } from "../../support/memory-snapshot-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { contentOf } from "../contracts/snapshot-store.contract.ts";

const SNAPSHOT_MESSAGE = 7;
const FILE_BYTES = 100;

/** A disk on which, as under a low `ulimit -n`, only a few files can be open at once. */
class ScarceDisk extends SimulatedDisk {
  #open = 0;

  override async open(...given: Parameters<SimulatedDisk["open"]>): ReturnType<SimulatedDisk["open"]> {
    if (this.#open === 4) throw Object.assign(new Error("too many open files"), { code: "EMFILE" });
    const file = await super.open(...given);
    const close = file.close.bind(file);
    this.#open += 1;
    return Object.assign(file, {
      close: () => {
        this.#open -= 1;
        return close();
      },
    });
  }
}

async function pair() {
  const ticker = new HandTicker();
  const peers = new CallingPeers(ticker);
  const after = (delayMs: number, task: () => void) => ticker.after(delayMs, task);
  const ignore = (): void => undefined;
  const from = new MemorySnapshotStore();
  const sender = new SnapshotSender({
    ...{ calls: peers.join("1"), snapshots: from, bytesPerSecondMax: 1e9, monotonicMs: ticker.monotonicMs },
    ...{ after, onFailed: ignore, onInstalled: ignore, onDamaged: ignore },
  });
  const disk = new ScarceDisk();
  const to = new FileSnapshotStore({ dir: "/snapshots", group: 0, disk, isFinished: isSealedFile });
  await to.open();
  const receiver = new SnapshotReceiver({
    ...{ calls: peers.join("2"), snapshots: to, idle: async () => undefined },
    ...{ after, onReady: ignore, onWarning: ignore },
  });

  /** Sends a snapshot whose last segment is still being written. Resolves with the names of the downloaded files. */
  async function transfer(segments: number, fillOf = (number: number) => number): Promise<string[]> {
    const snapshot = { index: segments, term: 1, confState: EMPTY_CONF_STATE };
    await from.create(snapshot, async (sink) => {
      for (let number = 1; number <= segments; number += 1)
        for (const kind of number < segments ? (["seg", "idx"] as const) : (["seg"] as const))
          await sink.write(storeFileName(number, kind), Buffer.alloc(FILE_BYTES, fillOf(number)));
    });
    peers.sent.length = 0;
    sender.offered("2", segments);
    const offer: PeerMessage = {
      ...{
        kind: SNAPSHOT_MESSAGE,
        from: "1",
        to: "2",
        term: 1,
        logTerm: 0,
        index: 0,
        entries: [],
        commit: 0,
      },
      ...{ snapshot, reject: false, rejectHint: 0, context: "" },
    };
    receiver.offered(offer);
    while (receiver.isReceiving) {
      await turnOfLoop();
      ticker.tick();
    }
    expect(to.latest()?.files).toEqual(from.latest()?.files);
    expect(await contentOf(to.latest()!)).toEqual(await contentOf(from.latest()!));
    return peers.sent.flatMap(({ frame }) =>
      frame.kind === "request" && frame.method === SNAPSHOT_METHODS.read && frame.params["offset"] === 0
        ? [String(frame.params["name"]).replace(/^0+/, "")]
        : [],
    );
  }
  return { disk, transfer };
}

test("a member receives a snapshot with more files than it may open", async () => {
  const { transfer } = await pair();
  expect(await transfer(50)).toHaveLength(99);
});

test("a second snapshot brings only the segments that were not sealed in the first", async () => {
  const { transfer } = await pair();
  await transfer(20);
  expect((await transfer(21)).sort()).toEqual(["20.idx", "20.seg", "21.seg"]);
});

test("a file is downloaded again if it differs from the leader's, is damaged or is missing", async () => {
  const { disk, transfer } = await pair();
  await transfer(10);
  const pathOf = (number: number): string =>
    disk.paths().find((it) => it.endsWith(storeFileName(number, "seg")))!;
  disk.content(pathOf(2)).fill(0, 5, 6);
  await disk.unlink(pathOf(3));
  const downloaded = await transfer(11, (number) => (number === 4 ? 99 : number));
  expect(downloaded.sort()).toEqual(["10.idx", "10.seg", "11.seg", "2.seg", "3.seg", "4.idx", "4.seg"]);
});

test("a snapshot of 200 GiB is replaced once it keeps more than 1 GiB of removed messages on disk", () => {
  const bytes = 16 * 2 ** 20;
  const files = Array.from({ length: 12_800 }, (_, at) => ({ name: storeFileName(at + 1, "seg"), bytes }));
  const without = (count: number): Set<string> => new Set(files.slice(count).map(({ name }) => name));
  expect([64, 65].map((count) => isOutgrown(files, without(count), null, bytes))).toEqual([false, true]);
});
