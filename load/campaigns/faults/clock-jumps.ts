/**
 * A scenario in which one node's wall clock jumps forward or back, and is then corrected. The jump is longer than the
 * lifetime of a session or of an idempotency key. No session or key may expire early, and those with later deadlines
 * must still expire.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce, topicPath } from "../../lib/http-client.ts";
import { faketimeLibrary } from "../../lib/shifted-clock.ts";
import { delay, temporaryDirectory } from "../../lib/support.ts";
import { pick, until } from "../harness/campaign.ts";
import { countInLogs } from "../harness/edges.ts";
import { type Conditions, type Course, runCourse, type ScenarioReport } from "../harness/scenario.ts";
import { openClient } from "../harness/strict-client.ts";
import { startScript, ToolTestbed, withVariables } from "./tool-testbed.ts";

const HOURS = 25;
const SHORT_SESSION_SECONDS = 2;
const EXPIRED_WITHIN_MS = 15_000;
const TOLD_WITHIN_MS = 5_000;
const TOPIC = "clock/keys";
const TOLD = "wall clock was set";

export function clocksUnavailable(): string | null {
  return faketimeLibrary() === null ? "not installed: libfaketime (package faketime)" : null;
}

/** Returns the environment variables that make a node read its wall clock's offset from the file. The monotonic clock is unaffected. */
function variables(file: string): Readonly<Record<string, string>> {
  return {
    LD_PRELOAD: faketimeLibrary() ?? "",
    DONT_FAKE_MONOTONIC: "1",
    FAKETIME_NO_CACHE: "1",
    FAKETIME_TIMESTAMP_FILE: file,
  };
}

function setClock(file: string, hours: number): void {
  writeFileSync(file, `${hours < 0 ? "-" : "+"}${Math.abs(hours)}h\n`);
}

export class ClockTestbed extends ToolTestbed {
  readonly #directory: string;

  constructor(directory: string) {
    super(directory, async (id) => {
      this.set(id, 0);
      return { launcher: withVariables(variables(this.#file(id))) };
    });
    this.#directory = directory;
  }

  #file(id: number): string {
    return join(this.#directory, `clock-${id}`);
  }

  /** Sets the offset of a node's wall clock. */
  set(id: number, hours: number): void {
    setClock(this.#file(id), hours);
  }
}

const PROOF = `
const show = () => console.log([Date.now(), performance.now()].join(" "));
show();
process.stdin.on("data", () => { show(); process.exit(); });
`;

/** Checks that libfaketime moves a program's wall clock, and leaves its monotonic clock alone. */
export async function proveClocks(): Promise<readonly string[]> {
  const file = join(temporaryDirectory("proof"), "clock");
  const complaints: string[] = [];
  for (const hours of [HOURS, -HOURS]) {
    setClock(file, 0);
    const child = await startScript(withVariables(variables(file)), PROOF);
    const read = (): Promise<readonly number[]> =>
      child.waitForLine((line) => line.split(" ").map(Number), 10_000, "its clocks");
    const [wall = 0, steady = 0] = await read();
    setClock(file, hours);
    const later = read();
    child.write("now");
    const [wallLater = 0, steadyLater = 0] = await later;
    const jumpedHours = Math.round((wallLater - wall) / 3_600_000);
    if (jumpedHours !== hours) complaints.push(`a jump of ${hours} h was one of ${jumpedHours} h`);
    if (steadyLater - steady > 10_000) complaints.push("the monotonic clock jumped too");
    await child.exited;
  }
  return complaints;
}

async function publishWithKey(node: ClusterNode, key: string): Promise<string> {
  const headers = { "content-type": "text/plain", "idempotency-key": key };
  const { status, body } = await askOnce(node.http, "POST", `${topicPath(TOPIC)}/messages`, key, headers);
  return status < 300 ? String((JSON.parse(body) as { offset: number }).offset) : `status ${status}`;
}

async function hasSession(node: ClusterNode, clientId: string): Promise<boolean> {
  return (await askOnce(node.http, "GET", `/sessions/${clientId}`)).status === 200;
}

export function runClockJumps(conditions: Conditions, testbed: ClockTestbed): Promise<ScenarioReport> {
  return runCourse(conditions, async (course, round) => {
    const { cluster, conditions: given, crew } = course;
    const victim = pick(cluster.nodes, given.random);
    const hours = round % 2 === 1 ? HOURS : -HOURS;
    const key = `key-${round}`;
    const first = await publishWithKey(victim, key);
    const back = crew?.away();
    testbed.set(victim.id, hours);
    await delay(given.holdMs);
    await keyIsKnown(course, key, first, "while it was wrong");
    testbed.set(victim.id, 0);
    back?.();
    await somethingRunsOut(course, round);
    await keyIsKnown(course, key, first, "when it was right again");
    await until(`node ${victim.id} says "${TOLD}"`, () => countInLogs([victim], TOLD) > 0, TOLD_WITHIN_MS);
    course.figures["jumpHours"] = HOURS;
    return `the clock of node ${victim.id} was wrong by ${hours} h for ${given.holdMs} ms`;
  });
}

/** Checks that a publish with the same idempotency key returns the same offset at every node. */
async function keyIsKnown(
  { cluster, trial }: Course,
  key: string,
  first: string,
  when: string,
): Promise<void> {
  for (const node of cluster.nodes) {
    const again = await publishWithKey(node, key);
    if (again !== first) {
      trial.report("wrong_answer", `${when}, node ${node.id} gave ${key} offset ${again}, not ${first}`);
    }
  }
}

/** Checks that a session with an expiry of two seconds expires soon, and is not delayed by the clock jump. */
async function somethingRunsOut({ cluster, trial }: Course, round: number): Promise<void> {
  const clientId = `short-${round}`;
  const node = cluster.node(1);
  (await openClient(node.mqtt, { clientId, kept: true, expirySeconds: SHORT_SESSION_SECONDS })).breakOff();
  await delay(100);
  if (!(await hasSession(node, clientId))) trial.report("wrong_answer", `${clientId} ended at once`);
  await until(`${clientId} has ended`, async () => !(await hasSession(node, clientId)), EXPIRED_WITHIN_MS);
}
