/**
 * Measures the memory of this process and of the members, and each user's quota of it (limits/fair-share.ts).
 * Admission control refuses commands by these figures, and the protocol servers refuse clients.
 */

import type { MemberMemory } from "../../../cluster/disk-pressure.js";
import { ERROR_CODES, NO_MEMORY_FOR_CLIENTS } from "../../base/errors.js";
import {
  ALLOWANCES,
  chargedBytesOf,
  chargedPartOf,
  clientBytesOf,
  fairRoom,
  GROWTH_SHARE,
  type MemoryUse,
  WORK_SHARE,
} from "../../base/limits/limits.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { Machine } from "../../state-machine/machine.js";
import { memoryAdvice } from "./memory-advice.js";
import { THRESHOLDS } from "./thresholds.js";

export interface MemoryWatchOptions {
  readonly nodeId: string;
  readonly limitBytes: number;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "size" | "appliedIndex" | "access" | "holdings" | "memoryParts">;
  /** See `DiskPressure.memories`. */
  readonly peers: () => ReadonlyMap<string, MemberMemory>;
  readonly logger: Logger;
}

const { clientsRatioMin, userClientsRatioMin, shortListLength, recoveredRatio } = THRESHOLDS.memory;
/** Below this part of the limit no warning needs advice, which takes a look at every user. */
const ADVISED_SHARE = 0.5;
/** A retained message in the list of a reader that has not got it yet. */
const LISTED_BYTES = 20;

export class MemoryWatch {
  /** The memory of this node's clients; set when the protocol servers exist. */
  clientBytes: () => number = () => 0;
  clientBytesOf: (user: string) => number = () => 0;
  readonly #options: MemoryWatchOptions;
  #listBytes = 0;
  #hasWarned = false;

  constructor(options: MemoryWatchOptions) {
    this.#options = options;
  }

  /** For the peers. */
  report(): MemberMemory {
    const { limitBytes, machine } = this.#options;
    const { size, appliedIndex } = machine();
    return {
      limitBytes,
      stateBytes: chargedBytesOf(size),
      clientBytes: this.clientBytes() + this.#listBytes,
      appliedIndex,
    };
  }

  /** This node first, then the members that have reported. Clients count only beyond `sparedShare` of a member's limit. */
  uses(sparedShare = 0): readonly [own: MemoryUse, ...peers: MemoryUse[]] {
    const { nodeId, peers } = this.#options;
    const own = this.report();
    const useOf = (node: string, member: MemberMemory): MemoryUse => {
      // A node that lags has not seen the latest growth; an older report has not seen the latest deletions.
      const { stateBytes } = member.appliedIndex > own.appliedIndex ? member : own;
      const clientBytes = Math.max(0, member.clientBytes - sparedShare * member.limitBytes);
      return { node, usedBytes: stateBytes + clientBytes, limitBytes: member.limitBytes };
    };
    return [useOf(nodeId, own), ...Array.from(peers(), ([node, member]) => useOf(node, member))];
  }

