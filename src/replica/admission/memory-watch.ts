/**
 * Tracks the memory usage of this process and of the members, and each user's memory quota
 * (limits/fair-quota.ts). Admission control uses it to reject commands, and the protocol servers to reject
 * clients.
 */

import type { MemberMemory } from "../../../cluster/disk-pressure.ts";
import { ERROR_CODES, NO_MEMORY_FOR_CLIENTS } from "../../base/errors.ts";
import {
  ALLOWANCES,
  chargedBytesOf,
  chargedPartOf,
  clientBytesOf,
  GROWTH_QUOTA,
  type MemoryUse,
  remainingQuota,
  WORK_QUOTA,
} from "../../base/limits/limits.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { memoryAdvice } from "./memory-advice.ts";
import type { Evictor, PendingEvictions, Shortage } from "./pending-evictions.ts";
import { THRESHOLDS } from "./thresholds.ts";

export interface MemoryWatchOptions {
  readonly nodeId: string;
  readonly limitBytes: number;
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Pick<Machine, "size" | "appliedIndex" | "access" | "holdings" | "memoryParts">;
  /** Returns the memory usage that each other member last reported. See `DiskPressure.memories`. */
  readonly peers: () => ReadonlyMap<string, MemberMemory>;
  readonly logger: Logger;
  /** The topics that this process is evicting. Their memory counts as free. */
  readonly evicting?: PendingEvictions;
  readonly evictor?: Evictor;
}

const { clientsRatioMin, userClientsRatioMin, shortListLength, recoveredRatio } = THRESHOLDS.memory;
/**
 * Once a node uses this fraction of its memory limit, its status includes advice on how to free memory.
 * Computing the advice scans all users, so it is skipped at lower usage, where no warning would show it.
 */
const ADVICE_RATIO = 0.5;
/** The estimated memory for one entry in a subscriber's list of retained messages still to be sent. */
const LISTED_BYTES = 20;

export class MemoryWatch {
  /**
   * Returns the memory that this node's clients use. It is assigned when the protocol servers are created.
   */
  clientBytes: () => number = () => 0;
  clientBytesOf: (user: string) => number = () => 0;
  readonly #options: MemoryWatchOptions;
  #listBytes = 0;
  #hasWarned = false;

  constructor(options: MemoryWatchOptions) {
    this.#options = options;
  }

  /** Returns this node's memory usage and limit, as reported to its peers. */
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

  /**
   * Returns the memory usage of this node, followed by that of the other members. Usage is the replicated
   * state plus the memory for connected clients.
   *
   * `exemptRatio` is how much client memory to ignore, as a fraction of the member's memory limit. With 0.1
   * and a limit of 1 GB, the first 100 MB that clients use are not counted.
   */
  uses(exemptRatio = 0): readonly [own: MemoryUse, ...peers: MemoryUse[]] {
    const { nodeId, peers } = this.#options;
    const own = this.report();
    const freedBytes = this.#options.evicting?.all.memory ?? 0;
    const useOf = (node: string, member: MemberMemory): MemoryUse => {
      // All members hold the same replicated state, so take its size from whichever of the two nodes has
      // applied more of the log. The other's figure may miss recent additions or deletions.
      const { stateBytes } = member.appliedIndex > own.appliedIndex ? member : own;
      const clientBytes = Math.max(0, member.clientBytes - exemptRatio * member.limitBytes);
      return { node, usedBytes: stateBytes - freedBytes + clientBytes, limitBytes: member.limitBytes };
    };
    return [useOf(nodeId, own), ...Array.from(peers(), ([node, member]) => useOf(node, member))];
  }

  /**
   * Returns each member's memory usage for operators, with advice on which data and which user take the most.
   */
  advisedUses(): readonly (MemoryUse & { readonly isFull?: boolean })[] {
    const { holdings } = this.#options.machine();
    return this.uses().map((use) =>
      usedRatioOf(use) < ADVICE_RATIO
        ? use
        : { ...use, advice: this.#advice(use, holdings.all()), isFull: this.isFull(use) },
    );
  }

  /** Returns whether a member has reached its memory limit, and evicting idle topics would not help. */
  isFull({ usedBytes, limitBytes }: MemoryUse): boolean {
    const shortage = { of: "memory", amount: 1 + usedBytes - limitBytes } as const;
    return usedBytes >= limitBytes && this.#options.evictor?.mayMakeRoom(shortage) !== true;
  }

  /** Returns whether every member has memory for more long-lived state of this user, such as a topic. */
  hasCapacityFor(user: string): boolean {
    const uses = this.uses();
    return (
      uses.every((use) => usedRatioOf(use) < ALLOWANCES.lasting) && this.quotaLeft(uses, "lasting", user) > 0
    );
  }

  /**
   * Returns how many bytes of long-lived data, such as topics, can still be added to the replicated state.
   * The cluster member with the least free memory decides.
   */
  spareBytes(): number {
    return Math.min(...this.uses().map((use) => ALLOWANCES.lasting * use.limitBytes - use.usedBytes));
  }

  /**
   * Returns an error text if this node lacks the memory for another MQTT connection, event stream or
   * subscription of `user`, and otherwise `null`. `filters` is the number of topic filters that the user has
   * just added, which its measured usage does not include yet. Idle topics are evicted if that makes room.
   */
  lackFor(user: string, filters = 0): string | null {
    const shortage = this.#afterEviction(() => this.clientShortage(user, filters));
    return shortage === undefined ? null : this.clientDetail(shortage);
  }

  /**
   * Whether this node has memory for another connection, event stream or topic filter. Idle topics are evicted
   * if that makes room.
   */
  get takesClients(): boolean {
    return this.#afterEviction(() => this.#nodeShortage()) === undefined;
  }

  /** Returns the memory that the node or the user's quota lacks for another client. It evicts nothing. */
  clientShortage(user: string, filters = 0): Shortage | undefined {
    const ofNode = this.#nodeShortage();
    const moreBytes = clientBytesOf({ sockets: 0, tlsSockets: 0, clients: 0, filters });
    const isSmall = this.clientBytesOf(user) + moreBytes < userClientsRatioMin * this.#options.limitBytes;
    if (ofNode !== undefined || isSmall) return ofNode;
    const lackingBytes = moreBytes - this.quotaLeft(this.uses().slice(0, 1), "connection", user);
    return lackingBytes < 0 ? undefined : { of: "memory", amount: 1 + lackingBytes, quotaOf: user };
  }

  clientDetail({ quotaOf: user }: Shortage): string {
    return user === undefined ? NO_MEMORY_FOR_CLIENTS : this.quotaDetail(user);
  }

  #nodeShortage(): Shortage | undefined {
    const { limitBytes, machine, evicting } = this.#options;
    const stateBytes = chargedBytesOf(machine().size) - (evicting?.all.memory ?? 0);
    const excessBytes =
      stateBytes + this.clientBytes() + this.#listBytes - ALLOWANCES.connection * limitBytes;
    return excessBytes < 0 || this.hasFewClients ? undefined : { of: "memory", amount: 1 + excessBytes };
  }

