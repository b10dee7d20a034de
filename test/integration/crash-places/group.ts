/**
 * Tests crashes in a cluster of three. In each round, one node is stopped until it needs a snapshot to catch up. It is
 * then restarted, kills itself at a chosen place in the code (a crash point), and is restarted again. Finally, all
 * nodes and subscribers are checked through the public interfaces.
 */

import { existsSync, readFileSync } from "node:fs";
import {
  type Conditions,
  type Course,
  runCourse,
  type ScenarioReport,
} from "../../../load/campaigns/harness/scenario.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { waitUntil } from "../../../load/lib/support.ts";
import { LoopbackTestbed, type Place } from "../../../load/lib/testbed.ts";
import { type Aim, isCrash, launcherOf, passedIn, program } from "./armed.ts";

const HIT_TIMEOUT_MS = 6_000;
const POLL_MS = 10;
/** The number of messages to publish while a node is down. It makes the others compact their logs, so the node needs a snapshot. */
const ABSENT_ACKNOWLEDGED = 4_000;
const AFTERMATH_ACKNOWLEDGED = 50;

/** Runs nodes on this machine, and lets a test choose before each start where the node will crash. */
export class ArmedTestbed extends LoopbackTestbed {
  readonly #aims = new Map<number, Aim>();

  arm(id: number, aim: Aim | null): void {
    if (aim === null) this.#aims.delete(id);
    else this.#aims.set(id, aim);
  }

  override async place(id: number): Promise<Place> {
    const aims = this.#aims;
    const place = await super.place(id);
    return {
      ...{ ...place, program: program() },
      get launcher() {
        return launcherOf(aims.get(id) ?? null);
      },
    };
  }
}

/** The lines that a node has printed so far. */
function linesOf(node: ClusterNode): readonly string[] {
  const { logFile } = node.place;
  return existsSync(logFile) ? readFileSync(logFile, "utf8").split("\n") : [];
}

function crashesOf(node: ClusterNode): number {
  return linesOf(node).filter(isCrash).length;
}

/** Keeps the node down until it needs a snapshot, then starts it with instructions to crash. Returns whether it crashed. */
async function comeBackArmed(
  course: Course,
  victim: ClusterNode,
  testbed: ArmedTestbed,
  aim: Aim | null,
): Promise<boolean> {
  const crashes = crashesOf(victim);
  await victim.kill();
  await course.trial.waitForAcknowledged(ABSENT_ACKNOWLEDGED);
  testbed.arm(victim.id, aim);
  await victim.start().catch((error: unknown) => {
    if (crashesOf(victim) === crashes) throw error;
  });
  await waitUntil(() => !victim.running, HIT_TIMEOUT_MS, POLL_MS);
  await victim.kill();
  testbed.arm(victim.id, null);
  return crashesOf(victim) > crashes;
}

/** The settings of a run on three nodes. They omit `rounds`, because there is one round for each planned crash. */
export type GroupConditions = Omit<Conditions, "testbed" | "rounds">;

export interface GroupReport extends ScenarioReport {
  readonly hits: readonly Aim[];
  /** The number of rounds that were started, including an unfinished one. */
  readonly begun: number;
}

/** Runs one round for each planned crash. */
export async function runGroup(
  conditions: GroupConditions,
  testbed: ArmedTestbed,
  aims: readonly Aim[],
): Promise<GroupReport> {
  const hits: Aim[] = [];
  let begun = 0;
  const report = await runCourse({ ...conditions, testbed, rounds: aims.length }, async (course, round) => {
    const aim = aims[round - 1];
    begun = round;
    if (aim === undefined) throw new Error(`there is no aim for round ${round}`);
    const victim = round % 2 === 1 ? await course.cluster.leader() : await course.cluster.follower();
    const isHit = await comeBackArmed(course, victim, testbed, aim);
    if (isHit) hits.push(aim);
    await victim.start();
    await course.trial.waitForAcknowledged(AFTERMATH_ACKNOWLEDGED);
    return `node ${victim.id} ${isHit ? "died" : "did not die"} at passing ${aim.ordinal} of "${aim.point}"`;
  });
  return { ...report, hits, begun };
}

/** Collects the crash points that three nodes reach while a follower leaves and returns. */
export async function pointsOfGroup(
  conditions: GroupConditions,
  testbed: ArmedTestbed,
): Promise<ScenarioReport & { readonly points: ReadonlySet<string> }> {
  const points = new Set<string>();
  const report = await runCourse({ ...conditions, testbed, rounds: 2 }, async (course) => {
    const victim = await course.cluster.follower();
    await comeBackArmed(course, victim, testbed, null);
    await victim.start();
    for (const node of course.cluster.nodes) {
      for (const line of linesOf(node)) {
        const point = passedIn(line);
        if (point !== null) points.add(point);
      }
    }
    return `${points.size} points`;
  });
  return { ...report, points };
}
