/**
 * Adapts the Raft library (the "engine"), a TypeScript port of etcd's Raft. It creates the engine on top of our
 * log, and converts between the library's classes and this project's plain types.
 *
 * Only this folder touches the engine's internals. Other code uses raft-core.ts, which documents how to call it
 * safely. engine-state.ts reads those internals, and each other file here changes one of its behaviours.
 */

import engineChanges from "@coaty/consensus.raft/ported/confchange/confchange.js";
import type engineLogger from "@coaty/consensus.raft/ported/logger.js";
import engineNode from "@coaty/consensus.raft/ported/node.js";
import engineRaft from "@coaty/consensus.raft/ported/raft.js";
import pb from "@coaty/consensus.raft/ported/raftpb/raft.pb.js";
import engineRawNode from "@coaty/consensus.raft/ported/rawnode.js";
import engineStorage from "@coaty/consensus.raft/ported/storage.js";
import engineTracker from "@coaty/consensus.raft/ported/tracker/state.js";
import { assertInvariant, invariantError } from "../../../common/errors.ts";
import { ClusterError } from "../../base/errors.ts";
import type { EngineLimits } from "../../base/types.ts";
import {
  type ConfState,
  EntryKind,
  type HardState,
  type LogIndex,
  type MembershipChange,
  type NodeId,
  PEER_MESSAGE_KINDS,
  type PeerMessage,
  type RaftEntry,
  type SnapshotMeta,
} from "../../base/types.ts";
import type { LogStore } from "../../log/log-store.ts";
import { patchElectionTimeouts } from "./election-timeouts.ts";
import { patchEntryCounts } from "./entry-counts.ts";
import { limitSize, patchEntrySizes } from "./entry-sizes.ts";
import { patchEmptyHardState, patchStateCopies } from "./ready-copies.ts";

export { pb };
export const { StateLeader, StateFollower } = engineRaft.StateType;
export const { StateProbe, StateReplicate, StateSnapshot } = engineTracker.ProgressStateType;
export const { SnapshotFinish, SnapshotFailure } = engineNode.SnapshotStatus;

export interface EngineOptions extends EngineLimits {
  readonly id: NodeId;
  /** Returns a random number in [0, 1). It is the only source of randomness for election timeouts. */
  readonly random: () => number;
  readonly onWarning: (text: string) => void;
}

export type Engine = InstanceType<typeof engineRawNode.RawNode>;
export type EngineEntry = InstanceType<typeof pb.Entry>;
export type EngineReady = InstanceType<typeof engineNode.Ready>;
type EngineMessage = InstanceType<typeof pb.Message>;

patchEntrySizes();
patchEntryCounts();
patchEmptyHardState();

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();
const NO_BYTES = new Uint8Array(0);

export function checkSafeInteger(value: number, what: string): number {
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw invariantError(`${what} is not a safe integer: ${value}`);
}

export function toEngineEntry({ term, index, kind, data }: RaftEntry): EngineEntry {
  if (kind === EntryKind.Command) {
    const type = pb.EntryType.EntryNormal;
    return new pb.Entry({ term, index, type, data: data.byteLength === 0 ? null : data });
  }
  const change = new pb.ConfChangeV2(JSON.parse(DECODER.decode(data)));
  return new pb.Entry({ term, index, type: pb.EntryType.EntryConfChangeV2, data: change });
}

export function fromEngineEntry(entry: EngineEntry): RaftEntry {
  const term = checkSafeInteger(entry.term, "term");
  const index = checkSafeInteger(entry.index, "index");
  if (entry.type === pb.EntryType.EntryNormal) {
    return { term, index, kind: EntryKind.Command, data: entry.data ?? NO_BYTES };
  }
  // `entry.data` can be missing, because the Raft library ends a joint consensus by appending an empty
  // membership change.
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

/**
 * Copies a Raft membership configuration, meaning the ids of the voters and learners, into a plain object.
 * Any member addresses in `state` are left out, because the Raft library does not use them.
 */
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
  return {
    index: checkSafeInteger(index, "index"),
    term: checkSafeInteger(term, "term"),
    confState: fromEngineConfState(confState),
  };
}

