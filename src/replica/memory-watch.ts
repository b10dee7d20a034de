/**
 * Refuses commands and clients for which a member has no memory. Every member holds the whole state, so the fullest decides. The refusal is
 * made before a command is submitted: the members' memory differs, and the state machine must decide alike on all of them.
 * Of several users, the one that takes most is refused before the memory is full (limits/fair-share.ts).
 */

import type { MemberMemory } from "../../cluster/disk-pressure.js";
import { ERROR_CODES, NO_MEMORY_FOR_CLIENTS } from "../base/errors.js";
import {
  ALLOWANCES,
  CLIENTS_SHARE_MIN,
  chargedBytesOf,
  chargedPartOf,
  clientBytesOf,
  fairRoom,
  GROWTH_SHARE,
  IN_FLIGHT_SHARE,
  type MemoryUse,
  WORK_SHARE,
} from "../base/limits/limits.js";
import type { Logger } from "../base/runtime/logger.js";
import { formatBytes } from "../config/units.js";
import type { Command } from "../state-machine/command.js";
import type { Machine } from "../state-machine/machine.js";
import type { Growth, Needs } from "../state-machine/needs.js";
import { memoryAdvice } from "./memory-advice.js";
import type { Done } from "./submitter.js";

export interface MemoryWatchOptions {
  readonly nodeId: string;
  readonly limitBytes: number;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<
    Machine,
    "size" | "needsOf" | "appliedIndex" | "nodes" | "access" | "holdings" | "memoryParts"
  >;
  /** See `DiskPressure.memories`. */
  readonly peers: () => ReadonlyMap<string, MemberMemory>;
  readonly logger: Logger;
}

/** The log tells of room again below this part of the limit, so that a node at its limit does not fill it. */
const CALM_SHARE = 0.95;
/** Below this part of the limit no warning needs advice, which takes a look at every user. */
const ADVISED_SHARE = 0.5;
/** A retained message in the list of a reader that has not got it yet. */
const LISTED_BYTES = 20;
/** A device that is connected gets its own few retained messages even on a full node. */
const SHORT_LIST = 100;
/** A smaller command is taken while there is any room. One SUBSCRIBE to many shares can be larger than the heap. */
const LARGE_BYTES = 4 * 1024 * 1024;
/** The part of the limit by which commands in flight may pass a user's fair share. */
const FAIR_IN_FLIGHT_SHARE = 0.02;
/** The same for one large command at each member. It is less than a greedy user leaves to the others. */
const FAIR_AT_ONCE_SHARE = 0.08;
/** A user's clients get this part of the limit however large its state is. */
const OWN_CLIENTS_SHARE_MIN = 0.025;

