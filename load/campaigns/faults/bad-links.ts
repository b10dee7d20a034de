/** Scenarios with unreliable links: flapping, packet loss and duplication, and a member that is replaced while it is cut off. */

import { delay, waitUntil } from "../../lib/support.ts";
import type { Cut } from "../../lib/testbed.ts";
import { pick, until } from "../harness/campaign.ts";
import { roleIn } from "../harness/edges.ts";
import { lastCode, lastLine } from "../harness/node-ends.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import type { NamespaceTestbed } from "./namespaces.ts";

const FLAPS = 12;
/** The range of durations of a link cut. Some cuts are shorter than an election, and some are longer. */
const FLAP_MS = { min: 100, max: 1_500 } as const;
const CUTS: readonly Cut[] = ["both", "hearing", "speaking"];
const LOST = 0.15;
const DOUBLED = 0.1;
const STOP_TIMEOUT_MS = 60_000;

export function runFlapping(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, async (course) => {
    const { trial, cluster } = course;
    const { random, testbed } = conditions;
    const pauseMs = (): number => FLAP_MS.min + random() * (FLAP_MS.max - FLAP_MS.min);
    trial.beginStall([]);
    for (let flap = 0; flap < FLAPS; flap++) {
      const victim = pick(cluster.nodes, random);
      const cut = pick(CUTS, random);
      await testbed.cut(victim.id, cut);
      await delay(pauseMs());
      await testbed.heal();
      await delay(pauseMs());
    }
    const stallMs = course.endStall();
    await trial.waitForAcknowledged();
    return `${FLAPS} cuts, stall ${stallMs.toFixed(0)} ms`;
  });
}

export function runLossy(
  conditions: Conditions,
  testbed: NamespaceTestbed,
  doubles: boolean,
): Promise<ScenarioReport> {
  return runCourse(conditions, async (course) => {
    const { trial, cluster } = course;
    trial.beginStall([]);
    for (const { id } of cluster.nodes) await testbed.disturb(id, LOST, doubles ? DOUBLED : 0);
    await delay(conditions.holdMs);
    await testbed.heal();
    const stallMs = course.endStall();
    await trial.waitForAcknowledged();
    course.figures["lostPercent"] = LOST * 100;
    course.figures["doubledPercent"] = doubles ? DOUBLED * 100 : 0;
    const doubled = doubles ? ` and ${DOUBLED * 100}% doubled` : "";
    return `${LOST * 100}% of all packets between nodes lost${doubled}, stall ${stallMs.toFixed(0)} ms`;
  });
}

/** Replaces a member during a partition. When the partition heals, the old member must learn that it was replaced, and exit. */
export function runReplacedInPartition(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, async (course, round) => {
    const { trial, cluster } = course;
    const victim = await cluster[roleIn(round)]();
    await conditions.testbed.cut(victim.id, "both");
    await until("another node leads", async () => (await cluster.leader()) !== victim, STOP_TIMEOUT_MS);
    const successor = await cluster.add();
    await trial.attend(successor);
    await removeSilently(course, victim.id);
    await trial.waitForAcknowledged();
    await conditions.testbed.heal();
    const stopped = await waitUntil(() => !victim.running, STOP_TIMEOUT_MS);
    if (!stopped) trial.report("wrong_answer", `removed node ${victim.id} goes on after the partition`);
    else if (lastCode(victim.child.tail) !== "member_removed") {
      trial.report("wrong_answer", `removed node ${victim.id} said "${lastLine(victim.child.tail)}"`);
    }
    if (!stopped) await victim.kill();
    return `node ${victim.id} was cut off and replaced by node ${successor.id}`;
  });
}

/** Like `Cluster.remove`, but does not wait for the node to exit, because it is cut off. */
async function removeSilently({ cluster }: Course, id: number): Promise<void> {
  await cluster.command(
    `remove node ${id}`,
    "DELETE",
    `/cluster/members/${id}`,
    (status) => status < 300 || status === 404,
  );
  cluster.forget(id);
}