/**
 * Converts a peer message to the Raft engine's message class. The entries are assigned after construction,
 * because the constructor would copy each one.
 */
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
    throw invariantError(`a message of kind ${message.type} cannot be sent to a peer`);
  return {
    kind: message.type,
    to: message.to,
    from: message.from,
    term: checkSafeInteger(message.term, "term"),
    logTerm: checkSafeInteger(message.logTerm, "log term"),
    index: checkSafeInteger(message.index, "index"),
    entries: message.entries.map(fromEngineEntry),
    commit: checkSafeInteger(message.commit, "commit"),
    snapshot: fromEngineSnapshot(message.snapshot),
    reject: message.reject,
    rejectHint: checkSafeInteger(message.rejectHint, "reject hint"),
    context: message.context ?? "",
  };
}

type EngineError = Error | null;

/**
 * Implements the Raft engine's storage interface on top of the durable log. The engine's own in-memory
 * storage is only suitable for tests.
 */
export class LogStorage {
  readonly #log: LogStore;
  readonly #initial: { readonly hardState: HardState; readonly confState: ConfState };
  /** The newest snapshot that may be sent to a follower. */
  snapshot: SnapshotMeta | null = null;
  #served: readonly RaftEntry[] | null = null;

  constructor(log: LogStore, hardState: HardState, confState: ConfState) {
    this.#log = log;
    this.#initial = { hardState, confState };
  }

  InitialState(): [InstanceType<typeof pb.HardState>, InstanceType<typeof pb.ConfState>, EngineError] {
    const { hardState, confState } = this.#initial;
    return [new pb.HardState({ ...hardState }), toEngineConfState(confState), null];
  }

  /**
   * Runs `task`, and meanwhile answers the Raft library's log reads from `entries` instead of from disk. This
   * lets the caller load entries asynchronously, although the library reads synchronously. `entries` must
   * start at the index that the library will ask for.
   */
  serving<Result>(entries: readonly RaftEntry[], task: () => Result): Result {
    this.#served = entries;
    try {
      return task();
    } finally {
      this.#served = null;
    }
  }

  /**
   * Returns the entries in [`lo`, `hi`) up to a size limit. The Raft engine passes `maxSize` in bits, so it
   * is divided by 8.
   */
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

  /**
   * Gives the Raft library the newest snapshot, or an empty one if there is none. etcd's storage interface
   * also allows a "snapshot temporarily unavailable" error. That is never returned, because a bug in the
   * library makes it throw on that error.
   */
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

/** Substitutes values into a `printf`-style format string, which the Raft engine uses for its log lines. */
function formatLogLine(format: string, facts: readonly unknown[]): string {
  let next = 0;
  return format.replace(/%[sdvox]/g, (place) => (next < facts.length ? String(facts[next++]) : place));
}

/**
 * Returns a logger for the Raft engine. A panic throws and so stops the node, warnings and errors go to
 * `onWarning`, and other lines are dropped without being formatted.
 */
function engineLoggerFor(onWarning: (text: string) => void): ReturnType<typeof engineLogger.getLogger> {
  const fail = (format: string, ...facts: unknown[]): never => {
    throw invariantError(`consensus core: ${formatLogLine(format, facts)}`);
  };
  const warn = (format: string, ...facts: unknown[]): void => onWarning(formatLogLine(format, facts));
  const quiet = (): void => undefined;
  return { debugf: quiet, infof: quiet, warningf: warn, errorf: warn, fatalf: fail, panicf: fail };
}

/**
 * Creates the Raft engine. `applied` is the index of the last applied entry; the engine delivers only the
 * committed entries after it.
 */
export function createEngine(options: EngineOptions, storage: LogStorage, applied: LogIndex): Engine {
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
  patchElectionTimeouts(engine.raft, options.random);
  patchStateCopies(engine.raft);
  return engine;
}

/**
 * Throws `invariant` if a change is invalid for the current membership. Call this before proposing or
 * applying a change, because the Raft engine would swallow the error and install an empty membership.
 */
export function checkMembershipChange({ raft }: Engine, data: InstanceType<typeof pb.ConfChangeV2>): void {
  const [, , error] = new engineChanges.Changer(raft.prs, raft.raftLog.lastIndex()).simple(...data.changes);
  assertInvariant(error === null, `a change of membership that is not possible: ${String(error)}`);
}

/** Proposes several entries in one step, which the engine's own `propose` cannot. Returns whether it took them. */
export function appendEntries({ raft }: Engine, entries: EngineEntry[]): boolean {
  // Assign the entries afterwards, because the constructor would copy each one.
  const proposal = new pb.Message({ type: pb.MessageType.MsgProp, from: raft.id });
  proposal.entries = entries;
  return raft.Step(proposal) === null;
}
