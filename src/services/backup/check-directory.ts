/** Checks every file in the data directory of a stopped node for corruption, without changing any data. */
import { existsSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { lockDirectory } from "../../../cluster/log/directory-lock.ts";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import { checkLog } from "../../../cluster/log/recovery.ts";
import { readWhole, unlessMissing } from "../../../common/disk.ts";
import { asError, DAMAGE_REMEDY, isDamage, unlessDamaged } from "../../../common/errors.ts";
import { nodeDisk as disk } from "../../../common/node-disk.ts";
import { markIn } from "../../replica/applying/stored-mark.ts";
import { GROUP, NAMES } from "../../replica/directory/data-directory.ts";
import { parseIdentity } from "../../replica/directory/node-identity.ts";
import type { StoreMark } from "../../store/message-store.ts";
import {
  parseStoreFileName,
  storeCorrupt,
  storeFileName,
} from "../../store/messages/format/segment-format.ts";
import { decodeTrims, isDropped, NO_TRIMS } from "../../store/messages/format/trims.ts";
import { checkStoreFile } from "../../store/messages/recovery/file-check.ts";
import { CURRENT, INCOMING } from "../../store/messages/recovery/replacement.ts";
import { SealedIndex } from "../../store/messages/segments/sealed-index.ts";
import { LmdbStateStore } from "../../store/state/lmdb-state-store.ts";

export interface CheckedPart {
  readonly part: string;
  /** One message per corrupt file, giving the file's name and how to fix it. */
  readonly faults: readonly string[];
}

const BY_ITSELF = "start the node, which makes this file again";
const FROM_PEERS =
  "start the node: a member of a cluster repairs itself, and for a single node see jangada damage ls";

/**
 * Checks the data directory `root` and yields a result for each part of it. Yields nothing if no node has
 * ever run there. Throws `directory_locked` if a node is running there.
 */
export async function* checkDirectory(root: string): AsyncGenerator<CheckedPart> {
  const dir = join(root, NAMES.groups, String(GROUP));
  if (!existsSync(dir)) return;
  const lock = await lockDirectory(root);
  try {
    const identity = join(root, NAMES.identity);
    // A directory restored from a backup has neither an identity file nor a log until the node first starts.
    let hasRun = existsSync(join(dir, NAMES.log));
    if (hasRun || existsSync(identity)) {
      const faults = await faultsOf(async () => {
        ({ hasRun } = parseIdentity(identity, await readFile(identity, "utf8")));
      });
      yield { part: NAMES.identity, faults };
    }
    const log = { disk, dir: join(dir, NAMES.log), group: GROUP, durability: "os" } as const;
    if (hasRun) yield { part: "the Raft log", faults: await faultsOf(() => checkLog(log)) };
    let mark: StoreMark | null = null;
    const ofState = await faultsOf(async () => {
      mark = await checkState(dir);
    });
    yield { part: "the state store", faults: ofState };
    // Check the message files against `mark`, the saved record of where they end. Do not use that record if
    // the node stopped halfway through installing a snapshot. It may then describe the incoming files instead
    // of the ones being checked.
    const ofMessages = await messageFaults(join(dir, CURRENT), existsSync(join(dir, INCOMING)) ? null : mark);
    yield { part: "the messages", faults: ofMessages };
    const snapshots = new FileSnapshotStore({ dir: join(dir, NAMES.snapshots), group: GROUP });
    const verify = async (): Promise<void> => (await snapshots.peek())?.verify();
    yield {
      part: "the snapshot",
      faults: await faultsOf(verify, BY_ITSELF),
    };
  } finally {
    await lock.release();
  }
}

/**
 * Runs `check` and returns the message of the corruption error that it throws, if any. If `remedy` is given,
 * it replaces the default advice in that message.
 */
async function faultsOf(check: () => Promise<unknown>, remedy?: string): Promise<string[]> {
  try {
    await check();
    return [];
  } catch (error) {
    if (!isDamage(error)) throw error;
    const { message } = asError(error);
    return [
      remedy === undefined
        ? message
        : `${message.replace(`; ${DAMAGE_REMEDY}`, "").replace(/\. Nothing was changed.*/, "")}; ${remedy}`,
    ];
  }
}

async function checkState(dir: string): Promise<StoreMark> {
  const path = join(dir, "state", "data.mdb");
  // Check for the file first, because opening the store would create it.
  if (!existsSync(path)) throw storeCorrupt(path, "the file is missing");
  const store = new LmdbStateStore({ dir });
  try {
    await store.open();
    return markIn(store.load());
  } finally {
    await store.close();
  }
}

/**
 * Verifies the message store's files in `dir` and returns a description of each fault. If the checkpointed
 * end of the messages (`mark`) is unknown, the newest segment is skipped, because a crash may have left a
 * torn write at its end.
 */
async function messageFaults(dir: string, mark: StoreMark | null): Promise<string[]> {
  const names = ((await unlessMissing(disk.list(dir))) ?? []).flatMap(
    (name) => parseStoreFileName(name) ?? [],
  );
  const numbersOf = (wanted: string): number[] =>
    names
      .filter(({ kind }) => kind === wanted)
      .map(({ number }) => number)
      .sort((a, b) => a - b);
  const present = numbersOf("seg");
  const newestTrims = numbersOf("trims").at(-1);
  let trims = NO_TRIMS;
  const faults = await faultsOf(async () => {
    const path = join(dir, storeFileName(newestTrims ?? 0, "trims"));
    if (newestTrims !== undefined) trims = decodeTrims(await readWhole(disk, path), path);
  });
  const knowsDrops = faults.length === 0;
  const last = mark?.segment ?? (present.at(-1) ?? 0) - 1;
  for (let number = trims.droppedThrough + 1; number <= last; number += 1) {
    if (knowsDrops ? isDropped(trims, number) : !present.includes(number)) continue;
    let bytes = number === mark?.segment ? mark.bytes : null;
    const checkIndex = async (): Promise<void> => {
      const path = join(dir, storeFileName(number, "idx"));
      const index = await unlessDamaged(SealedIndex.verified(disk, path));
      if (index === null) throw storeCorrupt(path, "the index is missing or has a wrong checksum");
      bytes = index.header.segmentBytes;
      await index.close();
    };
    const checkSegment = async (): Promise<void> => {
      const name = storeFileName(number, "seg");
      const path = join(dir, name);
      if (!existsSync(path)) throw storeCorrupt(path, "the segment is missing");
      await checkStoreFile(
        { disk },
        {
          name,
          path,
          from: 0,
          bytes: Math.max(1, bytes ?? (await stat(path)).size),
        },
      );
    };
    if (bytes === null) faults.push(...(await faultsOf(checkIndex, BY_ITSELF)));
    faults.push(...(await faultsOf(checkSegment, FROM_PEERS)));
  }
  return faults;
}
