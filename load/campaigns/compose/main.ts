/**
 * Starts docker-compose.cluster.yml, and lets clients write and read through its load balancer. Meanwhile the leader
 * and a follower are killed, cut off and paused. At the end, the deliveries are compared with the acknowledgements.
 *
 *   npm run campaign compose -- [--only TEXT] [--keep]
 *
 * `--only` selects faults by name, and `--keep` leaves the containers in place. The campaign needs a running container
 * engine, and uses free ports. As in the compose file, the variables BASE_IMAGE, LB_IMAGE and BROKER_IMAGE name the
 * images.
 */

import { Options } from "../../lib/options.ts";
import { delay, freePort, isReady, runMain, setDeadline, waitUntil } from "../../lib/support.ts";
import { Clients, TOPICS } from "./clients.ts";
import { Engine } from "./engine.ts";
import { Faults, type Victim } from "./faults.ts";
import { longestPause } from "./verdict.ts";

const PROJECT = "jangada-check";
const DEADLINE_MS = 900_000;
const UP_TIMEOUT_MS = 600_000;
const HEALTHY_TIMEOUT_MS = 90_000;
const STEADY_MS = 3_000;
const MOVED_MS = 1_000;
const STREAM_TRIES = 6;
/** The longest allowed stall. It covers an election (1 s), the load balancer's health check (2 s) and the client's reconnect. */
const STALL_LIMIT_MS = 8_000;

/** Prints a PASS or FAIL line for each check, and counts the failures. */
class Report {
  failures = 0;

  check(what: string, complaints: readonly string[], detail = ""): void {
    if (complaints.length > 0) this.failures += 1;
    const word = complaints.length === 0 ? "PASS" : "FAIL";
    const why = complaints.length === 0 ? detail : complaints.join("; ");
    console.log(`${word}  ${what}${why === "" ? "" : `: ${why}`}`);
  }
}

interface Stage {
  readonly faults: Faults;
  readonly clients: Clients;
  readonly report: Report;
}

/** Opens streams until the targeted node has one. That takes few tries, because the balancer picks the node with the fewest connections. */
async function giveStream(victim: Victim, faults: Faults, clients: Clients): Promise<void> {
  for (let tries = 0; (await faults.streamsOn(victim)) === 0; tries++) {
    if (tries === STREAM_TRIES) throw new Error(`the balancer gives ${victim.service} no stream`);
    await clients.addStream();
  }
}

async function bringUp(engine: Engine, faults: Faults, base: string, report: Report): Promise<boolean> {
  await engine.compose(["down", "--volumes", "--remove-orphans"]);
  const startedAt = performance.now();
  await engine.compose(["up", "--detach"], UP_TIMEOUT_MS);
  const allHealthy = await waitUntil(() => faults.allHealthy(), HEALTHY_TIMEOUT_MS, 500);
  const reached = await waitUntil(() => isReady(base), HEALTHY_TIMEOUT_MS, 200);
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  report.check("three nodes are healthy", allHealthy ? [] : [`not after ${seconds} s`], `after ${seconds} s`);
  report.check("the load balancer finds them", reached ? [] : ["no answer"]);
  return allHealthy && reached;
}

/**
 * Injects one fault under load. It measures how long the writers and streams stall, and checks that the cluster
 * recovers. If a minority fails, the clients must continue during the fault. If a majority fails, they must continue
 * after it is healed.
 */
