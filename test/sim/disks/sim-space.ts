/**
 * Simulates the free space on a member's disk. In some runs the disk fills up, which pauses the member. The member
 * resumes when space is freed, or when it has discarded its stored messages to make room for a snapshot from a peer.
 */
import type { FreeSpaceThreshold } from "../../../cluster/disk-pressure.ts";
import type { StorageSpace } from "../../../src/replica/storage.ts";
import { needsDiskSpace } from "../../../src/state-machine/disk-space.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import { SharedDisk } from "../retention/shared-disks.ts";
import type { Chance } from "../world/chance.ts";

const PLENTY = 1 << 30;
/** The fraction of processes whose disk is low on space even while it is not full. */
const TIGHT_CHANCE = 0.3;

export class SimSpace {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #id: string;
  readonly #restart: () => void;
  #phase: "ample" | "full" | "cramped" = "ample";
  #fullSinceMs = 0;
  readonly #shared: SharedDisk | null;
  #life: MemberLife | null = null;

  constructor(setting: Setting, id: string, restart: () => void) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`room ${id}`);
    this.#id = id;
    this.#restart = restart;
    setting.history.room.watch(id, () => (this.#isFull ? this.#fullSinceMs : null));
    const { world, profile, history } = setting;
    const storedBytes = (): number => this.#life?.removals.storedBytes ?? 0;
    this.#shared =
      profile.disks && new SharedDisk(world, profile.disks, world.chance.stream(`disk ${id}`), storedBytes);
    if (this.#shared !== null) history.losses.disks.set(id, this.#shared);
    if (setting.profile.hasFullDisks) this.#next();
  }

  get #isFull(): boolean {
    const { world, profile } = this.#setting;
    return this.#phase !== "ample" && world.nowMs < profile.hostileMs;
  }

  /** Returns the free space as one process sees it. The process may discard its messages only if it has never served clients. */
  of(life: MemberLife): StorageSpace {
    const { world } = this.#setting;
    this.#life = life;
    const shared = this.#shared;
    const isFull = (): boolean => this.#isFull;
    const isCramped = (): boolean => this.#phase === "cramped";
    const hasRoom = (floor: FreeSpaceThreshold): boolean =>
      !isFull() || floor === "last" || (isCramped() && life.replica.needsSnapshot);
    // When space is low, the node takes every snapshot that frees space, and writes checkpoints as often as it may.
    const isTight = this.#chance.of(TIGHT_CHANCE);
    let hasServed = false;
    return {
      disk: () => {
        hasServed ||= life.isServing;
        const isUsed = life.isServing || life.raft.isLeader;
        world.check(
          !(isUsed && life.replica.needsSnapshot),
          () => `node ${this.#id} leads or serves without its messages`,
        );
        return { state: isFull() ? "full" : "ok", freeBytes: 0, totalBytes: shared?.totalBytes ?? 0 };
      },
      bytesAbove: (floor) => (hasRoom(floor) ? PLENTY : -1),
      tightLogBytes: () => (isFull() ? this.#setting.profile.snapshotLogBytes / 4 : null),
      snapshotBytes: () => life.store.bytes(),
      sheddableBytes: () => (isCramped() && !hasServed && !life.isServing ? PLENTY : 0),
      freeBytes: () => (shared === null ? PLENTY : shared.availableBytes - life.store.bytes()),
      freeSpace: () => ({ spareBytes: PLENTY, sharedBytes: 0 }),
      leftBytes: () => (isTight || isFull() ? PLENTY : null),
      refuses: (command) => isFull() && needsDiskSpace(command),
      start: async () => undefined,
      stop: async () => undefined,
    };
  }

  #next(): void {
    const { world, profile } = this.#setting;
    const meanTicks = { ample: 100, full: 30, cramped: 60 }[this.#phase];
    world.after(this.#chance.around(meanTicks * profile.tickMs), () => {
      if (world.nowMs >= profile.hostileMs) return;
      if (this.#phase === "ample") this.#fullSinceMs = world.nowMs;
      if (this.#phase === "ample") this.#phase = "full";
      else this.#phase = this.#phase === "full" && this.#chance.of(0.7) ? "cramped" : "ample";
      world.tell(`n${this.#id}`, `its disk is ${this.#phase}`);
      if (this.#phase === "cramped") this.#restart();
      this.#next();
    });
  }
}