  /** Returns the shortage that `find` reports, unless idle topics can end it. Those are then evicted. */
  #afterEviction(find: () => Shortage | undefined): Shortage | undefined {
    const { evictor } = this.#options;
    const shortage = find();
    if (shortage === undefined || !evictor?.makeRoom(shortage, () => find() ?? true)) return shortage;
    evictor.claim()?.(true);
    return undefined;
  }

  /**
   * Reserves memory for a subscriber's list of `length` retained messages. Returns a function that releases
   * it, or `null` if there is not enough memory.
   */
  reserveList(length: number): (() => void) | null {
    if (length > shortListLength && !this.takesClients) return null;
    const bytes = LISTED_BYTES * length;
    this.#listBytes += bytes;
    return () => {
      this.#listBytes -= bytes;
    };
  }

  /**
   * Whether connected clients use less than the small amount of memory that is always set aside for them.
   * That reserve lets an operator connect even if the replicated state alone exceeds the memory limit. The
   * state can be that large if it was written by an earlier release or on a larger machine.
   */
  get hasFewClients(): boolean {
    return this.clientBytes() + this.#listBytes < clientsRatioMin * this.#options.limitBytes;
  }

  /**
   * Returns how many bytes are left of the user's memory quota, on the member where the least is left. `uses`
   * is the memory usage of each member, starting with this node. `kind` says what the memory is for, because
   * long-lived data has a different quota than, say, connections.
   */
  quotaLeft(uses: readonly MemoryUse[], kind: keyof typeof ALLOWANCES, user: string): number {
    const { access, holdings, size } = this.#options.machine();
    if (!access.hasSeveralUsers) return Number.POSITIVE_INFINITY;
    const stateBytes =
      chargedPartOf(holdings.of(user), size) - (this.#options.evicting?.of(user).memory ?? 0);
    const clientBytes = kind === "passing" ? 0 : this.clientBytesOf(user);
    const rooms = uses.map(({ limitBytes: max, usedBytes: used }, at) =>
      remainingQuota(
        { max, used, held: stateBytes + (at === 0 ? clientBytes : 0) },
        kind === "lasting" ? GROWTH_QUOTA : WORK_QUOTA,
      ),
    );
    return Math.min(...rooms);
  }

  /** Returns the detail text of a `memory_full` error when a member's memory is full. */
  fullDetail(use: MemoryUse): string {
    return `node ${use.node}: the memory is full; ${this.#advice(use)}, or give the node more memory`;
  }

  /** Returns the detail text of a `memory_full` error when a user has reached its quota. */
  quotaDetail(user: string): string {
    const holding = this.#options.machine().holdings.of(user);
    const clientBytes = this.clientBytesOf(user);
    const advice =
      holding.items === 0 && clientBytes === 0 ? "send less" : `its ${memoryAdvice(holding, clientBytes)}`;
    return `this would exceed the user's memory quota; ${advice}, or give the nodes more memory`;
  }

  #advice({ usedBytes }: MemoryUse, holdings?: Parameters<typeof memoryAdvice>[2]): string {
    const { memoryParts, size } = this.#options.machine();
    return memoryAdvice(memoryParts, usedBytes - chargedBytesOf(size), holdings);
  }

  /** Logs the first command rejected for lack of memory, and logs again once memory usage has recovered. */
  logChange(fullest: MemoryUse, isRefused: boolean): void {
    const { logger } = this.#options;
    if (isRefused && !this.#hasWarned) {
      this.#hasWarned = true;
      const advice = this.#advice(fullest, this.#options.machine().holdings.all());
      logger.error({ code: "memory_full", ...fullest, advice }, ERROR_CODES.memory_full);
    } else if (this.#hasWarned && usedRatioOf(fullest) < recoveredRatio) {
      this.#hasWarned = false;
      logger.info({ ...fullest }, "there is enough free memory again");
    }
  }
}

export function usedRatioOf({ usedBytes, limitBytes }: MemoryUse): number {
  return usedBytes / limitBytes;
}
