/**
 * Loads the consensus engine (etcd's Raft in its TypeScript port), corrects its entry sizes, its reading of the log and its source of
 * randomness, and converts between its classes and the values of types.ts. Only raft-core.ts, which lists the engine rules,
 * and its parts election-clock.ts, log-sender.ts and own-removal.ts import this file.
 */

import engineChanges from "@coaty/consensus.raft/ported/confchange/confchange.js";
import engineLog from "@coaty/consensus.raft/ported/log.js";
import type engineLogger from "@coaty/consensus.raft/ported/logger.js";
import engineNode from "@coaty/consensus.raft/ported/node.js";
import engineRaft from "@coaty/consensus.raft/ported/raft.js";
import pb from "@coaty/consensus.raft/ported/raftpb/raft.pb.js";
import engineRawNode from "@coaty/consensus.raft/ported/rawnode.js";
import engineStorage from "@coaty/consensus.raft/ported/storage.js";
import engineTracker from "@coaty/consensus.raft/ported/tracker/state.js";
import engineUtil from "@coaty/consensus.raft/ported/util.js";
import { assertInvariant, invariantError } from "../common/errors.js";
import { ClusterError } from "./base/errors.js";
import type { EngineLimits } from "./base/types.js";
import {
  type ConfState,
  type Entry,
  EntryKind,
  type HardState,
  type LogIndex,
  type MembershipChange,
  type NodeId,
  PEER_MESSAGE_KINDS,
  type PeerMessage,
  type SnapshotMeta,
} from "./base/types.js";
import type { LogStore } from "./log/log-store.js";

export { pb };
export const { StateLeader, StateFollower } = engineRaft.StateType;
export const { StateReplicate, StateSnapshot } = engineTracker.ProgressStateType;
export const { SnapshotFinish, SnapshotFailure } = engineNode.SnapshotStatus;

export interface EngineOptions extends EngineLimits {
  readonly id: NodeId;
  /** 0 (included) to 1 (excluded): the election timeout's only source of chance. */
  readonly random: () => number;
  readonly onWarning: (text: string) => void;
}

export type Engine = InstanceType<typeof engineRawNode.RawNode>;
export type EngineEntry = InstanceType<typeof pb.Entry>;
export type EngineReady = InstanceType<typeof engineNode.Ready>;
type EngineRaft = InstanceType<typeof engineRaft.Raft>;
type EngineLog = InstanceType<typeof engineLog.RaftLog>;
type EngineMessage = InstanceType<typeof pb.Message>;

/** The engine's constructor draws a timeout before the instance can be entered in `chanceOfCore`. */
let chanceOfNewCore: () => number = () => 0;
const chanceOfCore = new WeakMap<EngineRaft, () => number>();

/** The port measures an entry by its JSON, ten times too much for bytes. It calls these two through the exports object. */
engineUtil.payloadSize = payloadSize;
engineUtil.limitSize = limitSize;
engineRaft.Raft.prototype.resetRandomizedElectionTimeout = function resetFromSeed(this: EngineRaft): void {
  const chance = chanceOfCore.get(this) ?? chanceOfNewCore;
  this.randomizedElectionTimeout = this.electionTimeout + Math.floor(chance() * this.electionTimeout);
};

/** Entries in one append. The engine spreads them as arguments, twice over, and too many overflow the stack. */
const APPEND_ENTRIES_MAX = 8_192;

/** The engine fills an append with this method, and bounds only its bytes. */
engineLog.RaftLog.prototype.entries = function forOneAppend(this: EngineLog, from, bytesMax) {
  const end = Math.min(this.lastIndex() + 1, from + APPEND_ENTRIES_MAX);
  return from < end ? this.slice(from, end, bytesMax) : [[], null];
};

/** The port joins stored and unwritten entries by spreading the latter, of which a follower with a slow disk may have any number. */
const portedSlice = engineLog.RaftLog.prototype.slice;
engineLog.RaftLog.prototype.slice = function withoutSpread(this: EngineLog, lo, hi, bytesMax) {
  const { offset } = this.unstable;
  if (lo >= offset || hi <= offset) return portedSlice.call(this, lo, hi, bytesMax);
  const [stored, error] = portedSlice.call(this, lo, offset, bytesMax);
  if (error !== null || stored.length < offset - lo) return [stored, error];
  return [limitSize(stored.concat(this.unstable.slice(offset, hi)), bytesMax), null];
};

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();
const NO_BYTES = new Uint8Array(0);

export function safe(value: number, what: string): number {
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw invariantError(`${what} is not a safe integer: ${value}`);
}

export function toEngineEntry({ term, index, kind, data }: Entry): EngineEntry {
  if (kind === EntryKind.Command) {
    const type = pb.EntryType.EntryNormal;
    return new pb.Entry({ term, index, type, data: data.byteLength === 0 ? null : data });
  }
  const change = new pb.ConfChangeV2(JSON.parse(DECODER.decode(data)));
  return new pb.Entry({ term, index, type: pb.EntryType.EntryConfChangeV2, data: change });
}

