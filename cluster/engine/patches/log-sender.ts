/**
 * Patch: the leader reads a lagging follower's entries from disk asynchronously, one read at a time per
 * follower, and then lets the engine send them.
 *
 * Without it, the engine blocks the event loop for these reads.
 *
 * Upstream fix: none.
 */

import { isDamage } from "../../../common/errors.ts";
import type { LogIndex, NodeId, RaftEntry, Term } from "../../base/types.ts";
import type { LogStore } from "../../log/log-store.ts";
import { type Engine, type EngineOptions, type LogStorage, StateLeader } from "./engine.ts";

export interface LogSenderOptions extends Pick<EngineOptions, "messageBytesMax"> {
  readonly engine: Engine;
  readonly storage: LogStorage;
  readonly log: LogStore;
  /**
   * Runs `task`, a call into the Raft library, unless Raft has been shut down. An exception from `task` stops
   * the node. It is used after an asynchronous disk read, since Raft may have been shut down during the read.
   */
  readonly input: (task: () => void) => void;
}

export class LogSender {
  readonly #options: LogSenderOptions;
  readonly #raft: Engine["raft"];
  readonly #engineAppend: Engine["raft"]["maybeSendAppend"];
  readonly #reading = new Set<NodeId>();
  /**
   * The entries most recently read from disk for each member. They are valid only in the term in which they
   * were read, because the log may be overwritten once this node loses leadership.
   */
  readonly #loaded = new Map<NodeId, { readonly term: Term; readonly entries: readonly RaftEntry[] }>();

  constructor(options: LogSenderOptions) {
    const { raft } = options.engine;
    this.#options = options;
    this.#raft = raft;
    this.#engineAppend = raft.maybeSendAppend.bind(raft);
    raft.maybeSendAppend = (to, sendIfEmpty) => this.#append(to, sendIfEmpty);
  }

  /**
   * Frees the log entries that were loaded from disk for lagging followers, once they have been sent or the
   * term has changed.
   */
  release(): void {
    for (const to of this.#loaded.keys()) if (this.#unsent(to).length === 0) this.#loaded.delete(to);
  }

  /**
   * Sends the follower `to` its next log entries, and returns whether a message was sent. If they are not in
   * memory, it starts reading them from disk, to be sent later. `sendIfEmpty` allows an append without
   * entries.
   */
  #append(to: NodeId, sendIfEmpty: boolean): boolean {
    const { storage } = this.#options;
    const progress = this.#raft.prs.progress.get(to);
    if (progress === undefined || !this.#isOnlyOnDisk(progress.next) || progress.IsPaused())
      return this.#engineAppend(to, sendIfEmpty);
    const entries = this.#unsent(to);
    if (entries.length > 0) return storage.serving(entries, () => this.#engineAppend(to, sendIfEmpty));
    if (!this.#reading.has(to)) void this.#load(to, progress.next);
    return false;
  }

  #isOnlyOnDisk(index: LogIndex): boolean {
    const { log } = this.#options;
    return index < this.#raft.raftLog.unstable.offset && index >= log.firstIndex() && !log.isCached(index);
  }

  /** Returns the entries that were loaded from disk for a member and not yet sent to it. */
  #unsent(to: NodeId): readonly RaftEntry[] {
    const next = this.#raft.prs.progress.get(to)?.next ?? 0;
    const loaded = this.#loaded.get(to);
    if (loaded?.term !== this.#raft.term) return [];
    const sent = next - (loaded.entries[0]?.index ?? 0);
    return sent < 0 ? [] : loaded.entries.slice(sent);
  }

  async #load(to: NodeId, from: LogIndex): Promise<void> {
    const { log, input, messageBytesMax } = this.#options;
    const raft = this.#raft;
    const { term } = raft;
    this.#reading.add(to);
    const [read] = await Promise.allSettled([log.load(from, messageBytesMax)]);
    this.#reading.delete(to);
    input(() => {
      if (read.status === "rejected") {
        // Reading old entries for a follower has failed, which normally stops this node. Carry on if the
        // cause is a corrupt log file that is already compacted away, or is listed as damaged and will be
        // deleted. The follower can catch up from a snapshot, or from a later leader.
        if (isDamage(read.reason) && (from < log.firstIndex() || log.repairs?.damaged().length)) return;
        throw read.reason;
      }
      if (raft.state !== StateLeader || !raft.prs.progress.has(to)) return;
      this.#loaded.set(to, { term, entries: read.value });
      while (raft.maybeSendAppend(to, false));
    });
  }
}