async function suffer(
  what: string,
  { faults, clients, report }: Stage,
  fault: () => Promise<() => Promise<void>>,
  sufferer: "minority" | "majority" = "minority",
): Promise<void> {
  const { streams } = clients;
  const opens = (): number => streams.reduce((sum, reader) => sum + reader.opens, 0);
  const opensBefore = opens();
  const fromMs = performance.now();
  const heal = await fault();
  const goOn = (): Promise<boolean> =>
    waitUntil(() => haveMoved(clients, performance.now() - MOVED_MS), STALL_LIMIT_MS, 100);
  const complaints: string[] = [];
  const isOutvoted = sufferer === "majority";
  if (!isOutvoted && !(await goOn())) complaints.push(`not every client went on within ${STALL_LIMIT_MS} ms`);
  await delay(STEADY_MS);
  await heal().catch((error: unknown) => complaints.push(String(error)));
  const whole = await waitUntil(() => faults.allHealthy(), HEALTHY_TIMEOUT_MS, 500);
  if (!whole) complaints.push("the group did not become whole again");
  if (!(await goOn()))
    complaints.push(`not every client went on within ${STALL_LIMIT_MS} ms after it was healed`);
  await delay(STEADY_MS);
  const stalls = clients.progress.map(([who, momentsMs]) => [who, longestPause(momentsMs, fromMs)] as const);
  for (const [who, stallMs] of stalls) {
    if (stallMs > STALL_LIMIT_MS && !isOutvoted)
      complaints.push(`${who} stood still for ${Math.round(stallMs)} ms`);
  }
  for (const { gaveUp } of streams) if (gaveUp !== null) complaints.push(`an EventSource gave up: ${gaveUp}`);
  const reconnects = opens() - opensBefore;
  if (reconnects === 0) complaints.push("no EventSource had to come back: nothing was proven");
  const figures = stalls.map(([who, stallMs]) => `${who} ${Math.round(stallMs)} ms`);
  report.check(
    what,
    complaints,
    `longest pause: ${figures.join(", ")}; streams that came back: ${reconnects}`,
  );
}

/** Whether every client has made progress. */
function haveMoved({ progress }: Clients, sinceMs: number): boolean {
  return progress.every(([, momentsMs]) => (momentsMs.at(-1) ?? 0) > sinceMs);
}

async function judge({ faults, clients, report }: Stage): Promise<void> {
  for (const [what, complaints] of Object.entries(await clients.judge())) report.check(what, complaints);
  const { size } = clients.acknowledged.http;
  const counts = await faults.messageCounts(TOPICS.http);
  const wrong = counts.filter(([, count]) => count !== String(size));
  report.check(
    "every node has all of them",
    wrong.map(([service, count]) => `${service} has ${count} of ${size}`),
    counts.map(([service, count]) => `${service} ${count}`).join(", "),
  );
}

/** Runs the faults that have `only` in their name, one after another. */
async function sufferAll(stage: Stage, only: string): Promise<void> {
  const { faults, clients } = stage;
  for (const role of ["leader", "follower"] as const) {
    for (const [name, fault] of faults.all) {
      const what = `${name} of the ${role}`;
      if (!what.includes(only)) continue;
      const victim = await faults.choose(role);
      await giveStream(victim, faults, clients);
      await suffer(what, stage, () => fault(victim));
    }
  }
  const balancer = "docker restart of the load balancer";
  if (balancer.includes(only)) await suffer(balancer, stage, () => faults.restartBalancer());
  const majority = "docker pause of two nodes of three";
  if (majority.includes(only)) await suffer(majority, stage, () => faults.pauseMajority(), "majority");
}

async function main(): Promise<number> {
  const given = new Options(["only"], ["keep"]);
  setDeadline(DEADLINE_MS, "the compose campaign");
  const ports = { MQTT_PORT: String(await freePort()), HTTP_PORT: String(await freePort()) };
  const base = `http://127.0.0.1:${ports.HTTP_PORT}`;
  const engine = await Engine.find(PROJECT, ports);
  console.log(await engine.describe());
  const faults = new Faults(engine, PROJECT);
  const report = new Report();
  const clients = new Clients(base);
  try {
    if (!(await bringUp(engine, faults, base, report))) {
      console.log(await engine.compose(["logs", "--tail", "20"]));
      return 1;
    }
    await clients.start(`mqtt://127.0.0.1:${ports.MQTT_PORT}`);
    await delay(STEADY_MS);
    await sufferAll({ faults, clients, report }, given.text("only", "docker"));
    await judge({ faults, clients, report });
  } finally {
    clients.close();
    if (!given.has("keep")) await engine.compose(["down", "--volumes", "--remove-orphans"]);
  }
  console.log(report.failures === 0 ? "PASS" : `FAIL: ${report.failures} checks`);
  return report.failures === 0 ? 0 : 1;
}

runMain(main);
