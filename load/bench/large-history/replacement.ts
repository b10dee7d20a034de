/** Copies the history to a member with an empty disk, while a client publishes to the leader. */
import { rmSync } from "node:fs";
import { History } from "../../campaigns/harness/history.ts";
import { publishDuring } from "../../campaigns/harness/publishers.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce } from "../../lib/http-client.ts";
import { waitUntil } from "../../lib/support.ts";
import { limitedNode, type NodePlan } from "./nodes.ts";
import { chart, storedReadings } from "./reads.ts";

const PUBLISHES_PER_SECOND = 200;
const COPY_TIMEOUT_MS = 4 * 3_600_000;
const CHANGE_TIMEOUT_MS = 300_000;

/** Starts `member`, and resolves with the seconds until it votes. Throws if it lacks readings, or a publish failed. */
async function copyTo(member: ClusterNode, leader: ClusterNode): Promise<number> {
  const plan = { history: new History(), name: "stays", topics: ["stays"], perSecond: PUBLISHES_PER_SECOND };
  const startMs = performance.now();
  const [seconds, { isConnected, unanswered }] = await publishDuring(leader.mqtt, plan, async () => {
    await member.start(COPY_TIMEOUT_MS);
    const votes = async (): Promise<boolean> => {
      const status = await member.status();
      return status?.members.some(({ id, role }) => id === status.nodeId && role !== "learner") === true;
    };
    if (!(await waitUntil(votes, CHANGE_TIMEOUT_MS, 200))) throw new Error("the new member does not vote");
    return (performance.now() - startMs) / 1_000;
  });
  if (!isConnected || unanswered > 0) throw new Error("publishes failed during the copy");
  if ((await storedReadings(member.http)) !== (await storedReadings(leader.http)))
    throw new Error("the new member has other readings than the leader");
  await chart(member.http);
  return seconds;
}

async function remove(member: ClusterNode, leader: ClusterNode): Promise<void> {
  const id = (await member.status())?.nodeId ?? member.id;
  const isRemoved = async (): Promise<boolean> => {
    const { status } = await askOnce(leader.http, "DELETE", `/cluster/members/${id}`);
    return status < 300 || status === 404;
  };
  await waitUntil(isRemoved, CHANGE_TIMEOUT_MS, 500);
  await member.kill();
  rmSync(member.place.dataDir, { recursive: true, force: true });
}

/**
 * Adds an empty member to `leader`, which is how a member is replaced by hand, and resolves with the seconds that
 * took. With `isAutomatic` it adds two, wipes the second, and measures how that one replaces itself. The members are
 * removed again afterwards.
 */
export async function replaceMember(
  plan: NodePlan,
  leader: ClusterNode,
  isAutomatic: boolean,
): Promise<number> {
  const flags = ["--join", `http://${leader.http.host}:${leader.http.port}`, "--auto-replace"];
  const members: ClusterNode[] = [];
  try {
    let seconds = 0;
    for (let added = 0; added < (isAutomatic ? 2 : 1); added += 1) {
      const member = await limitedNode(plan, plan.nextId(), flags);
      members.unshift(member);
      seconds = await copyTo(member, leader);
    }
    const [wiped] = members;
    if (!isAutomatic || wiped === undefined) return seconds;
    await wiped.kill();
    rmSync(wiped.place.dataDir, { recursive: true });
    return await copyTo(wiped, leader);
  } finally {
    for (const member of members) await remove(member, leader);
  }
}
