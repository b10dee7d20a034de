/**
 * Refuses commands and clients for which a member has no memory. Every member holds the whole state, so the fullest decides. The refusal is
 * made before a command is submitted: the members' memory differs, and the state machine must decide alike on all of them.
 */
import type { MemberMemory } from "../../cluster/disk-pressure.js";
import type { Command } from "../commands/command.js";
import { ERROR_CODES, NO_MEMORY_FOR_CLIENTS } from "../errors.js";
import {
  ALLOWANCES,
  CLIENTS_SHARE_MIN,
  chargedBytesOf,
  IN_FLIGHT_SHARE,
  type MemoryUse,
} from "../limits/limits.js";
import type { Logger } from "../runtime/logger.js";
import type { Growth } from "../state-machine/growth.js";
import type { Machine } from "../state-machine/machine.js";
import type { Done } from "./submitter.js";

export interface MemoryWatchOptions {
  readonly nodeId: string;
  readonly limitBytes: number;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "size" | "growthOf" | "appliedIndex" | "edgeCount">;
  /** See `DiskPressure.memories`. */
  readonly peers: () => ReadonlyMap<string, MemberMemory>;
  readonly logger: Logger;
}

/** The log tells of room again below this part of the limit, so that a node at its limit does not fill it. */
const CALM_SHARE = 0.95;
/** A retained message in the list of a reader that has not got it yet. */
const LISTED_BYTES = 20;
/** A device that is connected gets its own few retained messages even on a full node. */
const SHORT_LIST = 100;

export class MemoryWatch {
  /** The memory of this node's clients; set when the edges exist. */
  clientBytes: () => number = () => 0;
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

  /** Whether every member has room for something that stays. */
  get hasRoom(): boolean {
    return this.uses().every((use) => shareOf(use) < ALLOWANCES.lasting);
  }

  /** Whether this node takes another connection, stream or filter. */
  get takesClients(): boolean {
    const { limitBytes, machine } = this.#options;
    const usedBytes = chargedBytesOf(machine().size) + this.clientBytes() + this.#listBytes;
    return usedBytes < ALLOWANCES.connection * limitBytes || this.#hasFewClients;
  }

  /** See `Broker.holdList`. */
  holdList(length: number): (() => void) | null {
    if (length > SHORT_LIST && !this.takesClients) return null;
    const bytes = LISTED_BYTES * length;
    this.#listBytes += bytes;
    return () => {
      this.#listBytes -= bytes;
    };
  }

  /** Commands in flight may take half of the room that is left: edges stop reading from publishers, instead of meeting `overloaded`. */
  get saturated(): boolean {
    return this.#saturation !== null;
  }

  /** Only while `saturated`. */
  onceDrained(listener: () => void): void {
    this.#saturation?.listeners.push(listener);
  }

  /** Returns the callback with which to submit the command, or `null` after refusing it through `done`. */
  admit(command: Command, done: Done): Done | null {
    if (command.kind === "open-session" && !this.takesClients) {
      done({ kind: "failed", code: "memory_full", detail: NO_MEMORY_FOR_CLIENTS });
      return null;
    }
    const growth = this.#options.machine().growthOf(command);
    if (growth === null || (growth.leavesNothing === true && this.#hasFewClients)) return done;
    return this.#book(growth, done);
  }

  /** A state from an earlier release or a larger node may be far over the limit, and an operator must still get in. */
  get #hasFewClients(): boolean {
    return this.clientBytes() + this.#listBytes < CLIENTS_SHARE_MIN * this.#options.limitBytes;
  }

  #book({ kind, bytes }: Growth, done: Done): Done | null {
    // A crowd that was let in must not stop the shares and the keyed publishes of the whole cluster.
    const uses = this.uses(kind === "passing" ? ALLOWANCES.session - ALLOWANCES.passing : 0);
    const fullest = uses.reduce((one, other) => (shareOf(other) > shareOf(one) ? other : one));
    const isFull = shareOf(fullest) >= ALLOWANCES[kind];
    this.#tell(fullest, isFull);
    if (isFull) {
      done({
        kind: "failed",
        code: "memory_full",
        detail: `node ${fullest.node}: ${ERROR_CODES.memory_full}`,
      });
      return null;
    }
    // Every member and every edge may have as much in flight as this process.
    const processes = uses.length + this.#options.machine().edgeCount;
    const most = ALLOWANCES[kind] + IN_FLIGHT_SHARE;
    const roomBytes = Math.min(...uses.map((use) => most * use.limitBytes - use.usedBytes)) / processes;
    if (this.#bookedBytes > roomBytes) {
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
      logger.error({ code: "memory_full", ...fullest }, ERROR_CODES.memory_full);
    } else if (this.#hasWarned && shareOf(fullest) < CALM_SHARE) {
      this.#hasWarned = false;
      logger.info({ ...fullest }, "there is room in memory again");
    }
  }
}

export function shareOf({ usedBytes, limitBytes }: MemoryUse): number {
  return usedBytes / limitBytes;
}