export function fromEngineEntry(entry: EngineEntry): Entry {
  const term = safe(entry.term, "term");
  const index = safe(entry.index, "index");
  if (entry.type === pb.EntryType.EntryNormal) {
    return { term, index, kind: EntryKind.Command, data: entry.data ?? NO_BYTES };
  }
  // The engine's own auto-leave entries carry no data.
  const change = new pb.ConfChangeV2(entry.data ?? {});
  return { term, index, kind: EntryKind.ConfChange, data: ENCODER.encode(JSON.stringify(change)) };
}

const CHANGE_TYPES = {
  "add-learner": pb.ConfChangeType.ConfChangeAddLearnerNode,
  promote: pb.ConfChangeType.ConfChangeAddNode,
  remove: pb.ConfChangeType.ConfChangeRemoveNode,
  update: pb.ConfChangeType.ConfChangeUpdateNode,
} as const satisfies Record<MembershipChange["kind"], number>;

export function toEngineChange(change: MembershipChange): InstanceType<typeof pb.ConfChangeV2> {
  const single = new pb.ConfChangeSingle({ type: CHANGE_TYPES[change.kind], nodeId: change.id });
  return new pb.ConfChangeV2({ changes: [single], context: JSON.stringify(change) });
}

type EngineConfState = InstanceType<typeof pb.ConfState>;

/** Copies the voters and learners, without the roster, which the engine does not know. */
export function fromEngineConfState(
  state: EngineConfState | ConfState,
): NonNullable<ConstructorParameters<typeof pb.ConfState>[0]> & ConfState {
  return {
    voters: [...state.voters],
    learners: [...state.learners],
    votersOutgoing: [...state.votersOutgoing],
    learnersNext: [...state.learnersNext],
    autoLeave: state.autoLeave,
  };
}

function toEngineConfState(state: ConfState): EngineConfState {
  return new pb.ConfState(fromEngineConfState(state));
}

function toEngineSnapshot({ index, term, confState }: SnapshotMeta): InstanceType<typeof pb.Snapshot> {
  const metadata = new pb.SnapshotMetadata({ index, term, confState: toEngineConfState(confState) });
  return new pb.Snapshot({ metadata });
}

export function fromEngineSnapshot(snapshot: InstanceType<typeof pb.Snapshot>): SnapshotMeta | null {
  if (snapshot.isEmptySnap()) return null;
  const { index, term, confState } = snapshot.metadata;
  return { index: safe(index, "index"), term: safe(term, "term"), confState: fromEngineConfState(confState) };
}

/** The engine needs instances of its own classes. The entries are set afterwards, because the constructor would copy each. */
export function toEngineMessage(message: PeerMessage): EngineMessage {
  const { kind: type, to, from, term, logTerm, index, commit, reject, rejectHint } = message;
  const { entries, snapshot, context } = message;
  const made = new pb.Message({ type, to, from, term, logTerm, index, commit, reject, rejectHint });
  made.entries = entries.map(toEngineEntry);
  if (snapshot !== null) made.snapshot = toEngineSnapshot(snapshot);
  made.context = context === "" ? null : context;
  return made;
}

export function fromEngineMessage(message: EngineMessage): PeerMessage {
  if (!PEER_MESSAGE_KINDS.has(message.type))
    throw invariantError(`a message of kind ${message.type} is for no peer`);
  return {
    kind: message.type,
    to: message.to,
    from: message.from,
    term: safe(message.term, "term"),
    logTerm: safe(message.logTerm, "log term"),
    index: safe(message.index, "index"),
    entries: message.entries.map(fromEngineEntry),
    commit: safe(message.commit, "commit"),
    snapshot: fromEngineSnapshot(message.snapshot),
    reject: message.reject,
    rejectHint: safe(message.rejectHint, "reject hint"),
    context: message.context ?? "",
  };
}

type EngineError = Error | null;

/** The engine's view of the log (engine rule 8). */
export class LogStorage {
  readonly #log: LogStore;
  readonly #initial: { readonly hardState: HardState; readonly confState: ConfState };
  /** The newest snapshot that may be sent to a follower. */
  snapshot: SnapshotMeta | null = null;
  #served: readonly Entry[] | null = null;

  constructor(log: LogStore, hardState: HardState, confState: ConfState) {
    this.#log = log;
    this.#initial = { hardState, confState };
  }

  InitialState(): [InstanceType<typeof pb.HardState>, InstanceType<typeof pb.ConfState>, EngineError] {
    const { hardState, confState } = this.#initial;
    return [new pb.HardState({ ...hardState }), toEngineConfState(confState), null];
  }

  /** During `task` the engine gets these entries instead of the log's. They must begin at the index that it asks for. */
  serving<Result>(entries: readonly Entry[], task: () => Result): Result {
    this.#served = entries;
    try {
      return task();
    } finally {
      this.#served = null;
    }
  }

