/**
 * Sends a lagging member the entries that are only on disk (engine rule 9). The engine's append to that member is put off until
 * an asynchronous read has the entries, one read at a time for each member.
 */

import { isDamage } from "../common/errors.js";
import type { Entry, LogIndex, NodeId, Term } from "./base/types.js";
import { type Engine, type EngineOptions, type LogStorage, StateLeader, StateReplicate } from "./engine.js";
import type { LogStore } from "./log/log-store.js";

export interface LogSenderOptions extends Pick<EngineOptions, "messageBytesMax" | "inflightMessagesMax"> {
  readonly engine: Engine;
  readonly storage: LogStorage;
  readonly log: LogStore;
  /** Runs a task as an input of the core: not after a stop, and an error stops the node. */
  readonly input: (task: () => void) => void;
}

export class LogSender {
  readonly #options: LogSenderOptions;
  readonly #raft: Engine["raft"];
  readonly #engineAppend: Engine["raft"]["maybeSendAppend"];
  readonly #reading = new Set<NodeId>();
  /** Each member's last read. It holds for one term, since only a leader's log is never overwritten. */
  readonly #loaded = new Map<NodeId, { readonly term: Term; readonly entries: readonly Entry[] }>();

  constructor(options: LogSenderOptions) {
    const { raft } = options.engine;
    this.#options = options;
    this.#raft = raft;
    this.#engineAppend = raft.maybeSendAppend.bind(raft);
    raft.maybeSendAppend = (to, sendIfEmpty) => this.#append(to, sendIfEmpty);
  }

  /** Frees the entries that no member waits for. */
  release(): void {
    for (const to of this.#loaded.keys()) if (this.#unsent(to).length === 0) this.#loaded.delete(to);
  }

  /** True when a message was sent. */
  #append(to: NodeId, sendIfEmpty: boolean): boolean {
    const { log, storage, messageBytesMax, inflightMessagesMax } = this.#options;
    const progress = this.#raft.prs.progress.get(to);
    if (progress === undefined || !this.#isOnlyOnDisk(progress.next) || progress.IsPaused())
      return this.#engineAppend(to, sendIfEmpty);
    const { state, match, next } = progress;
    // The engine counts only messages, but one entry can be far larger than `messageBytesMax`.
    const inflightBytes = state === StateReplicate ? log.bytes(match + 1) - log.bytes(next) : 0;
    // A full window still lets an empty append through: its rejection reveals a lost one.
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

  /** The loaded entries from the member's next one on. */
  #unsent(to: NodeId): readonly Entry[] {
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
        // The damaged file will be cut off, and the member gets the entries from the next leader or in a snapshot.
        if (isDamage(read.reason) && (from < log.firstIndex() || log.repairs?.damaged().length)) return;
        throw read.reason;
      }
      if (raft.state !== StateLeader || !raft.prs.progress.has(to)) return;
      this.#loaded.set(to, { term, entries: read.value });
      while (this.#append(to, false));
    });
  }
}
