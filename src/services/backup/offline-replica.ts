/** Operations on the stores of a stopped node, shared by the `restore` and `recover` commands. */
import { open } from "node:fs/promises";
import { dirname } from "node:path";
import { nodeDisk } from "../../../common/node-disk.ts";
import { limits } from "../../base/limits/limits.ts";
import { givenMemory } from "../../base/runtime/given-memory.ts";
import { Replica } from "../../replica/applying/replica.ts";
import { GROUP } from "../../replica/directory/data-directory.ts";
import { EventIds } from "../../replica/reading/event-id.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { SegmentStore } from "../../store/segment-store.ts";
import { LmdbStateStore } from "../../store/state/lmdb-state-store.ts";

/** A summary of the replicated state, which is shown to the operator. */
export interface Contents {
  readonly eventId: string;
  /** The timestamp of the last applied log entry, in milliseconds since 1970. */
  readonly timeMs: number;
  readonly topics: number;
  readonly sessions: number;
}

export function contentsOf(machine: Machine): Contents {
  return {
    eventId: new EventIds(GROUP, machine).format(machine.head),
    timeMs: machine.calendar.dateOf(machine.timeMs),
    topics: machine.topics.size,
    sessions: machine.sessions.size,
  };
}

/**
 * Opens a replica on the stores in a Raft group's directory, calls `use`, and closes the replica. Changes are
 * persisted only if `use` writes a checkpoint.
 */
export async function withReplica<Result>(
  dir: string,
  use: (replica: Replica) => Promise<Result>,
  { toleratesDamage = false } = {},
): Promise<Result> {
  const ignore = (): void => undefined;
  const messageStore = new SegmentStore({ dir, segmentBytes: limits.messageSegmentBytes });
  if (toleratesDamage) messageStore.tolerateDamage({ onSuspect: ignore, repaired: async () => undefined });
  const replica = new Replica({
    stateStore: new LmdbStateStore({ dir }),
    messageStore,
    memory: givenMemory(),
    onEffect: ignore,
    onApplied: ignore,
    onBroken: ignore,
  });
  try {
    await replica.open();
    return await use(replica);
  } finally {
    await replica.abort();
  }
}

/**
 * Detaches the replica's state from its old cluster, so that a new cluster can be started from that state.
 * Then applies one empty log entry with the Raft term `term`, and saves the state to disk.
 */
export async function beginNewCluster(replica: Replica, term: number): Promise<void> {
  replica.machine.leaveCluster();
  replica.apply([{ index: replica.appliedIndex + 1, term, data: new Uint8Array(0) }]);
  await replica.checkpoint();
}

/** Writes a marker file and syncs the file and its directory to disk. */
export async function writeMark(path: string, text = ""): Promise<void> {
  const file = await open(path, "w", 0o600);
  try {
    await file.writeFile(text);
    await file.sync();
  } finally {
    await file.close();
  }
  await nodeDisk.syncDirectory(dirname(path));
}
