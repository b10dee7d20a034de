/**
 * The simulated disk of one process. It holds the durable data and the writes that are in progress. In a crash, each of
 * those writes is either lost or completed, at random. The next process gets a copy of the data, so that the crashed
 * process cannot change it.
 */

import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { emptyLogImage, type MemoryLogImage } from "../../support/memory-log.ts";
import type { MemorySnapshotImage } from "../../support/memory-snapshot-store.ts";
import type { MemoryStateImage } from "../../support/memory-state-store.ts";
import type { MemoryMessageImage } from "../../support/memory-store.ts";
import type { Chance } from "../world/chance.ts";
import type { Scope } from "../world/event-queue.ts";
import { type FileBase, GROUP_DIRECTORY } from "./file-stores.ts";
import { SimFiles } from "./sim-files.ts";

/** A snapshot's messages that have been written but are not in use yet. */
export interface StagedMessages {
  readonly position: number;
  readonly name: string;
  readonly bytes: Uint8Array;
}

export interface Images {
  readonly log: MemoryLogImage;
  readonly snapshots: MemorySnapshotImage;
  readonly state: MemoryStateImage;
  readonly messages: MemoryMessageImage;
  readonly staged: StagedMessages | null;
  /** The files of the production stores. All processes on this disk share them, and a dead process's calls have no effect. */
  readonly files: SimFiles;
}

export function emptyImages(): Images {
  const files = new SimFiles();
  files.makeDirectory(GROUP_DIRECTORY, true);
  return {
    files,
    log: emptyLogImage(),
    snapshots: { latest: null },
    state: { entries: new Map() },
    messages: { messages: [], floors: new Map(), syncedThrough: 0 },
    staged: null,
  };
}

export function copyOf({ log, snapshots, state, messages, staged, files }: Images): Images {
  return {
    files,
    log: { ...log, entries: [...log.entries] },
    snapshots: { ...snapshots },
    state: { ...state },
    messages: { ...messages },
    staged,
  };
}

interface Write {
  readonly finish: () => void | Promise<void>;
}

export class SimDisk {
  readonly log: MemoryLogImage;
  readonly snapshots: MemorySnapshotImage;
  readonly state: MemoryStateImage;
  readonly messages: MemoryMessageImage;
  staged: StagedMessages | null;
  readonly files: SimFiles;
  /** The options for opening the production stores, or `null` if the process uses in-memory stores. */
  readonly base: FileBase | null;
  /** The messages that were appended but not synced, which the operating system may write at any time. */
  unsynced: StoredMessage[] = [];
  readonly #scope: Scope;
  readonly #wait: () => Promise<void>;
  readonly #underWay = new Set<Write>();
  /** Called first in a crash, so that a planted bug can drop what it falsely reported as durable. */
  onPowerLoss: () => void = () => undefined;

  /** Creates a disk that holds `images`, for the process of `scope`. `wait` simulates the time that one sync takes. */
  constructor(images: Images, scope: Scope, wait: () => Promise<void>, base: FileBase | null = null) {
    const { log, snapshots, state, messages, staged, files } = copyOf(images);
    this.files = files;
    this.base = base;
    this.log = log;
    this.snapshots = snapshots;
    this.state = state;
    this.messages = messages;
    this.staged = staged;
    this.#scope = scope;
    this.#wait = wait;
  }

  /**
   * Performs an atomic write, which is durable when the promise resolves. A write that begins after the crash has no
   * effect. Such writes occur because the simulator cannot cancel the promise callbacks of a crashed process.
   */
  async write(finish: () => void | Promise<void>): Promise<void> {
    const write = { finish: this.#scope.alive ? finish : (): void => undefined };
    this.#underWay.add(write);
    await this.#wait();
    try {
      await write.finish();
    } finally {
      this.#underWay.delete(write);
    }
  }

  wait(): Promise<void> {
    return this.#wait();
  }

  /** Returns the disk contents that the next process finds. Call it once, after this process has ended. */
  async afterCrash(chance: Chance, isPowerLoss: boolean): Promise<Images> {
    this.onPowerLoss();
    this.files.crash(chance, isPowerLoss);
    for (const { finish } of [...this.#underWay]) if (chance.of(0.5)) await finish();
    const { syncedThrough, messages } = this.messages;
    const durableThrough = Math.max(syncedThrough, messages.at(-1)?.position ?? 0);
    const tail = this.unsynced.filter(({ position }) => position > durableThrough);
    const kept = tail.slice(0, chance.whole(0, tail.length));
    this.messages.messages = [...messages, ...kept];
    return copyOf(this);
  }
}

/** Returns the identifier (tag) of a node's data directory. Each new disk gets a different identifier. */
export function tagOf(id: string, generation: number): string {
  return `disk ${generation} of ${id}`;
}