  /** `uses` for operators, with what is large and whose it is. */
  advisedUses(): readonly MemoryUse[] {
    const { holdings } = this.#options.machine();
    return this.uses().map((use) =>
      usedRatioOf(use) < ADVISED_SHARE ? use : { ...use, advice: this.#advice(use, holdings.all()) },
    );
  }

  /** Whether every member has room for something of this user that stays. */
  hasRoomFor(user: string): boolean {
    const uses = this.uses();
    return (
      uses.every((use) => usedRatioOf(use) < ALLOWANCES.lasting) && this.quotaLeft(uses, "lasting", user) > 0
    );
  }

  /** What the fullest member has left for things that stay. */
  spareBytes(): number {
    return Math.min(...this.uses().map((use) => ALLOWANCES.lasting * use.limitBytes - use.usedBytes));
  }

  /** Why there is no memory for another event stream or unreplicated filter of this user, or `null`. `filters` are taken and not counted yet. */
  lackFor(user: string, filters = 0): string | null {
    if (!this.takesClients) return NO_MEMORY_FOR_CLIENTS;
    const moreBytes = clientBytesOf({ sockets: 0, tlsSockets: 0, clients: 0, filters });
    if (this.clientBytesOf(user) + moreBytes < userClientsRatioMin * this.#options.limitBytes) return null;
    return this.quotaLeft(this.uses().slice(0, 1), "connection", user) > moreBytes
      ? null
      : this.quotaDetail(user);
  }

  /** Whether this node takes another connection, stream or filter. */
  get takesClients(): boolean {
    const { limitBytes, machine } = this.#options;
    const usedBytes = chargedBytesOf(machine().size) + this.clientBytes() + this.#listBytes;
    return usedBytes < ALLOWANCES.connection * limitBytes || this.hasFewClients;
  }

  /** Counts a reader's list of so many retained messages, until the returned function is called. `null` when there is no room for it. */
  reserveList(length: number): (() => void) | null {
    if (length > shortListLength && !this.takesClients) return null;
    const bytes = LISTED_BYTES * length;
    this.#listBytes += bytes;
    return () => {
      this.#listBytes -= bytes;
    };
  }

  /** A state from an earlier release or a larger node may be far over the limit, and an operator must still get in. */
  get hasFewClients(): boolean {
    return this.clientBytes() + this.#listBytes < clientsRatioMin * this.#options.limitBytes;
  }

  /** The bytes that a user may still take on every member of `uses`, the first of which is this node. */
  quotaLeft(uses: readonly MemoryUse[], kind: keyof typeof ALLOWANCES, user: string): number {
    const { access, holdings, size } = this.#options.machine();
    if (!access.hasSeveralUsers) return Number.POSITIVE_INFINITY;
    const stateBytes = chargedPartOf(holdings.of(user), size);
    const clientBytes = kind === "passing" ? 0 : this.clientBytesOf(user);
    const rooms = uses.map(({ limitBytes: max, usedBytes: used }, at) =>
      fairRoom(
        { max, used, held: stateBytes + (at === 0 ? clientBytes : 0) },
        kind === "lasting" ? GROWTH_SHARE : WORK_SHARE,
      ),
    );
    return Math.min(...rooms);
  }

  /** The detail of `memory_full` when a member is full. */
  fullDetail(use: MemoryUse): string {
    return `node ${use.node}: the memory is full; ${this.#advice(use)}, or give the node more memory`;
  }

  /** The detail of `memory_full` when a user is at its quota. */
  quotaDetail(user: string): string {
    const holding = this.#options.machine().holdings.of(user);
    const clientBytes = this.clientBytesOf(user);
    const advice =
      holding.items === 0 && clientBytes === 0 ? "send less" : `its ${memoryAdvice(holding, clientBytes)}`;
    return `this would take the user beyond its fair share of the memory; ${advice}, or give the nodes more memory`;
  }

  #advice({ usedBytes }: MemoryUse, holdings?: Parameters<typeof memoryAdvice>[2]): string {
    const { memoryParts, size } = this.#options.machine();
    return memoryAdvice(memoryParts, usedBytes - chargedBytesOf(size), holdings);
  }

  /** Logs when the memory first refuses a command, and when it has recovered. */
  logChange(fullest: MemoryUse, isRefused: boolean): void {
    const { logger } = this.#options;
    if (isRefused && !this.#hasWarned) {
      this.#hasWarned = true;
      const advice = this.#advice(fullest, this.#options.machine().holdings.all());
      logger.error({ code: "memory_full", ...fullest, advice }, ERROR_CODES.memory_full);
    } else if (this.#hasWarned && usedRatioOf(fullest) < recoveredRatio) {
      this.#hasWarned = false;
      logger.info({ ...fullest }, "there is room in memory again");
    }
  }
}

export function usedRatioOf({ usedBytes, limitBytes }: MemoryUse): number {
  return usedBytes / limitBytes;
}
