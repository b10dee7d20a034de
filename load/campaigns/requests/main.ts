/**
 * `npm run campaign requests -- [--requests 10000] [--python python3]`: callers at two nodes ask a Paho responder at the third. The
 * leader is killed twice: first at the callers' side, and then at the responder's, whose session comes back to requests that have
 * expired. No answer may reach the wrong caller, and no command may reach the responder after its time.
 */
import { join } from "node:path";
import { Child } from "../../lib/children.js";
import { Cluster } from "../../lib/cluster.js";
import type { ClusterNode } from "../../lib/cluster-node.js";
import { JSON_BODY } from "../../lib/consumer-api.js";
import { type Answer, askOnce } from "../../lib/http-client.js";
import { Options } from "../../lib/options.js";
import { repositoryRoot } from "../../lib/paths.js";
import {
  delay,
  groupBy,
  inParallel,
  runMain,
  setDeadline,
  temporaryDirectory,
  waitUntil,
} from "../../lib/support.js";
import { LoopbackTerrain } from "../../lib/terrain.js";

const TOPIC = "dev/7/reboot";
const CALLERS = 32;
/** The short ones end within an election or the responder's absence. The patient one outlasts both. */
const PATIENT_MS = 60_000;
const TIMEOUTS_MS = [500, 500, 2_000, PATIENT_MS];
const DOWN_MS = 3_000;
const RETRY_MS = 100;
/** For the way to the node, and from the node's socket into Python. It is well below the time of an election. */
const TRANSIT_MS = 250;

interface Call {
  readonly timeoutMs: number;
  /** When the last attempt was sent, and when the responder got a copy, by the machine's clock. */
  sentAtMs: number;
  readonly gotAtMs: number[];
  attempts: number;
  outcome: string;
}

function outcomeOf(number: number, { status, body }: Answer): string {
  if (status === 200) return body === `done ${number}` ? "answered" : "answered wrongly";
  return status === 0 ? "connection lost" : JSON.parse(body).code;
}

/** A patient caller has a key, and goes on at the other node after a fault. */
async function ask(nodes: readonly ClusterNode[], number: number, call: Call): Promise<void> {
  const isPatient = call.timeoutMs === PATIENT_MS;
  const path = `/topic/requests?topic=${TOPIC}&timeout=${call.timeoutMs}ms`;
  const headers = isPatient ? { "idempotency-key": `${number}` } : {};
  for (; ; await delay(RETRY_MS)) {
    const running = nodes.filter((node) => node.running);
    const node = running[(Math.floor(number / TIMEOUTS_MS.length) + call.attempts) % running.length];
    if (node === undefined) continue;
    call.attempts += 1;
    call.sentAtMs = Date.now();
    const answer = await askOnce(node.http, "POST", path, `${number}`, headers).catch(() => ({
      status: 0,
      body: "",
    }));
    if (answer.status === 503 || (isPatient && [0, 504].includes(answer.status))) continue;
    call.outcome = outcomeOf(number, answer);
    return;
  }
}

async function startResponder(python: string, { mqtt }: ClusterNode, calls: readonly Call[]): Promise<Child> {
  const script = join(repositoryRoot(), "load/campaigns/requests/responder.py");
  const responder = await Child.start(python, [script, mqtt.host, `${mqtt.port}`, TOPIC]);
  responder.onLine((line) => {
    const [word, number, atMs] = line.split(" ");
    if (word === "got") calls[Number(number)]?.gotAtMs.push(Number(atMs));
  });
  await responder.waitForLine((line) => line === "subscribed" || undefined, PATIENT_MS, "it subscribed");
  return responder;
}

function isSound(calls: readonly Call[]): boolean {
  const count = (is: (call: Call) => boolean): number => calls.filter(is).length;
  const overMs = ({ gotAtMs, sentAtMs, timeoutMs }: Call): number =>
    Math.max(...gotAtMs) - sentAtMs - timeoutMs;
  for (const [outcome, { length }] of groupBy(calls, (call) => call.outcome))
    console.log(`${outcome}: ${length}`);
  const withheld = count(({ outcome, gotAtMs }) => outcome === "no_reply" && gotAtMs.length === 0);
  const latestMs = calls.reduce((ms, call) => Math.max(ms, overMs(call)), Number.NEGATIVE_INFINITY);
  console.log(
    `${withheld} expired undelivered, ${count((it) => it.attempts > 1)} were asked again, ${count((it) => it.gotAtMs.length > 1)} delivered again at QoS 1`,
  );
  console.log(
    `the latest delivery came ${Math.abs(latestMs)} ms ${latestMs > 0 ? "after" : "before"} its deadline`,
  );
  const faults = {
    "answers at the wrong caller": count(({ outcome }) => outcome === "answered wrongly"),
    "commands after their time": count((call) => overMs(call) > TRANSIT_MS),
    "patient callers without an answer": count(
      (it) => it.timeoutMs === PATIENT_MS && it.outcome !== "answered",
    ),
  };
  for (const [what, times] of Object.entries(faults)) console.log(`${what}: ${times}`);
  if (withheld === 0) console.log("no request expired during a fault: raise --requests");
  return withheld > 0 && Object.values(faults).every((times) => times === 0);
}

async function main(): Promise<number> {
  const given = new Options(["requests", "python"]);
  const half = Math.ceil(given.number("requests", 10_000, 500) / 2);
  setDeadline(900_000, "requests");
  const cluster = await Cluster.start({
    size: 3,
    terrain: new LoopbackTerrain(temporaryDirectory("requests")),
  });
  const calls: Call[] = [];
  const home = cluster.node(3);
  const others = cluster.nodes.filter((node) => node !== home);
  const responder = await startResponder(given.text("python", "python3"), home, calls);
  for (const leader of [cluster.node(1), home]) {
    while ((await cluster.leader()) !== leader)
      await askOnce(leader.http, "POST", "/cluster/leader", `{"id":"${leader.id}"}`, JSON_BODY);
    const killAt = calls.length + half / 3;
    const asked = inParallel(half, CALLERS, () => {
      const timeoutMs = TIMEOUTS_MS[calls.length % TIMEOUTS_MS.length] ?? 0;
      const call: Call = { timeoutMs, sentAtMs: 0, gotAtMs: [], attempts: 0, outcome: "" };
      return ask(others, calls.push(call) - 1, call);
    });
    await waitUntil(() => calls.length >= killAt, PATIENT_MS, 1);
    await leader.kill();
    console.log(
      `killed the leader, with ${leader === home ? "the responder" : "callers"}, at request ${calls.length}`,
    );
    await delay(DOWN_MS);
    await Promise.all([leader.start(), asked]);
  }
  await responder.stop();
  const { topics } = JSON.parse((await askOnce(home.http, "GET", "/topics")).body);
  console.log(`${calls.length} requests; topics beside their own: ${topics.length - 1}`);
  const hasPassed = isSound(calls) && topics.length === 1;
  await cluster.close();
  console.log(hasPassed ? "PASS" : "FAIL");
  return hasPassed ? 0 : 1;
}

runMain(main);