export class MemoryWatch {
  /** The memory of this node's clients; set when the protocol servers exist. */
  clientBytes: () => number = () => 0;
  clientBytesOf: (user: string) => number = () => 0;
  readonly #options: MemoryWatchOptions;
  /** The growth of commands that are submitted and not answered. */
  #bookedBytes = 0;
  #listBytes = 0;
  #saturation: { readonly endsAtBytes: number; readonly listeners: (() => void)[] } | null = null;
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
      shareOf(use) < ADVISED_SHARE ? use : { ...use, advice: this.#advice(use, holdings.all()) },
    );
  }

  /** Whether every member has room for something of this user that stays. */
  hasRoomFor(user: string): boolean {
    const uses = this.uses();
    return (
      uses.every((use) => shareOf(use) < ALLOWANCES.lasting) && this.#fairRoom(uses, "lasting", user) > 0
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
    if (this.clientBytesOf(user) + moreBytes < OWN_CLIENTS_SHARE_MIN * this.#options.limitBytes) return null;
    return this.#fairRoom(this.uses().slice(0, 1), "connection", user) > moreBytes
      ? null
      : this.#atFairShare(user);
  }

  /** Whether this node takes another connection, stream or filter. */
  get takesClients(): boolean {
    const { limitBytes, machine } = this.#options;
    const usedBytes = chargedBytesOf(machine().size) + this.clientBytes() + this.#listBytes;
    return usedBytes < ALLOWANCES.connection * limitBytes || this.#hasFewClients;
  }

  /** Counts a reader's list of so many retained messages, until the returned function is called. `null` when there is no room for it. */
  reserveList(length: number): (() => void) | null {
    if (length > SHORT_LIST && !this.takesClients) return null;
    const bytes = LISTED_BYTES * length;
    this.#listBytes += bytes;
    return () => {
      this.#listBytes -= bytes;
    };
  }

  /** Commands in flight may take half of the room that is left: protocol servers stop reading from publishers, instead of meeting `overloaded`. */
  get saturated(): boolean {
    return this.#saturation !== null;
  }

  /** Only while `saturated`. */
  onceDrained(listener: () => void): void {
    this.#saturation?.listeners.push(listener);
  }

  /** Returns the callback with which to submit the command, or `null` after refusing it through `done`. */
  admit(
    command: Command,
    done: Done,
    user = "",
    needs: Needs = this.#options.machine().needsOf(command),
  ): Done | null {
    const lack = command.kind === "open-session" ? this.lackFor(user) : null;
    if (lack !== null) {
      done({ kind: "failed", code: "memory_full", detail: lack });
      return null;
    }
    const growth = needs.memory;
    if (growth === null || (growth.leavesNothing === true && this.#hasFewClients)) return done;
    return this.#book(growth, done, user);
  }

  /** A state from an earlier release or a larger node may be far over the limit, and an operator must still get in. */
  get #hasFewClients(): boolean {
    return this.clientBytes() + this.#listBytes < CLIENTS_SHARE_MIN * this.#options.limitBytes;
  }

  #book({ kind, bytes, leavesNothing }: Growth, done: Done, user: string): Done | null {
    // A crowd that was let in must not stop the shares and the keyed publishes of the whole cluster.
    const uses = this.uses(kind === "passing" ? ALLOWANCES.session - ALLOWANCES.passing : 0);
    const fullest = uses.reduce((one, other) => (shareOf(other) > shareOf(one) ? other : one));
    const isFull = shareOf(fullest) >= ALLOWANCES[kind];
    this.#tell(fullest, isFull);
    if (isFull) {
      done({
        kind: "failed",
        code: "memory_full",
        detail: `node ${fullest.node}: the memory is full; ${this.#advice(fullest)}, or give the node more memory`,
      });
      return null;
    }
    if (
      bytes > LARGE_BYTES &&
      uses.some((use) => use.usedBytes + bytes > ALLOWANCES.session * use.limitBytes)
    ) {
      const detail = `this request needs ${formatBytes(bytes)} of memory, more than is left; ask for less, or give the nodes more memory`;
      done({ kind: "failed", code: "memory_full", detail });
      return null;
    }
    const fairBytes = leavesNothing ? Number.POSITIVE_INFINITY : this.#fairRoom(uses, kind, user);
    // One user's large commands at all members at once must not fill the memory between them.
    const atOnceBytes = (fairBytes + FAIR_AT_ONCE_SHARE * fullest.limitBytes) / uses.length;
    if (bytes > Math.min(fairBytes, atOnceBytes)) {
      done({ kind: "failed", code: "memory_full", detail: this.#atFairShare(user) });
      return null;
    }
    // Every member and every edge may have as much in flight as this process.
    const processes = uses.length + this.#options.machine().nodes.edgeCount;
    const most = ALLOWANCES[kind] + IN_FLIGHT_SHARE;
    const roomBytes =
      Math.min(
        fairBytes + FAIR_IN_FLIGHT_SHARE * fullest.limitBytes,
        ...uses.map((use) => most * use.limitBytes - use.usedBytes),
      ) / processes;
    if (this.#bookedBytes > roomBytes || this.#bookedBytes + bytes > atOnceBytes) {
      // Not `memory_full`: bookings are upper bounds, and the caller's next attempt finds out whether there was room.
      done({ kind: "failed", code: "overloaded" });
      return null;
    }
    this.#bookedBytes += bytes;
    if (this.#bookedBytes > roomBytes / 2) this.#saturation ??= { endsAtBytes: roomBytes / 4, listeners: [] };
    return (result) => {
      try {
        done(result);
      } finally {
        this.#release(bytes);
      }
    };
  }

  /** The bytes that a user may still take on every member of `uses`, the first of which is this node. */
  #fairRoom(uses: readonly MemoryUse[], kind: keyof typeof ALLOWANCES, user: string): number {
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

  #atFairShare(user: string): string {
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

  #release(bytes: number): void {
    this.#bookedBytes -= bytes;
    const saturation = this.#saturation;
    if (saturation === null || this.#bookedBytes > saturation.endsAtBytes) return;
    this.#saturation = null;
    for (const listener of saturation.listeners) listener();
  }

  #tell(fullest: MemoryUse, isRefused: boolean): void {
    const { logger } = this.#options;
    if (isRefused && !this.#hasWarned) {
      this.#hasWarned = true;
      const advice = this.#advice(fullest, this.#options.machine().holdings.all());
      logger.error({ code: "memory_full", ...fullest, advice }, ERROR_CODES.memory_full);
    } else if (this.#hasWarned && shareOf(fullest) < CALM_SHARE) {
      this.#hasWarned = false;
      logger.info({ ...fullest }, "there is room in memory again");
    }
  }
}

function shareOf({ usedBytes, limitBytes }: MemoryUse): number {
  return usedBytes / limitBytes;
}
