/**
 * Implements `--durability`: decides when each append to the Raft log is synced, and syncs the deferred ones
 * in time.
 */
import { isCommand, type RaftEntry } from "../../../cluster/base/types.ts";
import type { LogStore, SyncTiming } from "../../../cluster/log/log-store.ts";
import { asError } from "../../../common/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { areDeferrable } from "./deferrable.ts";

/** How long a sync is deferred. The documented limit is five seconds, which includes the sync itself. */
const SYNC_DELAY_MS = 4_750;

export interface SyncPolicyOptions {
  readonly log: Pick<LogStore, "deferred">;
  readonly clock: Pick<Clock, "after">;
  readonly machine: () => Machine;
  readonly isOnlyMember: () => boolean;
  readonly isStarting: () => boolean;
  /** Returns whether an edge is connected. Worker processes do not count, because they die with the node. */
  readonly hasEdges: () => boolean;
  readonly onFailed: (error: Error) => void;
}

export class SyncPolicy {
  readonly #options: SyncPolicyOptions;
  #cancelTimer: Cancel | null = null;

  constructor(options: SyncPolicyOptions) {
    this.#options = options;
  }

  /** Returns when to sync `entries`, which the caller must append at once. */
  timingOf(entries: readonly RaftEntry[]): SyncTiming {
    const timing = this.#choose(entries);
    if (timing === "deferred") this.#cancelTimer ??= this.#options.clock.after(SYNC_DELAY_MS, this.#onTimer);
    else this.cancelTimer();
    return timing;
  }

  /** Resolves once every applied entry is on disk. A checkpoint waits for this. */
  async sync(): Promise<void> {
    this.cancelTimer();
    await this.#options.log.deferred?.sync();
  }

  cancelTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  readonly #onTimer = (): void => {
    const { log, onFailed } = this.#options;
    this.#cancelTimer = null;
    log.deferred?.sync({ isPeriodic: true }).catch((error: unknown) => onFailed(asError(error)));
  };

  #choose(entries: readonly RaftEntry[]): SyncTiming {
    const { log, isOnlyMember, isStarting, hasEdges } = this.#options;
    const durability = log.deferred?.durability ?? "fsync";
    if (durability === "fsync") return "now";
    // Raft does not allow a member to forget entries that it has acknowledged to its peers, so only a single
    // node can recover from that.
    if (!isOnlyMember()) return durability === "os" ? "never" : "now";
    const machine = this.#options.machine();
    if (isStarting() || !entries.every(hasCommands)) return "now";
    if (durability === "os") return "deferred";
    // An edge survives this node's power cut, and could not undo the entries that the node has lost.
    if (hasEdges()) return "now";
    const isNext = entries[0]?.index === machine.appliedIndex + 1;
    return isNext && areDeferrable(machine, entries) ? "deferred" : "now";
  }
}

function hasCommands(entry: RaftEntry): boolean {
  return isCommand(entry) && entry.data.byteLength > 0;
}
