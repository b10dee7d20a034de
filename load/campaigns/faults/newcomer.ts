/**
 * A scenario in which a node joins a large, busy cluster. While the node receives its snapshot, the log grows by more
 * than the leader normally keeps for a lagging member. The leader must still keep the entries that follow the snapshot,
 * or the node would never catch up.
 */

import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { BULK_PAGE, BULK_TOPIC, BulkFlow, publishBulk } from "./bulk.ts";

const MIB = 1024 * 1024;
const SNAPSHOT_LOG_BYTES = 2 * MIB;
const FLAGS = ["--retention-bytes", "4GiB", "--snapshot-log-bytes", String(SNAPSHOT_LOG_BYTES)];
/** Enough data for the snapshot transfer to take several seconds. */
const BULK_BYTES = 400 * MIB;
const FLOW_BYTES_PER_SECOND = 10 * MIB;
/** For a lagging member, the log may grow to this multiple of its usual size between two snapshots. */
const KEPT_FACTOR = 8;

export function runNewcomer(conditions: Conditions): Promise<ScenarioReport> {
  // Leave out the persistent sessions, because other scenarios test them.
  return runCourse(conditions, runRound, { flags: FLAGS, withSessions: false });
}

async function runRound({ trial, cluster, conditions }: Course, number: number): Promise<string> {
  trial.include(BULK_TOPIC, BULK_PAGE);
  const leader = await cluster.leader();
  if (number === 1) await publishBulk(leader, trial.history, BULK_BYTES);
  const flow = new BulkFlow(leader, trial.history, `flow-${number}`, FLOW_BYTES_PER_SECOND);
  const begunMs = performance.now();
  const newcomer = await cluster.add();
  const seconds = (performance.now() - begunMs) / 1_000;
  const { bytes } = flow;
  await flow.stop();
  await trial.attend(newcomer);
  if (bytes < 2 * KEPT_FACTOR * SNAPSHOT_LOG_BYTES)
    throw new Error(`only ${bytes} bytes were logged while node ${newcomer.id} joined: no test of anything`);
  conditions.log(`    node ${newcomer.id} votes; ${(bytes / MIB).toFixed(0)} MiB were logged meanwhile`);
  // Remove the oldest member, so that the next round starts with the same number.
  await cluster.remove(cluster.nodes[0]?.id ?? 0);
  return `node ${newcomer.id} voted after ${seconds.toFixed(1)} s`;
}
