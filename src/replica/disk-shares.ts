/** Keeps the last room on a disk for the users that write little, so that one user cannot stop the writes of all. */
import { COPIES } from "../../cluster/disk-pressure.js";
import type { Command } from "../state-machine/command.js";
import { needsRoom } from "../state-machine/disk-space.js";
import { bodyBytes, type Failed } from "../state-machine/effects.js";
import type { Machine } from "../state-machine/machine.js";
import type { Needs } from "../state-machine/needs.js";

export interface DiskRoom {
  /** What is left before the member's disk is full. */
  readonly spareBytes: number;
  /** See `DiskBounds.shared`. */
  readonly sharedBytes: number;
  /** The members and edges, at each of which one user may submit at the same moment. */
  readonly processes: number;
}

export interface DiskSharesOptions {
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "access" | "holdings">;
  /** `undefined` on an edge whose member does not say. */
  readonly room: () => DiskRoom | undefined;
  /** See `Submitter.waitingBytes`. */
  readonly waitingBytes: (user: string | null) => number;
}

/** The margins of a disk allow for so much from each command in flight. */
const SMALL_BYTES = 4096;

/** Each has a copy of the state, and the old one stays until the new one is complete. */
const SNAPSHOTS = 2;

/** Nothing can refuse one user's part of a snapshot, or its messages that become due, so these copies take their room in advance. */
const OWED_COPIES = {
  retainedBytes: SNAPSHOTS,
  delayedBytes: SNAPSHOTS + 1,
  willBytes: SNAPSHOTS + 1,
} as const;
const OWING_POOLS = Object.keys(OWED_COPIES) as (keyof typeof OWED_COPIES)[];

/** A user at its share can still connect, to read and to clean up. It keeps this part of its margin, or its wills could fill the disk. */
const CONNECTING_SHARE = 0.5;

const FULL: Failed = Object.freeze({ kind: "failed", code: "disk_full" });
const BUSY: Failed = Object.freeze({ kind: "failed", code: "overloaded" });
const SHARE_USED: Failed = Object.freeze({
  ...FULL,
  detail:
    "the disk is nearly full, and the rest is for users that write less; delete topics, lower their retention, or give the nodes more disk",
});

export class DiskShares {
  readonly #options: DiskSharesOptions;

  constructor(options: DiskSharesOptions) {
    this.#options = options;
  }

  /** A full disk itself refuses in the submitter, which knows no users and no effects. */
  refusal(command: Command, needs: Needs, user: string): Failed | null {
    const { machine, waitingBytes } = this.#options;
    const isShared = machine().access.hasSeveralUsers;
    if (!(isShared || needs.causedBytes > SMALL_BYTES) || !needsRoom(command)) return null;
    let bytes = needs.causedBytes;
    let isStoring = needs.memory?.kind === "lasting";
    for (const { messages, isOwed } of needs.writes) {
      isStoring ||= isOwed !== true;
      for (const message of messages) bytes += bodyBytes(message);
    }
    const roomBytes = this.roomOf(user, isStoring ? 1 : CONNECTING_SHARE);
    if (bytes > roomBytes) return isShared && (this.room?.spareBytes ?? 0) > 0 ? SHARE_USED : FULL;
    const waiting = waitingBytes(isShared ? user : null);
    if (waiting <= SMALL_BYTES) return null;
    // The holdings lack what is in flight, which is taken to be like this command.
    const copies = COPIES + (isShared ? owedCopiesOf(needs) : 0);
    return copies * (waiting + bytes) > COPIES * roomBytes ? BUSY : null;
  }

  /** See `DiskSharesOptions.room`. */
  get room(): DiskRoom | undefined {
    return this.#options.room();
  }

  /** The bytes that the user's commands in flight at this process may have. */
  roomOf(user: string, marginShare = 1): number {
    const { room } = this;
    if (room === undefined) return Number.POSITIVE_INFINITY;
    const { spareBytes, sharedBytes, processes } = room;
    const { access, holdings } = this.#options.machine();
    if (!access.hasSeveralUsers) return spareBytes / COPIES;
    const holding = holdings.of(user);
    const leftToOthers = Math.min(
      sharedBytes,
      holdings.written.partOf(user, sharedBytes) + holding.memoryBytes,
    );
    const owedBytes = OWING_POOLS.reduce((sum, pool) => sum + OWED_COPIES[pool] * holding[pool], 0);
    return (spareBytes - marginShare * (leftToOthers + owedBytes)) / (COPIES * processes);
  }
}

function owedCopiesOf({ demands }: Needs): number {
  const growing = OWING_POOLS.filter((pool) => demands.some((it) => it.pool === pool && it.more > 0));
  return Math.max(0, ...growing.map((pool) => OWED_COPIES[pool]));
}
