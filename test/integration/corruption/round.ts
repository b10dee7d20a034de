/**
 * Runs one round of the corruption campaign. It kills one of three nodes under load, damages one of that node's files,
 * and restarts it. The node must either serve only correct data, or stop with an error code that names the damaged
 * part. A node that stops is replaced, as docs/reference/errors.md describes. The other nodes must be unaffected.
 */

import { readFileSync } from "node:fs";
import { keyInPayload, parseKey, payloadOf } from "../../../load/campaigns/harness/history.ts";
import type { Course } from "../../../load/campaigns/harness/scenario.ts";
import { LOAD_TOPICS } from "../../../load/campaigns/harness/trial.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { HttpConnection, readHistory } from "../../../load/lib/http-client.ts";
import { type Damage, damageOne, type FileKind } from "./damage.ts";

export type Outcome = "no such file" | "went on" | "stopped" | "refused reads";

/** Error codes that name the damaged part. A code about a wrong release, node or cluster would mislead the operator. */
const CLEAR_CODES: ReadonlySet<string> = new Set(["log_corrupt", "store_corrupt", "snapshot_corrupt"]);
const AFTERMATH_ACKNOWLEDGED = 100;

/** Returns the error codes in a node's log, starting at the offset `from`. */
function codesOf(node: ClusterNode, from: number): readonly string[] {
  return readFileSync(node.place.logFile, "utf8")
    .slice(from)
    .split("\n")
    .flatMap((line) => /"code":"([a-z_]+)"/.exec(line)?.[1] ?? []);
}

/** Reads all of a node's messages and reports wrong payloads. Resolves with the error of a refused read, or null. */
async function readAll({ trial }: Course, node: ClusterNode): Promise<string | null> {
  using connection = new HttpConnection(node.http);
  try {
    for (const topic of LOAD_TOPICS) {
      await readHistory(connection, topic, ({ offset, payload = "" }) => {
        const key = keyInPayload(payload);
        if (payload === payloadOf(key, parseKey(key)?.sequence ?? 0)) return;
        trial.report(
          "phantom",
          `node ${node.id} gives ${topic} offset ${offset} as ${payload.slice(0, 200)}`,
        );
      });
    }
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

async function replace({ trial, cluster }: Course, victim: ClusterNode): Promise<void> {
  await victim.kill();
  await cluster.remove(victim.id);
  await trial.attend(await cluster.add());
}

/** Runs one round and resolves with the damaged node's outcome. Violations are reported to the trial. */
export async function corruptionRound(
  course: Course,
  round: number,
  kind: FileKind,
  damage: Damage,
): Promise<{ readonly outcome: Outcome; readonly told: string }> {
  const { trial, cluster, conditions } = course;
  const victim = round % 2 === 1 ? await cluster.leader() : await cluster.follower();
  await victim.kill();
  const printed = readFileSync(victim.place.logFile, "utf8").length;
  const done = damageOne(victim.place.dataDir, kind, damage, conditions.random);
  let why: string | null = null;
  let outcome: Outcome = done === null ? "no such file" : "went on";
  try {
    await victim.start();
    await trial.waitForAcknowledged(AFTERMATH_ACKNOWLEDGED);
    why = await readAll(course, victim);
    if (why !== null) outcome = victim.running ? "refused reads" : "stopped";
  } catch (error) {
    outcome = "stopped";
    why = error instanceof Error ? error.message : String(error);
  }
  const code = codesOf(victim, printed).findLast((one) => CLEAR_CODES.has(one));
  if (why !== null && code === undefined) {
    trial.report("wrong_answer", `node ${victim.id}, ${done}: ${outcome} without a clear code: ${why}`);
  }
  if (why !== null) await replace(course, victim);
  await trial.waitForAcknowledged(AFTERMATH_ACKNOWLEDGED);
  return { outcome, told: `node ${victim.id}: ${done ?? `no ${kind} for that`}: ${outcome} ${code ?? ""}` };
}
