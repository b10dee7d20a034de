/** Membership changes under load: every initial member is replaced, the cluster grows to five and shrinks, and learners join and leave. */

import { lastCode, lastLine, wipeAndReplace, wipeAndRestart } from "../harness/node-ends.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";

const REPLACED = 3;
const GROWN_SIZE = 5;
const LEARNERS = 2;
/** The number of acknowledged publishes between two changes, which ensures that each change happens under load. */
const BETWEEN_ACKNOWLEDGED = 100;

export function runMembers(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, async (course) => {
    course.trial.beginStall([]);
    await replace(course, REPLACED);
    await growAndShrink(course, GROWN_SIZE);
    for (let at = 0; at < LEARNERS; at++) await join(course, true);
    const stallMs = course.endStall();
    // The learners stay for this round's check, and are removed at the start of the next round.
    return `members ${course.cluster.nodes.map(({ id }) => id).join(", ")}, stall ${stallMs.toFixed(0)} ms`;
  });
}

async function join(course: Course, learner = false): Promise<number> {
  const node = await course.cluster.add({ learner });
  course.conditions.log(`    node ${node.id} joined as a ${learner ? "learner" : "voter"}`);
  await course.trial.attend(node);
  await course.trial.waitForAcknowledged(BETWEEN_ACKNOWLEDGED);
  return node.id;
}

/** Removes a node, and checks that it exits with `member_removed`. */
async function leave(course: Course, id: number): Promise<void> {
  const { child } = course.cluster.node(id);
  const code = await course.cluster.remove(id);
  course.conditions.log(`    node ${id} was removed and ended with ${code}`);
  if (lastCode(child.tail) !== "member_removed") {
    course.trial.report(
      "wrong_answer",
      `removed node ${id} ended with ${code} and "${lastLine(child.tail)}"`,
    );
  }
  await course.trial.waitForAcknowledged(BETWEEN_ACKNOWLEDGED);
}

async function replace(course: Course, count: number): Promise<void> {
  const { cluster } = course;
  // Remove the previous round's learners first, because only voters are to be replaced.
  for (const id of await learners(course)) await leave(course, id);
  const old = cluster.nodes.slice(0, count).map(({ id }) => id);
  for (const id of old) {
    await join(course);
    await leave(course, id);
  }
}

async function learners({ cluster }: Course): Promise<readonly number[]> {
  const status = await (await cluster.leader()).status();
  const members = status?.members ?? [];
  return members.filter(({ role }) => role === "learner").map(({ id }) => Number(id));
}

async function growAndShrink(course: Course, grownSize: number): Promise<void> {
  const { cluster } = course;
  const size = cluster.nodes.length;
  while (cluster.nodes.length < grownSize) await join(course);
  while (cluster.nodes.length > size) await leave(course, cluster.nodes[0]?.id ?? 0);
}

/** Each member in turn loses its disk, and is restarted with its unchanged command. */
export function runAutoReplaced(conditions: Conditions): Promise<ScenarioReport> {
  const round = async ({ trial, cluster }: Course): Promise<string> => {
    const ids: number[] = [];
    for (const victim of cluster.nodes) {
      ids.push(await wipeAndRestart(cluster, victim));
      await trial.waitForAcknowledged(BETWEEN_ACKNOWLEDGED);
    }
    const members = (await (await cluster.leader()).status())?.members.map(({ id }) => id).join(", ");
    if (members !== ids.join(", "))
      trial.report("wrong_answer", `the members are ${members}, not ${ids.join(", ")}`);
    return `members ${members}`;
  };
  return runCourse(conditions, round, { flags: ["--auto-replace"] });
}

export function runWiped(conditions: Conditions): Promise<ScenarioReport> {
  return runCourse(conditions, async ({ trial, cluster }) => {
    const victim = await cluster.follower();
    const successor = await wipeAndReplace(cluster, victim, trial.report);
    await trial.attend(successor);
    await trial.waitForAcknowledged(BETWEEN_ACKNOWLEDGED);
    return `node ${successor.id} took the place of wiped node ${victim.id}`;
  });
}
