/** Stops a node with SIGTERM or restarts it without its data, and checks how it reacts. */

import { rm } from "node:fs/promises";
import type { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { waitUntil } from "../../lib/support.ts";
import type { Report } from "./campaign.ts";

const REFUSAL_TIMEOUT_MS = 30_000;

export async function stopCleanly(node: ClusterNode, report: Report): Promise<void> {
  const code = await node.stop();
  if (code !== 0) report("wrong_answer", `node ${node.id} ended with ${code} at SIGTERM`);
}

/** Checks that a wiped node exits with the right error, and replaces it. Resolves with the new member. */
export async function wipeAndReplace(
  cluster: Cluster,
  victim: ClusterNode,
  report: Report,
): Promise<ClusterNode> {
  await victim.kill();
  await rm(victim.place.dataDir, { recursive: true, force: true });
  if (victim.joins) victim.joinAt((await cluster.leader()).http);
  const child = await victim.spawn();
  const ended = await waitUntil(() => child.ended, REFUSAL_TIMEOUT_MS);
  if (!ended) child.signal("SIGKILL");
  const code = await child.exited;
  // A node started with --join is refused before it reaches its peers.
  const expected = victim.joins ? "join_refused" : "member_wiped";
  if (!ended || code === 0 || lastCode(child.tail) !== expected) {
    const how = ended ? `ended with ${code}` : "went on running";
    report("wrong_answer", `wiped node ${victim.id} ${how}, and said "${lastLine(child.tail)}"`);
  }
  await cluster.remove(victim.id);
  return cluster.add();
}

/** Restarts a member that has `--auto-replace` on an empty disk. Resolves with its new id when it votes again. */
export async function wipeAndRestart(cluster: Cluster, victim: ClusterNode): Promise<number> {
  await victim.kill();
  await rm(victim.place.dataDir, { recursive: true, force: true });
  await victim.start();
  let id: string | undefined;
  const hasId = async (): Promise<boolean> => {
    id = (await victim.status())?.nodeId;
    return id !== undefined;
  };
  if (!(await waitUntil(hasId, REFUSAL_TIMEOUT_MS))) throw new Error(`node ${victim.id} does not respond`);
  await cluster.waitForRole(Number(id), ["voter", "leader"]);
  return Number(id);
}

export function lastLine(tail: string): string {
  return tail.trimEnd().split("\n").at(-1) ?? "";
}

/** The error code in a node's last log line, or null if that line is not JSON or has no code. */
export function lastCode(tail: string): string | null {
  try {
    const { code } = JSON.parse(lastLine(tail)) as { code?: unknown };
    return typeof code === "string" ? code : null;
  } catch {
    return null;
  }
}
