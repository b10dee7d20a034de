/**
 * Patch: appends and committed entries can be taken from the engine while a Ready is still being written.
 *
 * Without it, they wait for the next Ready, so a write to this node's disk delays the followers' writes and
 * the acknowledgement of entries that are already durable.
 *
 * Upstream fix: none in etcd 3.5, which the engine ports. Later versions have the option `AsyncStorageWrites`.
 */
import { isCommand, type LogIndex, type PeerMessage, type RaftEntry } from "../../base/types.ts";
import { type Engine, type EngineReady, fromEngineMessage, pb, toEngineEntry } from "./engine.ts";

/** Removes the queued messages up to the first that is not an append, or commits beyond `durable`. */
export function takeQueuedAppends({ raft }: Engine, durable: LogIndex): readonly PeerMessage[] {
  const late = raft.msgs.findIndex(({ type, commit }) => type !== pb.MessageType.MsgApp || commit > durable);
  return raft.msgs.splice(0, late < 0 ? raft.msgs.length : late).map(fromEngineMessage);
}

/**
 * Returns the commands up to `durable` that have committed since `ready` was taken. They are added to `ready`,
 * so that the engine does not deliver them again. `read` returns log entries from `lo` up to before `hi`.
 */
export function takeCommittedCommands(
  { raft: { raftLog } }: Engine,
  ready: EngineReady,
  durable: LogIndex,
  read: (lo: LogIndex, hi: LogIndex) => readonly RaftEntry[],
): readonly RaftEntry[] {
  const after = Math.max(raftLog.applied, ready.appliedCursor());
  const last = Math.min(raftLog.committed, durable);
  if (last <= after) return [];
  const committed = read(after + 1, last + 1);
  const end = committed.findIndex((entry) => !isCommand(entry));
  const commands = end < 0 ? committed : committed.slice(0, end);
  for (const entry of commands) ready.committedEntries.push(toEngineEntry(entry));
  return commands;
}
