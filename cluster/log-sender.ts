/**
 * Sends a lagging member the log entries that are no longer in memory. On its own, the Raft engine would read
 * them synchronously and would not limit the bytes in flight. This module defers the append until an
 * asynchronous read has loaded the entries, with one read at a time per member.
 */

import { isDamage } from "../common/errors.js";
import type { LogIndex, NodeId, RaftEntry, Term } from "./base/types.js";
import { type Engine, type EngineOptions, type LogStorage, StateLeader, StateReplicate } from "./engine.js";
import type { LogStore } from "./log/log-store.js";

export interface LogSenderOptions extends Pick<EngineOptions, "messageBytesMax" | "inflightMessagesMax"> {
  readonly engine: Engine;
  readonly storage: LogStorage;
  readonly log: LogStore;
  /**
   * Runs a `task` that uses the Raft engine after an asynchronous log read. The task is skipped if Raft has
   * stopped in the meantime. If it throws, the node stops.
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
   * Sends a member its next entries, or starts loading them if they are only on disk. Returns whether a
   * message was sent.
   */
  #append(to: NodeId, sendIfEmpty: boolean): boolean {
    const { log, storage, messageBytesMax, inflightMessagesMax } = this.#options;
    const progress = this.#raft.prs.progress.get(to);
    if (progress === undefined || !this.#isOnlyOnDisk(progress.next) || progress.IsPaused())
      return this.#engineAppend(to, sendIfEmpty);
    const { state, match, next } = progress;
    // Count the bytes sent to this follower but not yet acknowledged. The Raft engine limits only the number
    // of messages, and a message with one large entry can far exceed `messageBytesMax`.
    const inflightBytes = state === StateReplicate ? log.bytes(match + 1) - log.bytes(next) : 0;
    // If the follower has too many unacknowledged bytes, send no more entries, but still allow an empty
    // append. If the follower rejects it, the leader learns that an earlier append was lost.
    const isFull = inflightBytes >= messageBytesMax * inflightMessagesMax;
    const entries = isFull ? [] : this.#unsent(to);
    if (isFull || entries.length > 0)
      return storage.serving(entries, () => this.#engineAppend(to, sendIfEmpty));
    if (!this.#reading.has(to)) void this.#load(to, next);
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
        // A corrupt log file need not stop this node if compaction has removed it or is going to. The lagging
        // follower gets those entries from the next leader or in a snapshot.
        if (isDamage(read.reason) && (from < log.firstIndex() || log.repairs?.damaged().length)) return;
        throw read.reason;
      }
      if (raft.state !== StateLeader || !raft.prs.progress.has(to)) return;
      this.#loaded.set(to, { term, entries: read.value });
      while (this.#append(to, false));
    });
  }
}