  /** The engine passes eight times the size it means (it counts bits here). */
  Entries(lo: number, hi: number, maxSize: number): [EngineEntry[], EngineError] {
    if (this.#served !== null)
      return [limitSize(this.#served.slice(0, hi - lo), maxSize / 8).map(toEngineEntry), null];
    try {
      return [this.#log.entries(lo, hi, maxSize / 8).map(toEngineEntry), null];
    } catch (error) {
      return [[], toEngineError(error)];
    }
  }

  Term(index: number): [number, EngineError] {
    try {
      return [this.#log.term(index), null];
    } catch (error) {
      return [0, toEngineError(error)];
    }
  }

  LastIndex(): [number, EngineError] {
    return [this.#log.lastIndex(), null];
  }

  FirstIndex(): [number, EngineError] {
    return [this.#log.firstIndex(), null];
  }

  /** Never "temporarily unavailable": the port's test for that error is wrong, it would throw. */
  Snapshot(): [InstanceType<typeof pb.Snapshot>, EngineError] {
    return [this.snapshot === null ? new pb.Snapshot() : toEngineSnapshot(this.snapshot), null];
  }
}

function toEngineError(error: unknown): Error {
  if (error instanceof ClusterError && error.code === "log_compacted")
    return new engineStorage.ErrCompacted();
  if (error instanceof ClusterError && error.code === "log_unavailable")
    return new engineStorage.ErrUnavailable();
  throw error;
}

/** The engine's log lines are `printf` formats. */
function filledIn(format: string, facts: readonly unknown[]): string {
  let next = 0;
  return format.replace(/%[sdvox]/g, (place) => (next < facts.length ? String(facts[next++]) : place));
}

/** A panic of the engine stops the node, warnings are passed on, and other lines are dropped unformatted. */
function engineLoggerFor(onWarning: (text: string) => void): ReturnType<typeof engineLogger.getLogger> {
  const fail = (format: string, ...facts: unknown[]): never => {
    throw invariantError(`consensus core: ${filledIn(format, facts)}`);
  };
  const warn = (format: string, ...facts: unknown[]): void => onWarning(filledIn(format, facts));
  const quiet = (): void => undefined;
  return { debugf: quiet, infof: quiet, warningf: warn, errorf: warn, fatalf: fail, panicf: fail };
}

/** `applied` is the last entry that the engine need not hand out again. */
export function createEngine(options: EngineOptions, storage: LogStorage, applied: LogIndex): Engine {
  chanceOfNewCore = options.random;
  const engine = engineRawNode.RawNode.NewRawNode(
    new engineRaft.RaftConfig({
      id: options.id,
      electionTick: options.electionTicks,
      heartbeatTick: options.heartbeatTicks,
      storage: storage,
      applied,
      maxSizePerMsg: options.messageBytesMax,
      maxCommittedSizePerReady: options.applyBytesMax,
      maxUncommittedEntriesSize: options.uncommittedBytesMax,
      maxInflightMsgs: options.inflightMessagesMax,
      checkQuorum: true,
      preVote: true,
      readOnlyOption: engineRaft.ReadOnlyOption.ReadOnlySafe,
      disableProposalForwarding: true,
      logger: engineLoggerFor(options.onWarning),
    }),
  );
  chanceOfCore.set(engine.raft, options.random);
  return engine;
}

/** While `isHeld`, the engine makes Readys without committed entries, and none for their sake (engine rule 11). */
export function holdCommitted({ raft: { raftLog } }: Engine, isHeld: () => boolean): void {
  const { hasNextEnts, nextEnts } = raftLog;
  raftLog.hasNextEnts = () => !isHeld() && hasNextEnts.call(raftLog);
  raftLog.nextEnts = () => (isHeld() ? [] : nextEnts.call(raftLog));
}

/** Throws `invariant` for a change that the membership does not allow (engine rule 7). */
export function checkChange({ raft }: Engine, data: InstanceType<typeof pb.ConfChangeV2>): void {
  const [, , error] = new engineChanges.Changer(raft.prs, raft.raftLog.lastIndex()).simple(...data.changes);
  assertInvariant(error === null, `a change of membership that is not possible: ${String(error)}`);
}

interface Sized {
  readonly data: unknown;
}

/** Payload bytes of an entry; 0 for a membership change or an empty entry. */
function payloadSize(entry: Sized): number {
  return entry.data instanceof Uint8Array ? entry.data.byteLength : 0;
}

/** The longest prefix within `bytesMax` payload bytes, but at least one entry. */
function limitSize<Item extends Sized>(entries: Item[], bytesMax: number): Item[] {
  let bytes = 0;
  for (let i = 0; i < entries.length; i += 1) {
    const entry = entries[i];
    if (entry !== undefined) bytes += payloadSize(entry);
    if (i > 0 && bytes > bytesMax) return entries.slice(0, i);
  }
  return entries;
}
